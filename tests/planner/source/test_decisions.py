"""The source's rules as tables. `tests/sim/source/` has their interplay."""

from dataclasses import replace

import pytest

from skep.model.domains.urls import ANSWER_S
from skep.model.source.commit import Commit, CommitInfo, CommitStack
from skep.model.source.source import EARLIER_MAX, SourceRecord, StackSync, SyncState
from skep.model.spec import StackSpec
from skep.model.stacks.delivery import DeliveryView
from skep.planner.source.commits import accepted
from skep.planner.source.progress import ABSENT, StackState, followed

SENT = StackSync(SyncState.DEPLOYING, CommitInfo("old"), "mark", generation=1, is_sent=True, uid="uid")


def standing(*, confirmed: bool = False, replaced: str = "", **fields) -> StackState:
    return StackState("uid", 2, DeliveryView("a", "mark", confirmed, replaced), **fields)


def commit(names: str, id: str = "new") -> Commit:
    return Commit(CommitInfo(id), {name: CommitStack("", StackSpec(name), "mark") for name in names})


@pytest.mark.parametrize(
    ("stack", "state", "is_retried"),
    [
        (standing(), "deploying", True),
        (standing(is_rolled_out=True, silent_urls="https://a"), "deploying", True),
        (standing(confirmed=True), "synced", False),
        (standing(failure="it crashes"), "failed", True),
        (standing(replaced="by skep", undone="it crashes"), "deploying", True),
        (standing(replaced="by skep", undone="it crashes", is_rolled_out=True), "failed", True),
        (standing(replaced="by skep", undone="it crashes", failure="so does the old one"), "failed", True),
        (standing(undone="its tag has moved", is_rolled_out=True), "failed", True),
        (standing(replaced="by bob", is_rolled_out=True), "failed", False),
        (standing(replaced="by bob", confirmed=True), "by-hand", False),
        (standing(confirmed=True, reasons={"StackRemoved"}), "failed", True),
        (ABSENT, "failed", True),
    ],
)
def test_the_result_of_a_deploy_changes_only_by_a_sync(stack: StackState, state: str, is_retried: bool) -> None:
    record = SourceRecord(stacks=followed({"a": SENT}, {"a": stack}, 1.0))
    for retries in (False, True):
        after = accepted(replace(record, retries=retries), commit("a"), {"a": stack}, {}, prune=True)
        assert after.stacks["a"].state == ("pending" if retries and is_retried else state)


@pytest.mark.parametrize(("is_proxy_up", "state"), [(True, "failed"), (False, "deploying")])
def test_the_time_for_a_url_starts_after_the_last_rollout(is_proxy_up: bool, state: str) -> None:
    stacks = {"a": standing(is_rolled_out=True, silent_urls="https://a"), "proxy": standing(is_rolled_out=is_proxy_up)}
    assert followed(followed(dict.fromkeys(stacks, SENT), stacks, 1.0), stacks, 1 + ANSWER_S)["a"].state == state


@pytest.mark.parametrize(
    ("before", "after", "held"),
    [("a", "", "a"), ("ab", "a", ""), ("abc", "a", "bc"), ("abcd", "ab", ""), ("ab", "wxyz", "ab")],
)
def test_removing_more_than_half_of_the_stacks_is_held(before: str, after: str, held: str) -> None:
    record, stacks = SourceRecord(stacks=dict.fromkeys(before, SENT)), dict.fromkeys(before, standing())
    result = accepted(record, commit(after), stacks, {}, prune=True)
    assert (result.held, result.stacks == record.stacks) == (tuple(held), bool(held))
    assert accepted(result, commit(after), stacks, {}, prune=True) == result


def test_the_record_does_not_grow_with_the_commits() -> None:
    record = SourceRecord(stacks={"a": SENT})
    for version in map(str, range(2 * EARLIER_MAX)):
        stacks = {"a": standing(versions=[version], delivered=version)}
        record = replace(record, stacks=followed(record.stacks, stacks, 1.0))
        record = accepted(record, commit("a", version), stacks, {}, prune=True)
    assert (len(record.earlier), len(record.stacks["a"].commits)) == (EARLIER_MAX, 1)
