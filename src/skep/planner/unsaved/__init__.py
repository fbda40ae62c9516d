"""Decides about *unsaved data*: the files that a container keeps outside its named volumes.

`model/unsaved.py` has the nouns.
Swarm deletes such files with their task. No spec shows an image's `VOLUME`, or where a program writes, so
`controller/unsaved/` searches the containers themselves.

- `data_folders.py` says which files are data, and which mount would keep them. Read it first.
- `engine_search.py` applies that rule to an Engine's listings, where the search script cannot run.
- `reports.py` turns the finds into risks, and `texts.py` words them.
- `settlements.py` says what a command that goes ahead changes in the stored finds and fills.
- `keeping.py` decides which ended containers stay, and `problems.py` reports all finds.
- `fills.py` plans the copy into a new volume, and keeps its services from starting without it.
- `merging.py` joins the folders of several containers for that copy, and `room.py` says whether it fits.
"""
