"""Stands for OpenSSH's client and for docker's over there: joins its input and output to the engine's socket.

Called with a folder for the files that show which processes there are, then as ssh is. The host says how it behaves.
"""

import os
import select
import shlex
import socket
import sys
import time
from pathlib import Path


def relay(path: str) -> None:
    """Until either side hangs up, as `docker system dial-stdio`."""
    with socket.socket(socket.AF_UNIX) as engine:
        engine.connect(path)
        while True:
            for ready in select.select([0, engine], [], [])[0]:
                data = os.read(0, 65536) if ready == 0 else engine.recv(65536)
                if not data:
                    return
                if ready == 0:
                    engine.sendall(data)
                else:
                    os.write(1, data)


def main(folder: str, *arguments: str) -> None:
    (Path(folder) / f"pid-{os.getpid()}").touch()
    if "-O" in arguments:
        sys.exit(255)
    if "-M" in arguments:
        if arguments[-1] == "denied":
            sys.exit("ann@denied: Permission denied (publickey).")
        if arguments[-1] != "hangs":
            Path(arguments[arguments.index("-S") + 1]).touch()
        time.sleep(60)
    host, command = arguments[-2:]
    if host == "chatty":
        print("Welcome!\r\n\r\nNo newline", end="", flush=True)
    if host == "locked":
        print("This account is currently not available.")
        sys.exit(1)
    if host == "bare":
        sys.exit("sh: 1: docker: not found")
    relay(shlex.split(command)[2].removeprefix("unix://"))


if __name__ == "__main__":
    main(*sys.argv[1:])
