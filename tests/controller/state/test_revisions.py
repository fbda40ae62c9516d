"""What the history tells: who, when, why, and what each revision changed (semantics.md W48)."""

from dataclasses import replace

import pytest

from skep.controller.state.revisions import changes, fields
from skep.controller.status.history_views import history_view
from skep.model.json import RawJson
from skep.model.spec import Allocation, GroupSpec, PluginRef, Port, Spec, WorkloadSpec
from skep.model.state import Record
from skep.model.views.views import Caller, FieldView
from skep.specs.canonical import to_json
from tests.controller.commands.test_commands import at_a_desk
from tests.controller.desk import Desk, file
from tests.controller.values import WEB
from tests.sim.controller import workload

ONE = WorkloadSpec("web", "web:1", 3, env=(("TOKEN", "tell-no-one"), ("MODE", "a")))


def _group(size: int, data: str) -> GroupSpec:
    instance = PluginRef("instance-sim", RawJson(f'{{"Kind":"{data}"}}'.encode()))
    return GroupSpec("workers", Allocation(size=size), instance, PluginRef("flavor-vanilla"))


CHANGES: list[tuple[str, Spec, Spec, tuple[str, ...]]] = [
    ("nothing", ONE, ONE, ()),
    ("the count", ONE, WorkloadSpec("web", "web:1", 5, env=ONE.env), ("Count 3 -> 5",)),
    ("the image", ONE, WorkloadSpec("web", "web:2", 3, env=ONE.env), ("Image web:1 -> web:2",)),
    ("a field more", ONE, WorkloadSpec("web", "web:1", 3, env=ONE.env, user="u"), ("User none -> u",)),
    ("a list", ONE, WorkloadSpec("web", "web:1", 3, env=ONE.env, args=("a", "b")), ('Args none -> ["a","b"]',)),
    ("another list", replace(ONE, args=("a",)), replace(ONE, args=("b",)), ('Args ["a"] -> ["b"]',)),
    ("no list any more", replace(ONE, ports=(Port(80),)), ONE, ('Ports [{"Target":80}] -> none',)),
    (
        "long texts around what differs",
        replace(ONE, user="u" * 300 + "a"),
        replace(ONE, user="u" * 300 + "b"),
        (f"User …{'u' * 20}a -> …{'u' * 20}b",),
    ),
    ("a long text", ONE, replace(ONE, user="u" * 81), (f"User none -> {'u' * 80}…",)),
    (
        "values of Env only by name",
        ONE,
        WorkloadSpec("web", "web:1", 3, env=(("MODE", "b"), ("NEW", "x"))),
        ("Env.MODE changed", "Env.NEW added", "Env.TOKEN removed"),
    ),
    (
        "a command with a secret",
        replace(ONE, args=("--password=x",)),
        replace(ONE, args=("--password=y",)),
        ("Args changed",),
    ),
    ("an empty label", ONE, replace(ONE, labels=(("a", ""),)), ('Labels.a none -> ""',)),
    ("a label with a login", ONE, replace(ONE, labels=(("db", "pg://ann:x@db"),)), ("Labels.db added",)),
    ("a label of two lines", replace(ONE, labels=(("a", "1\n2"),)), ONE, ('Labels.a "1\\n2" -> none',)),
    ("the order of Env", ONE, WorkloadSpec("web", "web:1", 3, env=ONE.env[::-1]), ("Env reordered",)),
    ("a group's size", _group(1, "a"), _group(2, "a"), ("Properties.Allocation.Size 1 -> 2",)),
    (
        "its properties",
        _group(1, "a"),
        _group(1, "b"),
        ("Properties.Instance.Properties.Kind a -> b",),
    ),
]


def _made_of(instance: str, flavor: str) -> bytes:
    """A group whose plugins have these Properties."""
    plugins = PluginRef("i", RawJson(instance.encode())), PluginRef("f", RawJson(flavor.encode()))
    return to_json(GroupSpec("g", Allocation(size=1), *plugins))


