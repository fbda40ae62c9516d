"""Runs `skep serve`, and appends one byte to a file for each of its HTTP requests.

Usage: `python counted_server.py FILE SKEP serve`. PYTHONPATH selects the version of skep.
"""

import os
import runpy
import sys
from typing import Any

import aiohttp


def main() -> None:
    """Count the requests, and run the program that the further arguments name."""
    file = os.open(sys.argv[1], os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    request = aiohttp.ClientSession.request

    def counted(*arguments: Any, **named: Any) -> Any:
        os.write(file, b".")
        return request(*arguments, **named)

    aiohttp.ClientSession.request = counted  # type: ignore[method-assign]
    sys.argv = sys.argv[2:]
    sys.path.pop(0)  # this folder has modules that are named like those of libraries
    runpy.run_path(sys.argv[0], run_name="__main__")


if __name__ == "__main__":
    main()
