"""Save a command's output as an image: scripts/picture.py FILE.svg COMMAND…

With --terminal before FILE.svg, the command runs on a terminal, and the image keeps its colours.
"""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

from rich.console import Console
from rich.text import Text

COLUMNS = 124


def main() -> None:
    """The output appears on the terminal too; a command that fails leaves no picture."""
    on_terminal = sys.argv[1] == "--terminal"
    name, *command = sys.argv[2 if on_terminal else 1 :]
    file = Path(name)
    run = ["script", "-qec", f"COLUMNS={COLUMNS} {shlex.join(command)}", os.devnull] if on_terminal else command
    done = subprocess.run(run, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    sys.stdout.write(done.stdout)
    if done.returncode:
        sys.exit(f"{shlex.join(command)} exited with {done.returncode}; no image was saved")
    with Path(os.devnull).open("w", encoding="utf-8") as nowhere:
        console = Console(record=True, width=COLUMNS, file=nowhere)
        console.print(Text(f"# {shlex.join(command)}", style="bold"))
        console.print(Text.from_ansi(done.stdout), soft_wrap=False)
    picture = console.export_svg(title=shlex.join(command))
    file.parent.mkdir(parents=True, exist_ok=True)
    # Remove web fonts, so that viewing the image fetches nothing.
    file.write_text(re.sub(r"@font-face \{.*?\}", "", picture, flags=re.DOTALL))


main()
