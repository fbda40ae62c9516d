"""Variables in stack files and in `.env`."""

import pytest

from tests.specs.compose.reading import container, errors, read, web


@pytest.mark.parametrize(
    ("template", "expected", "warning"),
    [
        ("$A ${A} $$A ${EMPTY:-d} ${EMPTY-d}.", "a a $A d .", ""),
        ("${A:+x}${EMPTY:+y}${EMPTY+z}${UNSET+w}", "xz", ""),
        ("${UNSET:-{x}}", "{x}", "--compose"),
        ("x${UNSET}", "x", "variable UNSET is not set"),
        ("${UNSET:-${EMPTY:-$A}}", "a", "can restart tasks"),
        ("${A:-${UNSET:?}}", "a", "can restart tasks"),
        ("${A:?the user-name is missing}", "a", "can restart tasks"),
        ("$A-suffix", "a", "add braces"),
        ("$1 $A", "1 a", "write $$ to keep it"),
    ],
)
def test_substitution(template: str, expected: str, warning: str) -> None:
    stack = read(web(f"user: '{template}'"), env={"A": "a", "EMPTY": ""})
    assert container(stack)["User"] == expected
    assert [(one.line, warning in one.message) for one in stack.warnings] == ([(4, True)] if warning else [])


def test_every_required_variable_is_checked() -> None:
    assert errors(web("user: ${A?no-a}:${B:?}:${C?}") + "x-check: ${D?}", env={"B": "", "C": ""}) == [
        "1.yml:4: services.web.user: required variable A is not set: no-a",
        "1.yml:4: services.web.user: required variable B is empty",
        "1.yml:5: x-check: required variable D is not set",
    ]


def test_aliased_values_are_substituted_once() -> None:
    stack = read("x-a: &a {K: &k $$A}\n" + web("environment: {<<: *a, L: *k}", "sysctls: *a"), env={"A": "a"})
    assert (container(stack)["Env"], container(stack)["Sysctls"]) == (["K=$A", "L=$A"], {"K": "$A"})


@pytest.mark.parametrize(
    ("dotenv", "expected"),
    [
        ("\ufeff# comment\r\n\r\nexport V = a b # comment\r\n", "a b"),
        ("B=b\rV=$B\r", "b"),
        ("V=a#b", "a#b"),
        ("V= # comment", ""),
        ("V='$A\\n # x'", "$A\\n # x"),
        ('V="$A\\n\\$A \\"\nb" # x', 'a\n$A "\nb'),
        ("A=loses\nB=b\nV=$A-${B}$1", "a-b$1"),
    ],
)
def test_dotenv_syntax(dotenv: str, expected: str) -> None:
    stack = read(web("environment: [V]"), files={".env": dotenv}, env={"A": "a"})
    assert container(stack)["Env"] == [f"V={expected}"]
    *unlike_compose, last = stack.warnings
    assert (len(unlike_compose), last.message.partition(";")[0]) == (dotenv == "V= # comment", ".env sets V")


def test_env_files_replace_dotenv_and_yield_to_the_environment() -> None:
    files = {".env": "D=0", "one": "A=1\nB=1\nC=1", "two": "B=2\nC=2"}
    stack = read(web("user: $A$B$C${D-}"), files=files, env={"C": "3"}, env_files=["one", "two"])
    assert (container(stack)["User"], stack.warnings) == ("123", ())


def test_bad_line_is_an_error_only_in_a_requested_file() -> None:
    files = {".env": "A='1\n2'\n\nB=\"open"}
    message = ".env:4: can't use this line: expected NAME=VALUE, with matching quotes"
    assert list(map(str, read(web(), files=files).warnings)) == [message]
    assert errors(web(), files=files, env_files=[".env"]) == [message]


def test_dotenv_of_another_program_does_not_stop_the_stack() -> None:
    stack = read(web(), files={".env": b"# caf\xe9\n"})
    assert [(one.file, one.line) for one in stack.warnings] == [(".env", 1)]
