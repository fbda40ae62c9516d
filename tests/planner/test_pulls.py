"""The cause of a failed pull, from the errors of old and new Engines."""

import pytest

from skep.model.docker.lookups import LookupFailure, Unresolved
from skep.model.plan import Cause
from skep.planner.pulls import explain_pull
from tests.fakes import docker_hub

HIDDEN = "No such image: team/web:1"


@pytest.mark.parametrize(
    ("error", "cause"),
    [
        (docker_hub.LIMITED, Cause.PULL_LIMIT),
        (docker_hub.LIMITED_BY_CONTAINERD, Cause.PULL_LIMIT),
        (docker_hub.PULL_DENIED, None),
        ("manifest for team/web:9 not found: manifest unknown: manifest unknown", None),
        ("no matching manifest for linux/arm64/v8 in the manifest list entries", Cause.PULL_FAULT),
        ('Get "https://registry-1.docker.io/v2/": dial tcp: i/o timeout', Cause.PULL_FAULT),
        (HIDDEN, None),
        (f"{HIDDEN}@sha256:429", Cause.PULL_FAULT),
    ],
)
def test_an_error_has_its_cause(error: str, cause: Cause | None) -> None:
    assert explain_pull(error, None)[0] is cause


@pytest.mark.parametrize(
    ("failure", "message", "cause"),
    [
        (LookupFailure.FAILING, docker_hub.LIMITED, Cause.PULL_LIMIT),
        (LookupFailure.SILENT, "no such host", Cause.PULL_FAULT),
        (LookupFailure.REFUSED, docker_hub.DENIED, None),
    ],
)
def test_a_failed_lookup_stands_in_for_a_hidden_error(
    failure: LookupFailure, message: str, cause: Cause | None
) -> None:
    assert explain_pull(HIDDEN, Unresolved(failure, message)) == (cause, message)
