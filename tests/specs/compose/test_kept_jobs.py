"""The stacks whose jobs say `rollback: keep`, which is part of their deliveries' marks."""

import json
from typing import Any

import pytest

from skep.model.defaults import NEW_DEFAULTS, OLD_DEFAULTS, Defaults
from skep.specs.compose.host import Host
from skep.specs.compose.reader import read_stack

JOB = {"deploy": {"mode": "replicated-job"}}
ONCE = {"restart_policy": {"condition": "none"}}
ROUTED = {"x-skep": {"domain": "shop.test", "port": 80}}


def rollback_of(job: dict[str, Any], web: dict[str, Any], defaults: Defaults = NEW_DEFAULTS) -> str:
    services = {"job": {"image": "shop:1", **job}, "web": {"image": "shop:1", **web}}
    files = {"/s.yml": json.dumps({"services": services}).encode(), "/.env": b""}
    stack = read_stack(["/s.yml"], "shop", Host(files.__getitem__, {}, "/", defaults=defaults))
    return stack.contents.services[0].options.rollback


@pytest.mark.parametrize(
    ("job", "rollback"),
    [
        (JOB, "keep"),
        ({"deploy": ONCE}, "keep"),
        ({**JOB, "x-skep": {"rollback": "restore"}}, ""),
        ({"deploy": ONCE, "x-skep": {"rollback": "restore"}}, "restore"),
        ({"deploy": {**ONCE, "replicas": 0}, "x-skep": {"schedule": "@daily"}}, ""),
        ({"deploy": {**ONCE, "replicas": 0}}, ""),
        ({"deploy": ONCE, "ports": ["80:80"]}, ""),
        ({"deploy": {**ONCE, "labels": {"traefik.enable": "true"}}}, ""),
        ({"restart": "on-failure"}, ""),
    ],
)
def test_only_one_shot_jobs_say_keep(job: dict[str, Any], rollback: str) -> None:
    assert rollback_of(job, ROUTED) == rollback


def test_an_awaited_service_is_kept_whatever_its_restart_policy() -> None:
    web = {**ROUTED, "depends_on": {"job": {"condition": "service_completed_successfully"}}}
    assert rollback_of({"restart": "on-failure"}, web) == "keep"


def test_other_stacks_keep_the_text_of_their_deliveries() -> None:
    assert rollback_of(JOB, {}) == ""
    assert rollback_of(JOB, ROUTED, OLD_DEFAULTS) == ""
