"""From which manager a Swarm goes on that has lost its majority, and when it is refused (semantics.md 4.8)."""

from dataclasses import replace

import pytest

from skep.controller.clusters.quorum_recovery import Asked, Survivor, choose
from skep.model.docker.engine import EngineInfo
from skep.model.errors import RefusedError, UnavailableError
from skep.planner.explain.swarm_outage import SwarmOutage, failure_of

LEFT = EngineInfo(
    id="E",
    name="m1",
    version="20.10.24",
    api_version="1.41",
    operating_system="Debian",
    swarm_state="active",
    node_id="n1",
    node_addr="10.0.0.1",
    control=False,
    cluster_id="",
    error="The swarm does not have a leader.",
    cgroup_version="2",
    storage_driver="overlay2",
    managers=5,
)
LEADS = replace(LEFT, control=True, cluster_id="c", error="")
LOCKED = replace(LEFT, swarm_state="locked", error="Swarm is encrypted")
ALONE = replace(LEFT, swarm_state="inactive", error="", managers=0)


def chosen(infos: list[EngineInfo | None], wanted: str) -> Survivor:
    answers = enumerate((info or UnavailableError("no route") for info in infos), 1)
    asked = [Asked(f"10.0.0.{n}", f"tcp://10.0.0.{n}:2376", answer) for n, answer in answers]
    failures = filter(None, (failure_of(manager.name, manager.answer, "c") for manager in asked))
    return choose(SwarmOutage("blue", tuple(failures), "bosses"), asked, wanted)


@pytest.mark.parametrize(
    ("infos", "wanted", "survivor"),
    [
        ([LEFT], "", 1),
        ([replace(LEFT, swarm_state="pending")], "", 1),
        ([None, LEFT, ALONE, LOCKED], "", 2),
        ([LEFT, LEFT], "10.0.0.2", 2),
        ([replace(LEADS, cluster_id="rebuilt"), LEFT], "", 2),
    ],
)
def test_one_that_is_left_is_chosen(infos: list[EngineInfo | None], wanted: str, survivor: int) -> None:
    found = chosen(infos, wanted)
    assert found == Survivor(f"10.0.0.{survivor}", f"tcp://10.0.0.{survivor}:2376", 5)


@pytest.mark.parametrize(
    ("infos", "wanted", "why"),
    [
        ([], "", "found no manager to recover cluster blue from: it has none"),
        ([None], "", "the Swarm is lost: run `skep group destroy bosses --cascade`"),
        ([None, LOCKED], "", "Run `docker swarm unlock`"),
        ([None, LOCKED, ALONE], "", "10.0.0.1 is unreachable (no route); 10.0.0.2 is locked; 10.0.0.3 is in no Swarm"),
        ([LEADS, LEFT], "10.0.0.2", "nothing to recover: cluster blue has a leader, 10.0.0.1"),
        ([LEFT, LEFT, LEFT], "10.0.0.1", "3 of 5 managers of cluster blue respond. This majority should elect"),
        ([LEFT, LEFT], "", "several managers of cluster blue are left: 10.0.0.1, 10.0.0.2. Use --from"),
        ([LEFT, None], "10.0.0.2", "10.0.0.2 is not a surviving manager of cluster blue. Choose one of: 10.0.0.1"),
    ],
)
def test_what_may_harm_is_refused_with_the_reason(infos: list[EngineInfo | None], wanted: str, why: str) -> None:
    with pytest.raises(RefusedError) as refused:
        chosen(infos, wanted)
    assert why in str(refused.value)
