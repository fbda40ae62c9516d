"""One handler for each kind of object. Commands, dry runs and status ask it wherever kinds differ.

Read `handler.py` first. It defines `KindHandler`, and the two values that a handler gives to a command:

- A `Candidate` is a spec of a request that has passed its kind's checks, and can be planned or stored.
- An `Update` is the checked next revision of an object, such as a scaled or rolled-back one. The command stores it,
  and its dry run only describes it.

Groups and workloads both consist of *members*: machines, containers or a Swarm service. So `group.py` and
`workload.py` share most of their code, in `members.py`, and use the common reconciler. A stack owns one workload for
each service instead, and `stack.py` passes its work on to `controller/stacks/`.
"""
