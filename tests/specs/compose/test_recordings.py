"""The reader against requests that were recorded from Docker 28.2.2's client."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest
from scripts.compare_stacks import ABSENT, differences, main, read_recorded

from skep.model.errors import InvalidError
from skep.specs.compose.reader import Stack, create_requests
from tests.specs.compose.reading import read, task, web

CASES = Path(__file__).resolve().parents[2] / "data" / "stacks"
STACK_LABEL = {"com.docker.stack.namespace": "st"}

DIFFERENT: dict[str, dict[str, Any]] = {
    "dot-env": {"Args": ["echo", "yes"]},
    "env-forms": {"Env[2]": "C=", "Env[4]": "G=1.50", "Env[5]": "H=0777"},
    "env_file-ok": {"Env[4]": "E="},
    "nested": {"Args[1]": "z"},
    "octal-and-yes": {"Env[0]": "A=0o17", "Env[1]": "B=017", "Env[3]": "D=1e3"},
    "volume": {
        "Mounts[0].Source": "v-{{.Task.Slot}}",
        "Mounts[0].Target": "/v",
        "Mounts[0].VolumeOptions": {"Labels": STACK_LABEL},
    },
    "volumes": {
        "Mounts[3].Type": "volume",
        "Mounts[3].Source": "st_v",
        "Mounts[3].Target": "/v",
        "Mounts[3].VolumeOptions": {
            "NoCopy": True,
            "Labels": {"l": "1", **STACK_LABEL},
            "DriverConfig": {"Name": "local", "Options": {"type": "nfs"}},
        },
        "Mounts[5].Type": "volume",
        "Mounts[5].Source": "W",
        "Mounts[5].Target": "/w",
        "Mounts[5].VolumeOptions": {},
    },
}
REFUSED = {
    "bad-interpolation": "s.yml:4: services.a.command: invalid variable reference",
    "duplicated-key": "s.yml:4: services.a.image: duplicate key; it is already defined at line 3",
    "env_file": "e1.env:8: expected NAME=VALUE",
    "global-with-replicas": "s.yml:4: services.a.deploy.replicas: can't be used with mode global",
    "image-empty-tag": "s.yml:3: services.a.image: must be an image reference",
    "include": "s.yml:1: include[0]: can't read x.yml",
    "network-undefined": "s.yml:4: services.a.networks[0]: undefined network zz",
    "ports-dup": "s.yml:4: services.a.ports[1]: duplicate port",
    "required": "s.yml:4: services.a.command: required variable X is not set: no x",
    "volume-undefined": "s.yml:4: services.a.volumes[0]: undefined volume v;",
    "volume-undefined-2": "s.yml:4: services.a.volumes[0]: undefined volume vol;",
    "volumes-2": "s.yml:4: services.a.volumes[3]: undefined volume sub/dir; start a relative path with ./",
}
REFUSED_BY_DOCKER = {
    "alt": '"Args": ["echo", "yes"]',
    "command-list-numbers": '"Args": ["sleep", "5"]',
    "config-changed": '"Data": "Y2hhb',
    "config-content": '"Data": "aGk="',
    "cpus-number": '"Limits": {"NanoCPUs": 500000000}',
    "env-bool": '"Env": ["A=true"]',
    "extends": '"Image": "x:latest"',
    "healthcheck": '"Timeout": 5000000000',
    "ipam-gateway": '"Gateway": "10.9.0.1"',
    "label-boolean": '"a": "true"',
    "mem_limit": '"Limits": {"MemoryBytes": 1073741824}',
    "profiles": '"services": []',
    "published-text": '"PublishedPort": 8080',
    "secret-environment": '"Data": "L2hvbWUvdQ=="',
    "version-3-0-start_period": '"StartPeriod": 3000000000',
} | dict.fromkeys(
    [
        "depends_on-map",
        "empty-deploy-null-values",
        "merge-version-mismatch",
        "no-version-3",
        "top-level-name",
        "version-2-4",
        "version-3-1-configs",
        "version-3-8-number",
    ],
    '"Name": "st_a"',
)
EQUAL = sorted({case.name for case in CASES.iterdir()} - {*DIFFERENT, *REFUSED, *REFUSED_BY_DOCKER, "prune"})


def _read(case: str) -> tuple[dict[str, Any], Stack]:
    recording = json.loads((CASES / case / "expected.json").read_text())
    return recording, read_recorded(CASES / case, recording)


def _warns_of_restart(stack: Stack) -> bool:
    return any(warning.line and "can restart tasks" in warning.message for warning in stack.warnings)


@pytest.mark.parametrize("case", EQUAL)
def test_requests_equal_dockers(case: str) -> None:
    recording, stack = _read(case)
    assert recording["exit"] == 0
    assert differences(CASES / case, recording, stack) == {}
    assert not _warns_of_restart(stack)


def test_service_equals_dockers_update() -> None:
    recording, stack = _read("prune")
    assert create_requests(stack.contents)["services"] == recording["updated"]


@pytest.mark.parametrize("case", DIFFERENT)
def test_deliberate_differences_come_with_a_warning(case: str) -> None:
    recording, stack = _read(case)
    found = differences(CASES / case, recording, stack)
    assert {path.split("ContainerSpec.")[-1]: ours for path, (_, ours) in found.items()} == DIFFERENT[case]
    assert _warns_of_restart(stack)


@pytest.mark.parametrize("case", REFUSED)
def test_invalid_files_are_refused_with_one_error(case: str) -> None:
    with pytest.raises(InvalidError) as raised:
        _read(case)
    (fault,) = raised.value.faults
    assert str(fault).startswith(REFUSED[case])


@pytest.mark.parametrize("case", REFUSED_BY_DOCKER)
def test_compose_files_that_docker_refuses_are_read(case: str) -> None:
    recording, stack = _read(case)
    assert recording["exit"] == 1
    assert REFUSED_BY_DOCKER[case] in json.dumps(create_requests(stack.contents))


def test_numbers_are_sent_in_dockers_form() -> None:
    stack = read(web("deploy: {resources: {limits: {cpus: 1/4}}, update_config: {max_failure_ratio: 0.123456789}}"))
    assert task(stack)["Resources"] == {"Limits": {"NanoCPUs": 250_000_000}}
    assert '"MaxFailureRatio": 0.12345679,' in json.dumps(create_requests(stack.contents))


@pytest.mark.parametrize(
    ("ports", "warns"),
    [("1-7:1-7, 1-7:1-7/udp", True), ("1-6:1-6, 1-6:1-6/udp", False), ("9:9, 9:9/udp, 20-40:20-40", False)],
)
def test_ports_that_docker_may_reorder_come_with_a_warning(ports: str, warns: bool) -> None:
    assert _warns_of_restart(read(web(f"ports: [{ports}]"))) == warns


def test_comparison_script_fails_on_a_difference(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    case = shutil.copytree(CASES / "restart-no", tmp_path / "case")
    assert main([str(tmp_path)]) == 0
    (case / "s.yml").write_text("services: {a: {image: x, init: false}}")
    assert main([str(tmp_path)]) == 1
    assert f"Init: Docker {ABSENT!r}, skep False" in capsys.readouterr().out
