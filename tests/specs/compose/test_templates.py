"""Braces in the values that Swarm reads as templates. `tests/contract/test_templates.py` asks a real Swarm."""

import json

import pytest

from tests.specs.compose.reading import container, errors, read, web

TEXTS = [
    "Hello {{name}}",
    "{{ user.name | upper }}",
    "{{{raw}}} {",
    "{{#each items}}{{this}}{{/each}}",
    "{{ $labels.instance }} is down",
    "{{ it's }}",
    "pa{{ssword",
    "{{{{",
    "{{}}",
    "{{end}}",
    "{{if true}}",
    '{"a":{{"b":1}}}',
    "{{.title}}: {{.text}}",
    "Host(`{{ normalize .Name }}`)",
    "{{range .}}{{.Message}}{{println}}{{end}}",
    "{{- if .Report -}}\n{{len .Scanned}}\n{{- end -}}",
]
"""Swarm refuses these, and a container must get them as they are."""

MIXED = {"{{.Task.Slot}}-{{name}}": "1-{{name}}", '{{"{{"}}a}} {{b}} {{{ .Task.Slot }}}': "{{a}} {{b}} {1}"}
"""Swarm refuses these too. The values are those of the first replica."""

MISTYPED = ["{{.Task.slot}}", "{{Task.Slot}}", "{{.Node.Name}}", "{{.Task.Slot}", "{{ upper .Service.Name }}"]

PLACEHOLDERS = [
    "a}} {b} {{.Task.Slot}}",
    "{{ .Service.ID }}{{- .Node.Platform.OS -}}",
    '{{index .Service.Labels "com.docker.stack.namespace"}}',
    '{{"{{"}}name}}',
    '{{printf "%s/{name}}}" .Task.Name | len}}',
    '{{if eq .Task.Slot "1"}}a{{else if false}}{{.Missing}}{{else}}b{{end}}',
    "{{with .Task}}{{.Slot}}{{end}}",
    "{{range $key, $value := .Service.Labels}}{{$key}}{{end}}",
    "{{$task := .Task}}{{$task.Slot}}{{$.Node.ID}}{{(.Node).ID}}",
    '{{join "-" .Task.Slot `}} #`}}',
]
OTHER_TEMPLATES = ["{{1}} {{0x1F}} {{1e3}} {{'}'}}", "{{/* a name }} */}}", "{{print}}", '{{define "a"}}{{.b}}{{end}}']
"""Swarm accepts both lists. So services may run with them, and no byte may change."""


def variable(value: str) -> str:
    return web(f"environment: {json.dumps({'A': value.replace('$', '$$')})}")


@pytest.mark.parametrize("value", [*TEXTS, *MIXED])
def test_text_that_swarm_would_refuse_is_escaped(value: str) -> None:
    stack = read(variable(value))
    [sent] = container(stack)["Env"]
    assert sent != f"A={value}"
    assert sent.replace('{{"{"}}', "{").replace('{{"{{"}}', "{{") == "A=" + value.replace('{{"{{"}}', "{{")
    assert stack.warnings == ()


@pytest.mark.parametrize("value", [*PLACEHOLDERS, *OTHER_TEMPLATES])
def test_a_template_that_may_run_today_stays(value: str) -> None:
    assert container(read(variable(value)))["Env"] == [f"A={value}"]


@pytest.mark.parametrize("value", MISTYPED)
def test_a_mistyped_placeholder_is_refused_with_its_place(value: str) -> None:
    [error] = errors(variable(value))
    assert error.startswith("1.yml:4: services.web.environment.A: Swarm refuses this template")


def test_env_files_and_mounts_keep_their_text() -> None:
    volume = "volumes: {v: {driver_opts: {o: 'password=a{{b'}, labels: {l: '{{.Task.Slot}}'}}}"
    stack = read(web("env_file: a.env", "volumes: ['v:/{{a}}']") + volume, files={"a.env": "A={{a}}"})
    [mount] = container(stack)["Mounts"]
    assert container(stack)["Env"] == ['A={{"{{"}}a}}']
    assert mount["Target"] == '/{{"{{"}}a}}'
    assert mount["VolumeOptions"]["DriverConfig"]["Options"] == {"o": 'password=a{{"{{"}}b'}
    assert mount["VolumeOptions"]["Labels"]["l"] == "{{.Task.Slot}}"


def test_values_that_swarm_does_not_expand_stay() -> None:
    stack = read(web("command: ['{{a}}']", "labels: {l: '{{a}}'}"))
    assert (container(stack)["Args"], container(stack)["Labels"]["l"]) == (["{{a}}"], "{{a}}")
