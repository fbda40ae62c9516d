"""Reads and writes the controller's state in the store. "Repository" here is the pattern, not a restic repository.

Each object has two stored documents. Its *spec document* holds what users have declared, with a *generation* that
grows at each change, and the earlier *revisions*. Its *record* holds what the reconciler has done: conditions, the
pinned image, and the *ledger* of actions in flight. Both are written by compare-and-set. The reconciler's writes
carry the leader's *term*, so a former leader cannot overwrite its successor's state.

Read `specs.py` first, then `records.py`. The other modules:

- History: `revisions.py` chooses rollback targets and writes diffs, and `stack_history.py` does so for stacks.
- Changes of a record: `ledger.py` and `image_digests.py`.
- Finding workloads: `workload_index.py` and `stack_workloads.py`.
- `events.py` is the event log. `outside_texts.py` removes secrets from the texts of engines and plugins.
- `documents.py` stores any other type of document, through `leader_store.py`. `volume_transfers.py`,
  `stack_transfers.py`, `site_pause.py` and `restic_repositories.py` build on it.

Codes such as W40 name rules in `docs/internals/semantics.md`.
"""
