"""Reads commands and files from the manual's pages about data, so that tests run what users read."""

import re
import textwrap
from pathlib import Path

ROOT = Path(__file__).parents[2]
DATA = (ROOT / "docs" / "data.md").read_text()
OWN_SERVER = (ROOT / "docs" / "own-server.md").read_text()
S3 = "s3:https://s3.example.org/backups"
"""The address of the pages' repository."""


def section(heading: str, guide: str = DATA) -> str:
    [text] = re.findall(rf"^#+ {heading}\n(.*?)(?=^#|\Z)", guide, re.M | re.S)
    return str(text)


def snippet(heading: str, language: str, guide: str = DATA) -> str:
    [text] = re.findall(rf"```{language}\n(.*?)```", section(heading, guide), re.S)
    return textwrap.dedent(text)


def commands(heading: str, guide: str = DATA) -> list[str]:
    """The section's indented blocks."""
    return re.findall(r"(?:^ {4,}\S.*\n)+", re.sub(r"```.*?```", "", section(heading, guide), flags=re.S), re.M)
