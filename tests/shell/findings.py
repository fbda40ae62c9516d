"""Runs ShellCheck on rendered scripts."""

import json
import subprocess
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Script:
    """A whole script, and the dialect of the shell that runs it. Several scripts may share a name."""

    name: str
    text: str
    shell: str = "sh"


@dataclass(frozen=True)
class Finding:
    """A remark of ShellCheck on a script, which `file` holds. Lines and columns count from 1."""

    script: Script
    file: Path
    line: int
    column: int
    code: str
    message: str

    def __str__(self) -> str:
        line = self.script.text.split("\n")[self.line - 1]
        return f"{self.file}:{self.line}:{self.column}: {self.code}: {self.message}\n    {line}"

    def is_within(self, excerpt: str) -> bool:
        """Whether it points into this excerpt of its script."""
        lines_before = self.script.text.split("\n")[: self.line - 1]
        offset = sum(len(line) + 1 for line in lines_before) + self.column - 1
        return excerpt in self.script.text[max(0, offset - len(excerpt) + 1) : offset + len(excerpt)]


@dataclass(frozen=True)
class Accepted:
    """Findings that are no faults: those of one code, within an excerpt of the scripts of one name."""

    script: str
    code: str
    excerpt: str

    def covers(self, finding: Finding) -> bool:
        return (self.script, self.code) == (finding.script.name, finding.code) and finding.is_within(self.excerpt)


def shellcheck(script: Script, file: Path) -> list[Finding]:
    """The findings of all severities. The script stays in `file`, for people to read."""
    file.write_text(script.text)
    command = ["shellcheck", "--norc", "--format=json1", f"--shell={script.shell}", file]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode in (0, 1), done.stderr
    return [
        Finding(script, file, comment["line"], comment["column"], f"SC{comment['code']}", comment["message"])
        for comment in json.loads(done.stdout)["comments"]
    ]
