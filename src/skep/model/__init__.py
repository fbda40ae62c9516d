"""The nouns that all other packages share: frozen types, names, and the rules that need nothing else. It does no I/O.

The modules at this level follow one reconcile, which compares an object (a group, a workload or a stack) with its spec:

- `spec.py`: what the user has declared, parsed and with defaults filled in. `stack.py` has the parts of a stack.
- `state.py`: what the planner reads. `Desired` comes from the spec, and `Observed` lists the object's members: its
  machines, containers or Swarm service. The `Ledger` lists the actions in flight, so that a restart resumes them.
- `plan.py`: what the planner decides, as actions and as notes about work left undone.
- `views/`: what the API shows.

Read these first, in this order. `docker/` mirrors Docker's objects, and `machine.py` those of InfraKit's plugins.
`errors.py` has the exceptions, named after what the caller should do. Most other folders and modules have one subject,
under the name that it has in `planner/` and `controller/`, such as `domains/`, `stack_backups/` or `maintenance.py`.

Take care when you change a type:

- Stored types are written under their field names, so renaming a field breaks existing state.
- The fields of views are the API's JSON fields, and their docstrings become OpenAPI descriptions.
- `phrases.py` holds the texts that skep itself reads back, also from earlier releases.

A name that ends in `_s` is in seconds. A function that ends in `_fault` returns an error message, or "" for a valid
value. Numbers such as W40 and N5 cite the rules in docs/internals/semantics.md.
"""
