"""Decides which images leave a node, and when its disk is a problem."""
