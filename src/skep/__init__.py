"""skep keeps Docker Swarms at their desired state, from bare machines to running containers."""

import sys

if sys.platform == "win32":  # every program passes here first, before an import of fcntl, pwd or termios fails
    sys.exit("skep runs on Linux, not on Windows: install it in WSL 2, or run it on the server through ssh")

__version__ = "0.6.0.dev0"
