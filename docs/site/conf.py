"""Sphinx's settings for scripts/manual.

The pages are plain Markdown, so that a forge shows them too. The README's table of pages is the navigation.
"""

import re
import shutil
from pathlib import Path
from urllib.parse import urlsplit

from docutils import nodes
from sphinx.application import Sphinx
from sphinx.util import logging

_log = logging.getLogger(__name__)
_ROOT = Path(__file__).parents[2]
_TABLES = {"README": "\n## Documentation\n", "docs/internals/README": "# Internals\n"}
"""The pages that list others, and the heading above each one's table."""

project = "skep"
[release] = re.findall(r'__version__ = "(.+)"', (_ROOT / "src/skep/__init__.py").read_text())
extensions = ["myst_parser"]
root_doc = "README"
include_patterns = ["README.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md", "docs/**.md", "examples/**.md"]
exclude_patterns = [".*", "build", "node_modules"]
myst_heading_anchors = 6
smartquotes = False  # would turn the -- of a flag into a dash
highlight_language = "none"
suppress_warnings = ["misc.highlighting_failure"]  # examples have … for omitted parts

html_theme = "furo"
html_title = f"skep {release}"
html_static_path = ["manual.css"]
html_css_files = ["manual.css"]
html_search_scorer = str(Path(__file__).with_name("scorer.js"))
html_copy_source = False
html_show_copyright = False
html_use_index = False


def _add_navigation(_app: Sphinx, page: str, source: list[str]) -> None:
    """Make each row of a table of pages a part of the sidebar. Sphinx warns of a page that is in none."""
    if page not in _TABLES:
        return
    table = source[0].partition(_TABLES[page])[2]
    for part, links in re.findall(r"^\| \*\*(.+?)\*\* \| (.+) \|$", table, re.MULTILINE):
        entries = "".join(f"{title} <{path}>\n" for title, path in re.findall(r"\[(.+?)\]\((.+?)\)", links))
        source[0] += f'\n```{{toctree}}\n:hidden:\n:caption: "{part}"\n\n{entries}```\n'


def _refuse_other_hosts(_app: Sphinx, page: nodes.document) -> None:
    """Only images and HTML can load anything. HTML also swallows a placeholder such as <name>."""
    for image in page.findall(nodes.image):
        if urlsplit(image["uri"]).netloc:
            _log.warning("the image %s is on another host; put it into docs/images", image["uri"], location=image)
    for raw in page.findall(nodes.raw):
        if not re.fullmatch(r"<br>|<!--[^>]*-->\s*", raw.astext()):
            _log.warning("%s is HTML; use Markdown, or put it in backticks", raw.astext().strip(), location=raw)


def _add_index(app: Sphinx, error: Exception | None) -> None:
    if error is None:
        shutil.copy(app.outdir / f"{root_doc}.html", app.outdir / "index.html")


def setup(app: Sphinx) -> None:
    """Sphinx calls this before it reads a page."""
    app.connect("source-read", _add_navigation)
    app.connect("doctree-read", _refuse_other_hosts)
    app.connect("build-finished", _add_index)
