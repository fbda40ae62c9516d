"""Reads commands and files from the manual's pages, so that tests run what users read."""

import re
import textwrap
from pathlib import Path

ROOT = Path(__file__).parents[2]
DATA = (ROOT / "docs" / "data.md").read_text()
LOAD = (ROOT / "docs" / "load.md").read_text()
DEPLOY = (ROOT / "docs" / "deploy.md").read_text()
ACCESS = (ROOT / "docs" / "access.md").read_text()
OWN_SERVER = (ROOT / "docs" / "own-server.md").read_text()
S3 = "s3:https://s3.example.org/backups"
"""The address of the pages' repository."""


def section(heading: str, guide: str = DATA) -> str:
    [text] = re.findall(rf"^#+ {heading}\n(.*?)(?=^#|\Z)", guide, re.M | re.S)
    return str(text)


def snippet(heading: str, language: str, guide: str = DATA) -> str:
    [text] = re.findall(rf"```{language}\n(.*?)```", section(heading, guide), re.S)
    return textwrap.dedent(text)


def session(heading: str, guide: str) -> list[tuple[str, str]]:
    """The commands in the section's `console` blocks, each with the output that the page shows."""
    text = "".join(re.findall(r"```console\n(.*?)```", section(heading, guide), re.S))
    return re.findall(r"^\$ (.*)\n((?:[^$\n].*\n)*)", text, re.M)


def commands(heading: str, guide: str = DATA) -> list[str]:
    """The section's indented blocks."""
    return re.findall(r"(?:^ {4,}\S.*\n)+", re.sub(r"```.*?```", "", section(heading, guide), flags=re.S), re.M)
