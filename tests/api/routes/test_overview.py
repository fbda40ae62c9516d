"""The overview's routes: a snapshot, then only changes, from any version that is still known."""

import json
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import replace
from typing import Any

from skep.api.schemas import response_schema
from skep.controller.status.overview.feed import CHANGES_KEPT, Feed, Item
from skep.model.views.overview import NodeState, NodeSummary, Overview, OverviewChange, ReplicaState, ReplicaSummary
from tests.api.front_double import FrontDouble
from tests.api.running import Running, UnixConnection

MANY = [ReplicaSummary(f"web.{n + 1}", "web", "n", ReplicaState.RUNNING) for n in range(CHANGES_KEPT + 1)]
ONE, TWO, THREE = MANY[:3]
DEAD = replace(TWO, state=ReplicaState.DEAD, error="two\nlines")


async def change(feed: Feed, old: Sequence[Item], new: Sequence[Item], name: str = "replicas") -> None:
    feed.stage(name, old, new)
    feed.publish()


@contextmanager
def stream(server: Running, last_id: str = "") -> Iterator[Iterator[tuple[str, Any]]]:
    def read() -> Iterator[tuple[str, Any]]:
        fields = {}
        for line in connection.getresponse():
            name, _, value = line.decode().rstrip("\n").partition(": ")
            fields[name] = value
            if name == "data":
                assert fields["id"] == json.loads(value)["version"]
                yield fields["event"], json.loads(value)

    with closing(UnixConnection(server.path)) as connection:
        connection.request("GET", "/v1/overview/stream", headers={"Last-Event-ID": last_id})
        yield read()


def test_the_snapshot_matches_its_schema(server: Running, front: FrontDouble) -> None:
    server.run(change(front.feed, [], MANY[:1500]))
    server.run(change(front.feed, [], [NodeSummary("n", "n", NodeState.READY)], "nodes"))
    expected = (
        response_schema(Overview).model_validate(front.feed.since("", 100.0)).model_dump(mode="json", by_alias=True)
    )
    assert server.request("GET", "/v1/overview") == (200, expected)


def test_a_stream_sends_a_snapshot_then_changes_and_resumes(server: Running, front: FrontDouble) -> None:
    server.run(change(front.feed, [], [ONE, TWO, THREE]))
    with stream(server) as events:
        kind, first = next(events)
        assert (kind, len(first["replicas"])) == ("snapshot", 3)
        server.run(change(front.feed, [ONE, TWO, THREE], [ONE, DEAD, THREE]))
        kind, second = next(events)
        assert (kind, [(r["id"], r["state"]) for r in second["replicas"]]) == ("change", [("web.2", "dead")])
    server.run(change(front.feed, [THREE], []))
    with stream(server, first["version"]) as events:
        kind, missed = next(events)
        assert (kind, missed["replicas"], missed["removed"]["replicas"]) == ("change", second["replicas"], ["web.3"])
    with stream(server, "another-1") as events:
        assert next(events)[0] == "snapshot"


async def test_a_watcher_that_is_far_behind_gets_a_snapshot() -> None:
    feed = Feed("e")
    await change(feed, [], MANY)
    await change(feed, [TWO], [DEAD])
    assert [type(feed.since(version, 0)) for version in ("e-0", "e-1", "e-3")] == [Overview, OverviewChange, Overview]
    assert feed.since("e-1", 1).replicas is feed.since("e-1", 2).replicas
