"""The alerts of a server that finds no leader, in virtual time."""

import asyncio
from dataclasses import replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from skep.model.alerts import Outbox, Receiver, ReceiverKind, Topic
from skep.model.errors import UnavailableError
from skep.model.installation.installed import Installed, PauseRecord
from skep.model.leadership import STEADY_S, LeaderView, LeaseLosses
from skep.planner.alerts.lost_store import next_outbox
from skep.planner.explain.server_problems import lease_problem
from skep.server.store_alerts import OUTBOXES_FILE, StoreAlerts
from skep.settings import load
from skep.store.documents import OUTBOXES_PATH, PAUSES_PATH, encode
from skep.store.memory import MemoryStore
from tests.fakes.senders import FakeSenders
from tests.sim.loop import SimClock, run

OPS = Receiver("ops", ReceiverKind.WEBHOOK, "")
VIEW = LeaderView("a", "follower", "", "", 1, "etcd://db", None, "it has no quorum")


def told(folder: Path, story: str, receiver: Receiver = OPS, installed: Installed | None = None) -> list[str]:
    """The story's steps are `led:SECONDS`, `lost:SECONDS`, `restart`, and `mute:SECONDS`: lost, with ops down."""
    settings = replace(
        load({"state_dir": str(folder), "store": "etcd://db"}, {}), notify=(receiver,), installation=installed
    )
    senders = FakeSenders()

    async def main() -> None:
        clock, state = SimClock(), ""

        async def has_leader() -> bool:
            return state == "led"

        for life in story.split("restart"):
            running = asyncio.create_task(
                StoreAlerts(settings, MemoryStore(), lambda: VIEW, has_leader, LeaseLosses, senders, clock).run()
            )
            for state, _, seconds in (step.partition(":") for step in life.split()):
                senders.down = {"ops"} if state == "mute" else set()
                await clock.sleep(float(seconds))
            assert running.cancel()
            await asyncio.wait([running])

    run(main)
    alerts = [alert for message in senders.accepted("ops") for alert in message.problems]
    assert {(alert.reason, alert.error) for alert in alerts} <= {("NoLeader", "it has no quorum")}
    assert all(("skep recover --from" in alert.advice) == bool(installed) for alert in alerts)
    return [alert.state for alert in alerts]


@pytest.mark.parametrize(
    ("story", "states"),
    [
        ("led:100 lost:58 led:400", []),
        ("lost:40 led:5 lost:40 led:5 lost:40 led:400", []),
        ("led:100 lost:66", ["new"]),
        ("lost:66", ["new"]),
        ("lost:900 led:10 lost:900", ["new"]),
        ("lost:900 led:40", ["new", "resolved"]),
        ("lost:900 restart lost:900 restart led:40", ["new", "resolved"]),
        ("lost:900 led:40 lost:66", ["new", "resolved", "new"]),
        ("mute:900 lost:61", ["new"]),
        ("mute:900 restart led:40", ["new", "resolved"]),
    ],
)
def test_a_minute_without_a_leader_is_one_alert(tmp_path: Path, story: str, states: list[str]) -> None:
    assert told(tmp_path, story) == states


@pytest.mark.parametrize(
    ("receiver", "states"),
    [
        (replace(OPS, kind=ReceiverKind.HEARTBEAT), []),
        (replace(OPS, on=(Topic.DEPLOYS,)), []),
        (replace(OPS, on=(Topic.NEEDS_YOU,)), ["new"]),
        (replace(OPS, wait_s=600), []),
        (replace(OPS, repeat_s=400), ["new", "open", "resolved"]),
    ],
)
def test_the_settings_of_a_receiver_hold(tmp_path: Path, receiver: Receiver, states: list[str]) -> None:
    assert told(tmp_path, "lost:500 led:400", receiver) == states


def test_a_damaged_or_unwritable_outbox_stops_no_alert(tmp_path: Path) -> None:
    (tmp_path / OUTBOXES_FILE).write_text("{")
    assert told(tmp_path, "lost:200") == told(tmp_path / "missing", "lost:200") == ["new"]


def test_an_installed_server_advises_the_recovery_from_the_folder(tmp_path: Path) -> None:
    assert told(tmp_path, "lost:66", installed=Installed("prod", "", "")) == ["new"]


def test_a_rehearsal_stays_marked_after_a_restart_without_the_store(tmp_path: Path) -> None:
    settings = replace(load({"state_dir": str(tmp_path), "store": "etcd://db"}, {}), notify=(OPS,))
    senders, paused, lost = (
        FakeSenders(),
        MemoryStore(),
        AsyncMock(**{"get.side_effect": UnavailableError("no quorum")}),
    )

    async def main() -> None:
        await paused.put(f"{PAUSES_PATH}site", encode(PauseRecord("ann", 1.0)))
        for store in (paused, lost):
            alerts = StoreAlerts(
                settings, store, lambda: VIEW, AsyncMock(return_value=store is paused), LeaseLosses, senders, SimClock()
            )
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(alerts.run(), 70)

    run(main)
    assert [message.rehearsal for message in senders.accepted("ops")] == [True]


@pytest.mark.parametrize(
    ("count", "is_delivered", "states"), [(9, False, []), (13, True, []), (13, False, ["new", "resolved"])]
)
def test_a_server_tells_of_lost_leases_if_no_leader_does(
    tmp_path: Path, count: int, is_delivered: bool, states: list[str]
) -> None:
    settings = replace(
        load({"state_dir": str(tmp_path), "store": "etcd://db"}, {}), notify=(replace(OPS, update_s=10),)
    )
    senders = FakeSenders()
    store = MemoryStore()

    async def main() -> None:
        clock = SimClock()
        now_s = clock.wall_s()
        losses = LeaseLosses(count, now_s - 240, now_s)
        unsent = Outbox()
        while not unsent.message:
            unsent = next_outbox(unsent, OPS, lease_problem("skep", losses, now_s), "skep", now_s, is_paused=False)
        delivered = replace(unsent, message=None)
        await store.put(f"{OUTBOXES_PATH}ops", encode(delivered if is_delivered else unsent))
        alerts = StoreAlerts(
            settings, store, lambda: VIEW, AsyncMock(return_value=True), lambda: losses, senders, clock
        )
        running = asyncio.create_task(alerts.run())
        await clock.sleep(10)
        await store.put(f"{OUTBOXES_PATH}ops", encode(delivered))
        await clock.sleep(STEADY_S - 20)
        assert len(senders.accepted("ops")) == len(states[:1])
        await clock.sleep(60)
        assert running.cancel()
        await asyncio.wait([running])

    run(main)
    assert [alert.state for message in senders.accepted("ops") for alert in message.problems] == states