PROPERTIES = "Properties.Instance.Properties"
INIT = "Properties.Flavor.Properties.Init"


@pytest.mark.parametrize(
    "args",
    [
        ("--db-pass", "x"),
        ("--requirepass", "x"),
        ("DB_PASS=x",),
        ("MYSQL_PWD=x",),
        ("AWS_SECRET_ACCESS_KEY=x",),
        ("--secret-id", "x"),
        ("--jwt=x",),
        ("-u", "ann:x"),
        ("curl -uann:x http://db",),
        ("-H", "Authorization: Basic x"),
        ("-H", "X: Bearer x"),
        ("redis://:x@db",),
    ],
    ids=" ".join,
)
def test_no_change_tells_a_login_that_stands_in_a_command(args: tuple[str, ...]) -> None:
    for field, spec in (("Args", replace(ONE, args=args)), ("Command", replace(ONE, command=("sh", "-c", *args)))):
        assert changes(to_json(ONE), to_json(spec)) == (f"{field} added",)


def test_other_arguments_are_told() -> None:
    args = ("--port", "80:80", "--passive", "--update", "a:b", "cd $(pwd) && ls", "http://db:80/")
    [told] = fields(to_json(ONE), to_json(replace(ONE, args=args)))
    assert not told.secret


def test_properties_are_told_with_values_but_for_secrets_and_to_viewers_by_name() -> None:
    before = _made_of('{"Memory":"1GiB","Options":{"ex_password":"a"},"Old":1}', '{"Init":["a"]}')
    after = _made_of('{"Memory":"2GiB","Options":{"ex_password":"b"},"New":[true]}', '{"Init":["b"]}')
    assert fields(before, after) == (
        FieldView(f"{PROPERTIES}.Memory", "changed", "1GiB", "2GiB"),
        FieldView(f"{PROPERTIES}.Options.ex_password", "changed", secret=True),
        FieldView(f"{PROPERTIES}.New", "added", "", "[true]"),
        FieldView(f"{PROPERTIES}.Old", "removed", "1", ""),
        FieldView(INIT, "changed", secret=True),
    )
    shown = changes(before, after, hidden=True)
    assert shown[0] == f"{PROPERTIES}.Memory changed"
    assert [text for text in shown if "->" in text] == []


@pytest.mark.parametrize(("before", "after", "told"), [row[1:] for row in CHANGES], ids=[row[0] for row in CHANGES])
def test_what_changed_is_told_as_users_write_it(before: Spec, after: Spec, told: tuple[str, ...]) -> None:
    assert changes(to_json(before), to_json(after)) == told


def test_each_revision_says_who_when_why_and_what() -> None:
    async def body(desk: Desk) -> None:
        await desk.commands.apply([file(workload("web", 3, "web:1"))], Caller("ann", "first"))
        await desk.commands.apply([file(workload("web", 3, "web:2"))], Caller("bob", "the fix"))
        await desk.commands.scale(WEB, 5, Caller("cid", "the sale"))
        await desk.commands.retry(WEB, Caller("ann"))
        await desk.commands.delete(WEB, Caller("bob", "over"))
        await desk.commands.apply([file(workload("web", 1, "web:3"))], Caller("ann"))
        revisions = history_view(await desk.catalog.require(WEB), Record(WEB), str)
        assert [(r.generation, r.who, r.why, r.removed, r.changed) for r in revisions] == [
            (6, "ann", "", False, ()),
            (5, "bob", "over", True, ()),
            (4, "ann", "", False, ()),
            (3, "cid", "the sale", False, ("Count 3 -> 5",)),
            (2, "bob", "the fix", False, ("Image web:1 -> web:2",)),
            (1, "ann", "first", False, ()),
        ]
        told = [event.message for event in desk.event_log.since(0)]
        assert told[1:3] == ["generation 2 by bob: the fix", "generation 3 by cid: the sale"]
        assert (told[3], told[4]) == ("generation 4 by ann", "generation 5 by bob: over")

    at_a_desk(body)
