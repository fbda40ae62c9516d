"""The program that `skep install` runs on a manager, to move its SQLite store to the store of the settings."""

import os
import sys

from skep.model.errors import SkepError, leaf_errors
from skep.server.store_commands import move_local_store
from skep.settings.load import load

if __name__ == "__main__":
    try:
        move_local_store(load({}, os.environ))
    except Exception as error:
        sys.exit("\n".join(str(leaf) if isinstance(leaf, SkepError) else repr(leaf) for leaf in leaf_errors(error)))
