"""Errors and warnings: complete, with positions, and free of secrets."""

import pytest

from skep.model.errors import InvalidError
from skep.specs.compose.schema import SERVICE_KEYS
from tests.specs.compose.oversized import OVERSIZED
from tests.specs.compose.reading import container, errors, read, web


def test_all_errors_of_all_files_are_reported_together() -> None:
    first = web("enviroment: []", "networks: [bakend]", "deploy:", "  replicas: two", "  mode: globl")
    second = "services:\n  db: {build: .}\nnetworks: {backend: }\nsecrets:\n  key: {file: key.pem}"
    assert errors(first, second) == [
        "1.yml:4: services.web.enviroment: unknown key; did you mean environment?",
        "1.yml:5: services.web.networks[0]: undefined network bakend; did you mean backend?",
        "1.yml:7: services.web.deploy.replicas: must be a whole number",
        "1.yml:8: services.web.deploy.mode: must be replicated, global, replicated-job or global-job; "
        "did you mean global?",
        "2.yml:2: services.db: needs an image; only an installation builds, so build and push one first",
        "2.yml:5: secrets.key.file: can't read key.pem: no such file",
    ]


@pytest.mark.parametrize(
    ("text", "line", "message"),
    [
        ("", 1, "the file is empty"),
        ("Name: web\nImage: nginx", 1, "this is a skep spec"),
        ("web:\n  image: nginx", 1, "top-level key services"),
        ("services:\n\tweb: {}", 2, "spaces, not tabs"),
        (web("user: \x1b"), 4, "control character"),
        (web('env_file: "a\\0"'), 4, "NUL"),
        (web("hostname: {{.Node.ID}}"), 4, "in quotes"),
        (web("environment:", "  - A: b"), 5, "not a mapping"),
        (web("labels: &labels {}", "<<: *lables"), 5, "did you mean labels?"),
        (web("command: echo 'a"), 4, "unclosed quote"),
        (web("user: ${A:-b"), 4, "closing }"),
        (web("ports: ['1-2:1-3']"), 4, "same length"),
        (web("ports: [70000]"), 4, "at most 65535"),
        (web("volumes: ['/a:/b:nocopy']"), 4, "can't be used with a bind mount"),
        (web("volumes_from: [db]"), 4, "mount it in both services"),
        (web("healthcheck: {test: a, disable: true}"), 4, "together with test"),
        (web("extends: web"), 4, "cycle"),
        (web("extends: wep"), 4, "did you mean web?"),
        (web("depends_on: {wep: {condition: service_healthy}}"), 4, "did you mean web?"),
        (web("depends_on: {web: {condition: service_healthy}}"), 4, "cycle web -> web"),
        (web("secrets: [a, a]") + "secrets: {a: {external: true}}", 4, "same target"),
        (web() + "secrets: {a: {environment: A}}", 4, "variable A is not set"),
        (web() + "secrets: {a: {file: big}}", 4, "smaller than 500 KiB"),
        (web() + "configs: {a: {file: big, content: a}}", 4, "exactly one of"),
        (web() + f"  {'a' * 61}: {{image: a}}", 4, "at most 63 characters"),
        (web() + "include: [1.yml]", 4, "includes itself"),
    ],
)
def test_one_mistake_gives_one_error(text: str, line: int, message: str) -> None:
    (error,) = errors(text, files={"big": bytes(500 * 1024)})
    assert error.startswith(f"1.yml:{line}: ")
    assert message in error


@pytest.mark.parametrize("key", SERVICE_KEYS)
def test_no_value_crashes_the_reader_or_reveals_a_variable(key: str) -> None:
    for value in ("$S", "[$S]", "['$S:/a:$S']", "{a: $S}", "[{source: $S}]", "[[], {}, ~]", "{}", "[]", "-1", "''"):
        text = f"services: {{web: {{{key}: {value}}}}}"
        try:
            messages = read(web(), text, text, env={"S": "Hunter2"}).warnings
        except InvalidError as error:
            messages = error.faults
        assert "hunter2" not in str(messages).lower()
        assert all(message.line for message in messages)


@pytest.mark.parametrize("password", ["*hunter2", "!hunter2!x", "hunter2$", "'hunter2", "hunter2: x", "[hunter2]"])
def test_errors_do_not_quote_a_badly_written_password(password: str) -> None:
    assert "hunter2" not in str(errors(web("environment:", f"  PASSWORD: {password}")))


def test_invisible_characters_are_named() -> None:
    assert "1.yml:1: replace the no-break space with a space" in errors("name: shop\xa0\n" + web())[-1]
    assert "a:1: expected NAME=VALUE" in errors(web("env_file: a"), files={"a": "A\xa0=1"})[0]
    assert "carriage return" in read(web("env_file: a"), files={"a": "A=1\rB=2"}).warnings[0].message


def test_everything_ignored_has_a_warning_with_its_line() -> None:
    text = web(
        "build: .",
        "networks: {default: {ipv4_address: 10.0.0.2}}",
        "volumes: ['/a:/a:z']",
        "depends_on: [elsewhere]",
        "environment: [A=1, A=2]",
        "pid: service:db",
    )
    stack = read(text + "volumes: {unused: }\nname: other\n--- {}")
    assert [one.line for one in stack.warnings if "ignored" in one.message] == list(range(4, 13))


@pytest.mark.parametrize("name", OVERSIZED)
def test_oversized_input_is_refused(name: str) -> None:
    text, files, message = OVERSIZED[name]
    assert message in errors(text, files=files)[-1]


def test_unused_aliases_are_not_expanded() -> None:
    doubling = "".join(f"x-{at + 1}: &a{at + 1} [*a{at}, *a{at}]\n" for at in range(100))
    assert container(read(f"x-0: &a0 $$\n{doubling}{web()}"))["Image"] == "nginx:latest"


def test_tabs_and_blank_lines_are_read_as_in_docker() -> None:
    spec = container(read(web("user:\ta\tb\t# comment", "\t", "hostname: |", "", "  c", "  \td")))
    assert (spec["User"], spec["Hostname"]) == ("a\tb", "\nc\n\td\n")
    assert container(read(web("user: a", "  \tb")))["User"] == "a b"
