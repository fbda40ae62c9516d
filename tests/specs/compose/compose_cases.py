"""Projects that Compose and `docker stack` read differently. `scripts/record-compose` records Compose's reading."""

import json
import subprocess
import sys
import tempfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tests.specs.compose.reading import web

RECORDING = Path(__file__).resolve().parents[2] / "data" / "compose-config.json"
SHELL = {"U": "ann", "EMPTY": "", "HOME": "/home/ann"}


@dataclass(frozen=True)
class Case:
    """`warned` is the line at which the default reading must name --compose; empty if both readings agree."""

    warned: str
    stack_files: tuple[str, ...]
    files: dict[str, str] = field(default_factory=dict)
    name: str | None = "st"


def env_file(warned: int, text: str, *lines: str) -> Case:
    return Case(f"a.env:{warned}" if warned else "", (web("env_file: a.env", *lines),), {"a.env": text})


def service(*lines: str, agrees: bool = False) -> Case:
    return Case("" if agrees else "1.yml:4", (web(*lines, "restart: always"),))


def merged(first: str, second: str, **files: str) -> Case:
    return Case("2.yml:4", (web(first), web(second)), files)


CASES = {
    "env_file: plain": env_file(0, "# note\n\nA=1\nB=a b\nC=\nD=a#b\nU\nUNSET\n"),
    "env_file: comment": env_file(2, "A=1\nPORT=5432 # default\n"),
    "env_file: comment without a value": env_file(1, "A= # none\nB=1\t# tab\n"),
    "env_file: variable": env_file(1, "URL=db://${U}@db\n"),
    "env_file: earlier entries": env_file(2, "A=1\nB=$A-${N}-${NO:-x}\nU=bob\nC=$U\n", "environment: [N=2]"),
    "env_file: dollars": env_file(1, "H=a$$b\nI=$2y$10\nJ=a$\n"),
    "env_file: three lines": env_file(1, 'KEY="one\ntwo\nthree"\nB=2\n'),
    "env_file: quotes": env_file(1, "A='$U \\n # x'\nB=\"$U\\t\\$U\\\"\\a\\0101\\q\" # y\nC='a\\\\'\n"),
    "env_file: export": env_file(1, "export A=1\nB = 2\n"),
    "env_file: colon": env_file(1, "A:1\n"),
    "env_file: spaces": env_file(1, "A=1  \r\nB=  2\r\n"),
    "env_file: overridden": env_file(0, "A='1'\n", "environment: [A=2]"),
    "env_file: raw": Case("", (web("env_file: [{path: a, format: raw}]"),), {"a": 'A="$U" # x\nU\n'}),
    "env_file: two files": Case("b:1", (web("env_file: [a, b]"),), {"a": "A=1\n", "b": "B=$A\n"}),
    "label_file": Case("a:1", (web("label_file: a"),), {"a": 'a.b="c"\nd=${U}\n'}),
    ".env": Case(".env:1", (web("environment: [A, B]"),), {".env": 'A=1\t# tab\nB="\\v"\n'}),
    "project name": service("user: ${COMPOSE_PROJECT_NAME:-app}"),
    "project name of the file": Case("1.yml:4", (web("user: $COMPOSE_PROJECT_NAME") + "name: s-$U",), name=None),
    "project name of .env": Case("1.yml:4", (web("user: $COMPOSE_PROJECT_NAME"),), {".env": "COMPOSE_PROJECT_NAME=x"}),
    "stray dollar": service("user: a $ b $1"),
    "dollar before a variable": service("user: $1 $U"),
    "operator without braces": service("user: $U-x $EMPTY:-y"),
    "braces in a default": service("""user: '${U:-{"a":1}}'"""),
    "nested default": service("user: ${NO:-${EMPTY:-$U}}", agrees=True),
    "numbers": service("environment: {A: 0777, B: 1.50, C: 1e3, D: 2020-01-02, E: '0777', F: yes}"),
    "booleans": service("labels: {a: True}"),
    "command: plain": service("""command: sh -c "echo 'a b' && ls" 'x\\y' "" """, agrees=True),
    "command: backslash": service("""command: sh -c "printf 'a\\n' \\" \\\\ \\d" a\\tb"""),
    "command: hash": service("command: 'run --color #fff'"),
    "command: operator": service("entrypoint: migrate && serve"),
    "command: redirection": service("command: serve 2>/dev/null"),
    "command: substitution": service("command: echo $$(date +%s) `id -u`"),
    "merge: protocols": merged("ports: ['443:443']", "ports: ['443:443/udp']"),
    "merge: both protocols": Case("1.yml:4", (web("ports: ['443:443', '443:443/udp']"), web("user: a"))),
    "merge: empty value": merged("read_only: true", "read_only: false"),
    "merge: health check": merged("healthcheck: {test: [CMD, a]}", "healthcheck: {test: [CMD, b]}"),
    "merge: aliases": merged("networks: {default: {aliases: [a]}}", "networks: {default: {aliases: [b]}}"),
    "merge: env_file": Case("a:1", (web("environment: [A=1]"), web("env_file: a")), {"a": "A=2\nB=3\n"}),
    "merge: volume": Case(
        "2.yml:4",
        (web("volumes: ['v1:/v']") + "volumes: {v1: {labels: {a: b}}}", web() + "volumes: {v1: {labels: {c: d}}}"),
    ),
    "duplicate port": Case("", (web("ports: [80, '80']"),)),
    "extends": Case(
        "lib/a:1",
        (web("extends: {file: lib/b.yml, service: web}"),),
        {"lib/b.yml": web("env_file: a", "environment: [B=1]"), "lib/a": "A='$B'\nC=$B\n"},
    ),
    "include": Case(
        "lib/a:1",
        ("include: [lib/b.yml]",),
        {"lib/b.yml": web("env_file: a", "user: $T$COMPOSE_PROJECT_NAME"), "lib/a": "A=$U\n", "lib/.env": "T=1"},
    ),
}


def configuration(program: str, case: Case) -> Any:
    """The output of `docker compose config` for a project in /app, or None if Compose refuses it."""
    stack_files = {f"{number}.yml": text for number, text in enumerate(case.stack_files, start=1)}
    with tempfile.TemporaryDirectory() as folder:
        for name, text in (stack_files | case.files).items():
            Path(folder, name).parent.mkdir(exist_ok=True)
            Path(folder, name).write_bytes(text.encode())
        options = [f"--file={name}" for name in stack_files] + ([f"--project-name={case.name}"] if case.name else [])
        command = [program, *options, "config", "--format=json"]
        done = subprocess.run(command, cwd=folder, env=SHELL, capture_output=True, text=True, timeout=60, check=False)
        return None if done.returncode else json.loads(done.stdout.replace(folder, "/app").replace("$$", "$"))


def record(program: str) -> None:
    lines = (f"{json.dumps(name)}: {json.dumps(configuration(program, case))}" for name, case in CASES.items())
    RECORDING.write_text("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    record(str(Path(sys.argv[1]).resolve()))
