"""Decides what a sandbox gets from its original. `model/sandboxes.py` defines these nouns.

`rescues.py` copies some running services under a new name. `closing.py` takes from a stack all that reaches beyond it.
`guards.py` keeps sandboxes and ordinary stacks from replacing each other, and has the risk of a removal.
`controller/sandboxes/` observes and acts.
"""
