"""Modes of secrets and configs: octal however they are written, and no number that was meant otherwise."""

import json

import pytest

from skep.controller.state.revisions import shown_spec
from skep.model.spec import WorkloadSpec
from skep.specs.canonical import from_json, to_json
from skep.specs.parse import SourceFile, parse, read

YAML = "Name: w\nImage: i\nCount: 1\nSecrets:\n- Source: s\n  Mode: %s\n"


def _read(text: str, name: str = "a.yaml") -> tuple[int, list[str]]:
    parsed, faults = read([SourceFile(name, text)])
    [spec] = [one.spec for one in parsed]
    assert isinstance(spec, WorkloadSpec)
    return spec.secrets[0].mode, [str(fault) for fault in faults]


@pytest.mark.parametrize("written", ["0400", "0o400", '"400"', '"0400"', "'0o400'", "256"])
def test_a_mode_may_be_written_in_each_octal_way(written: str) -> None:
    assert _read(YAML % written) == (0o400, [])


@pytest.mark.parametrize("written", ["0620", '"0620"', "0o620"])
def test_an_octal_mode_is_right_whatever_its_decimal_looks_like(written: str) -> None:
    assert _read(YAML % written) == (0o620, [])


@pytest.mark.parametrize(
    "digits", ["400", "440", "444", "500", "600", "640", "644", "660", "666", "404", "604", "705", "700", "755", "777"]
)
def test_a_bare_number_that_was_meant_as_octal_is_refused(digits: str) -> None:
    _, faults = _read(YAML % digits)
    assert faults == [
        f'a.yaml:6: Secrets[0].Mode: {digits} is {int(digits):04o} in octal; for 0{digits} write "0{digits}" in quotes'
    ]


@pytest.mark.parametrize("mode", [0, 0o400, 0o440, 0o444, 0o600, 0o640, 0o644, 0o700, 0o755, 0o776, 0o777])
def test_json_writes_modes_in_decimal(mode: int) -> None:
    text = {"Name": "w", "Image": "i", "Count": 1, "Secrets": [{"Source": "s", "Mode": mode}]}
    assert _read(json.dumps(text), "a.json") == (mode, [])


def test_a_stored_mode_and_a_file_that_names_keys_are_read_as_ever() -> None:
    [old] = parse([SourceFile("a.yaml", YAML % "400")])
    assert from_json(to_json(old.spec)) == old.spec


def test_only_modes_of_files_are_octal() -> None:
    _, faults = read([SourceFile("a.yaml", "Name: w\nImage: i\nCount: 1\nEnv: {Mode: 0400}\n")])
    assert [str(fault) for fault in faults] == [
        "a.yaml:4: 0400 is ambiguous: remove the leading 0, use 0o for octal, or quote it"
    ]


@pytest.mark.parametrize("mode", ["0400", "0620", "0000", "4755"])
def test_inspect_prints_a_mode_in_octal_and_it_applies_again(mode: str) -> None:
    [parsed] = parse([SourceFile("a.yaml", YAML % f'"{mode}"')])
    text = shown_spec(to_json(parsed.spec), None)
    assert json.loads(text)["Secrets"][0]["Mode"] == mode
    assert _read(text, "a.json") == (int(mode, 8), [])
