"""The rules and records that concern a stack's deploy, such as its ports and risks.

The stack itself is in `model/stack.py`, because every spec may refer to it.
"""
