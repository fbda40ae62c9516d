"""Lines of what becomes of members, and their totals."""

from skep.cli.reports.changes import details, total


def _effect(effect: str, count: int, what: str = "machine", *members: str) -> dict[str, object]:
    disks = what == "machine" and effect in ("replace", "remove")
    return {"effect": effect, "what": what, "count": count, "disks": disks, "members": list(members)}


def _change(change: str, *effects: dict[str, object], changed: tuple[str, ...] = ()) -> dict[str, object]:
    return {"change": change, "changed": list(changed), "effects": list(effects)}


def test_each_effect_is_a_line_below_the_fields() -> None:
    one = _change(
        "configured",
        _effect("create", 1, "container"),
        _effect("replace", 3, "machine", "a", "b", "c"),
        _effect("remove", 1, "machine", "d"),
        _effect("keep", 1),
        _effect("move", 2, "container"),
        changed=("Count 3 -> 4",),
    )
    assert details(one) == [
        "  Count 3 -> 4",
        "  1 container to create",
        "  3 machines to replace, their disks will be deleted: a, b, c",
        "  1 machine to remove, its disk will be deleted: d",
        "  1 machine keeps running without a restart",
        "  2 containers to replace where the node no longer fits",
    ]


def test_at_most_ten_members_are_named() -> None:
    (line,) = details(_change("configured", _effect("replace", 11, "machine", *"abcdefghijk")))
    assert line.endswith(": a, b, c, d, e, f, g, h, i, j, …")


def test_totals_are_sums_without_what_runs_on() -> None:
    found = [
        _change("configured", _effect("replace", 2), _effect("keep", 1)),
        _change("configured", _effect("replace", 1), _effect("create", 1)),
        _change("unchanged", _effect("replace", 5)),
    ]
    assert total(found) == (
        "Total: 2 configured, 1 unchanged; 1 machine to create; 3 machines to replace, their disks will be deleted"
    )
