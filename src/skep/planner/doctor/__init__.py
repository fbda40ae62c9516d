"""Decides what `skep doctor` asks of the nodes, and what their answers mean."""
