"""Reads JSON and YAML files into the specs of `model/spec.py`, and writes specs back as text. It does no I/O.

A spec declares a group, a workload or a stack. A fault is one error in the user's input, with its file, line and field.
Reading goes on after a fault, so that the user sees all of them at once.

Start at `parse.py`, which takes a file through three steps:

1. `json_reader.py` or `yaml_reader.py` builds a tree of nodes that know their lines. Both limit its size and depth.
2. `validation.py` binds the tree to a schema: it matches the field names, and expands short forms such as `8080:80`
   (`short_forms.py`). `schema.py` then checks the types and limits.
3. The schema's `spec()` method returns the frozen spec. The schemas are in `workload.py`, `group.py` and
   `stack_schema.py`. A class `…Document` is a whole spec, and a class `…Part` an object within it.

`canonical.py` writes a spec as the JSON that is stored and compared. A workload's fields appear in the order of its
schema, so never reorder a schema.

A stack takes a longer way. In the client, `compose/` turns its stack files into Engine API bodies, and `stack.py`
writes these as a spec. On the server, `stack_service.py` derives a workload from each service's body.

Specs hold passwords. Viewers get hashes in their place (`canonical.py`), and `hidden_values.py` and `redaction.py`
remove them from the errors of engines and plugins.
"""
