"""Decides about backups, restores and moves of volumes. It does no I/O: `controller/backups/` observes and acts.

Each of the three is a *transfer*: a stored state machine that copies data between nodes and a restic repository. Code
calls its whole state `stored`, the part that users see `transfer`, and each of its volumes an `item`. A *pin* is the
node label and constraint that keep a service with its data. A *mark* is a node label that says whether the node's copy
is whole. A *set* is one backup of a whole stack.

- A backup is safe because each pass saves only a *draft*. The last draft is confirmed as a backup only if the writers
  were seen stopped throughout it, unless the user asks for `while: running`. At a deadline they start again regardless.
- A restore is safe because it first reads the wanted snapshot, saves the present data (unless `--no-save`), and reads
  that back. A failure returns to the saved data. If it cannot, the copy stays marked, and no service starts on it.
- A move is safe because it never writes the source. The pin moves only once the target is complete, and no job can
  still write it. A failure before that starts the services on the source again. The old copy stays in either case.
- A crash is safe because each state is stored before anything is done for it, and every action can be repeated.

Read `steps.py` first: it is the state machine. `safeguards.py` has its checks, and `observation.py` its inputs.

- `plans.py` and `stack_volumes.py` turn a request into a transfer, or refuse it. `targets.py` finds a move's node.
- `orders.py` names the jobs of a step, `dependency_order.py` orders a stack's stop, and `reports.py` has the sentences.
- `records.py` keeps each volume's stored document, and `marks.py` corrects it if the store has gone back in time.
- `restic_requests.py`, `restic_output.py` and `restic_tags.py` alone know restic's commands, output and tags.
- `members.py`, `policy_checks.py` and `rollbacks.py` deal with backup policies.
- `upkeep.py`, `repository_health.py` and `new_secrets.py` look after repositories. `problems.py` reports what is wrong.
"""
