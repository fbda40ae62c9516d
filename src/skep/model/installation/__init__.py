"""An installation as `skep install` and its servers see it. `model/folder.py` has the names in its folder."""
