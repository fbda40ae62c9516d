"""Collects a command's input beyond its arguments: files, answers, certificates and facts about hosts.

`spec_files.py` reads specs, and `stack_reader.py` reads Compose files.
"""
