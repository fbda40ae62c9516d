"""Decides what a sandbox gets from its original. `model/sandboxes.py` defines these nouns.

`rescues.py` copies some running services under a new name. `guards.py` keeps sandboxes and ordinary stacks from
replacing each other, and has the risks of a removal and of a way out. `addresses.py` keeps their domains apart, and
`sharing.py` their volumes. `fills.py` judges the restores into and out of a sandbox. `rehearsals.py` closes all stacks
of a rebuild on spare hosts. `yielding.py` ranks a sandbox below production.

`specs/compose/sandboxes.py` reads the sandboxes that have a file, and `model/stacks/closing.py` closes all kinds.
`controller/sandboxes/` observes and acts.
"""
