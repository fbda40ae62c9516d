"""The members of a stack's set, the faults of its policy, and its notes in a deploy's plan."""

from dataclasses import replace

import pytest

from skep.controller.state.stack_workloads import workloads_of
from skep.model.backup_policy import StackPolicy
from skep.model.spec import Mount, StackSpec, WorkloadSpec
from skep.model.volumes.volumes import Pin
from skep.planner.stack_backups.policy_checks import (
    PolicyEffects,
    changed_set_notes,
    leaving_notes,
    policy_effects,
    set_faults,
    set_notes,
)
from skep.planner.stacks.before_release import backup_scope
from skep.planner.stacks.delivery import held_back
from skep.planner.volume_backups.dependency_order import graph_of
from skep.planner.volume_backups.members import Exclusion, Member, members_of
from skep.planner.volume_backups.policy_checks import ClusterFacts
from tests.specs.compose.test_stack_backups import SHOP, shop

RUNNING = "{x-skep: {backup: {while: running}}}"
SPREAD = "replicas: 2, placement: {max_replicas_per_node: 1}"
UPLOADS = "[uploads:/uploads]"
CHECK = "healthcheck: {test: pg_isready -h 127.0.0.1}"


def outside(spec: StackSpec, *others: WorkloadSpec, **pins: Pin) -> list[tuple[str, Exclusion]]:
    data = members_of("st", spec.contents.backup, [*workloads_of(spec, ""), *others], pins)
    assert not {member.volume for member in data.members} & {outsider.source for outsider in data.outside}
    return [(outsider.source, outsider.reason) for outsider in data.outside]


def promise(spec: StackSpec) -> PolicyEffects:
    found = policy_effects("st", spec.contents, workloads_of(spec, ""), {})
    assert found
    return found


def faults(spec: StackSpec, engines: int = 0) -> list[str]:
    return [*map(str, set_faults("st", spec.contents, ClusterFacts(workloads_of(spec, ""), engines, {}), ["offsite"]))]


def test_a_member_has_its_dump_its_own_while_or_that_of_the_stack() -> None:
    plain = shop(RUNNING, "")
    running = replace(plain.contents, backup=replace(promise(plain).policy, while_="running"))
    assert promise(shop()).data.members == (Member("st_data", "running", "db"), Member("st_uploads", "running"))
    assert promise(plain).data.members[1] == Member("st_uploads", "stopped")
    assert promise(replace(plain, contents=running)).data == promise(shop()).data


@pytest.mark.parametrize(
    ("old", "new", "source", "reason"),
    [
        ("while: running", "to: other", "st_uploads", Exclusion.OWN_POLICY),
        (RUNNING, "{x-skep: {disposable: true}}", "st_uploads", Exclusion.DISPOSABLE),
        (RUNNING, "{driver_opts: {type: nfs}}", "st_uploads", Exclusion.DRIVER),
        (RUNNING, "{name: 'up{{.Task.Slot}}'}", "up{{.Task.Slot}}", Exclusion.TEMPLATE),
        (UPLOADS, "[/uploads]", "/uploads", Exclusion.ANONYMOUS),
        (UPLOADS, "[/srv:/uploads, /var/run/docker.sock:/docker.sock]", "/srv", Exclusion.BIND),
        (UPLOADS, f"{UPLOADS}, deploy: {{{SPREAD}}}", "st_uploads", Exclusion.SCATTERED),
        (UPLOADS, f"{UPLOADS}, deploy: {{mode: global}}", "st_uploads", Exclusion.SCATTERED),
    ],
)
def test_data_stays_outside_with_a_reason(old: str, new: str, source: str, reason: Exclusion) -> None:
    assert outside(shop(old, new)) == [(source, reason)]


def test_the_pin_decides_whether_a_volume_has_one_copy() -> None:
    pin, scaled = Pin("st_uploads", "id", "node"), shop(UPLOADS, f"{UPLOADS}, deploy: {{replicas: 2}}")
    assert outside(scaled) == outside(scaled, st_uploads=pin) == []
    assert outside(scaled, st_uploads=replace(pin, exempt="split")) == [("st_uploads", Exclusion.SCATTERED)]
    assert outside(shop(UPLOADS, f"{UPLOADS}, deploy: {{{SPREAD}}}"), st_uploads=replace(pin, labelled=True)) == []
    assert outside(shop(), st_uploads=replace(pin, exempt="remote")) == [("st_uploads", Exclusion.REMOTE)]


def test_a_volume_that_only_another_application_writes_stays_outside() -> None:
    other = WorkloadSpec("other", "other", 1, mounts=(Mount("volume", "/data", "st_uploads"),))
    assert outside(shop(), other) == []
    assert outside(shop(":/uploads", ":/uploads:ro"), other) == [("st_uploads", Exclusion.BORROWED)]


@pytest.mark.parametrize(
    ("old", "new", "fault"),
    [
        ("to: offsite", "to: ofsite", "x-skep.backup.to: the server's settings have no [repositories.ofsite]; did"),
        ("  data:\n", "  data: {x-skep: {backup: {to: offsite}}}\n", "db.x-skep.dump_of: volume st_data is outside"),
        ("  data:\n", "  data: {name: skep-scratch-1}\n", "x-skep.backup: rename volume skep-scratch-1"),
        (CHECK, "deploy: {replicas: 2}", "db.x-skep.dump_of: volume st_data is outside"),
        (CHECK, "deploy: {mode: replicated-job}", "db.x-skep.dump: needs a service that keeps running"),
        (CHECK, "network_mode: host", "db.x-skep.dump: reaches the service by its name"),
        ("postgresql/data", "postgresql/data:ro", "db.x-skep.dump_of: the service mounts volume st_data read-only"),
        (UPLOADS, "[data:/d], x-skep: {dump_of: data, dump: a, load: b}", "dump_of: service web dumps volume st_data"),
        (UPLOADS, "[], x-skep: {verify: a}", "web.x-skep.verify: has nothing to verify"),
        ("{backup: {while", "{disposable: true, backup: {while", "st_uploads.x-skep.backup: the volume is outside"),
    ],
)
def test_a_fault_has_its_path(old: str, new: str, fault: str) -> None:
    assert fault in faults(shop(old, new))[0]


def test_a_service_stops_for_the_volume_of_a_job_that_it_depends_on() -> None:
    job = "  build: {image: web, volumes: [uploads:/uploads], deploy: {mode: replicated-job}}\n"
    old = f"{UPLOADS}}}\nvolumes:\n  data:\n  uploads: {RUNNING}"
    spec = shop(old, f"[uploads:/uploads:ro], depends_on: [build]}}\n{job}volumes:\n  data:\n  uploads:")
    effects = promise(spec)
    before_release = [*backup_scope("st", effects.data.members, workloads_of(spec, ""), graph_of([spec]), ()).stops]
    assert (effects.stops, before_release) == (("st_web",), ["st_web"])


def test_a_recipe_announces_its_first_drills() -> None:
    def notes(spec: StackSpec) -> str:
        unscheduled = replace(spec.contents, backup=replace(promise(spec).policy, drill=""))
        return str([*map(str, set_notes("st", promise(replace(spec, contents=unscheduled)), {}, 0))])

    commands = SHOP[SHOP.index("      dump_of") : SHOP.index("      verify")]
    with_recipe = notes(shop(commands, "      database: postgres\n"))
    assert "a drill tests the restore after the first backup of each image of st_db" in with_recipe
    assert "memory for a second st_db" in with_recipe
    assert "second" not in notes(shop())


def test_only_a_swarm_has_sets() -> None:
    assert faults(shop()) == []
    assert "that needs a Swarm" in faults(shop(), engines=1)[0]


def test_a_health_check_may_come_from_the_image() -> None:
    spec = shop(CHECK, "")
    assert faults(spec) == []
    assert "st_db a `healthcheck`, unless its image" in [*map(str, set_notes("st", promise(spec), {}, 0))][-1]


def test_the_plan_names_the_set_the_dump_and_the_data_outside() -> None:
    assert [*map(str, set_notes("st", promise(shop(UPLOADS, "[uploads:/uploads, /srv:/srv]")), {}, 0))] == [
        "stack st is backed up to offsite every day at 03:00 UTC, and before each new image. No service stops for it",
        "each backup holds the dump of db (no other files of st_data, such as settings), st_uploads. From the next "
        "backup on, only these are kept: daily 7",
        "a drill tests the restore every Sunday at 05:00 UTC. It downloads the backup, and needs disk space for a "
        "second copy of the data, and memory for a second st_db",
        "volume st_uploads is read while in use, so a file that changes may be saved half-written. If it holds a "
        "database such as SQLite, its backup may be corrupt although a drill passes: remove `while: running` then",
        "bind mount /srv is not in the stack's backup: it is a path on the node",
    ]


def test_the_plan_names_and_estimates_the_stop() -> None:
    worker = "  worker: {image: web, depends_on: [web]}\n"
    stopping = promise(shop(f"volumes:\n  data:\n  uploads: {RUNNING}", f"{worker}volumes: {{data: , uploads: }}"))
    unknown, small, large = (
        "\n".join(map(str, set_notes("st", stopping, {"st_uploads": n}, 0))) for n in (None, 1, 2**40)
    )
    assert "each backup stops st_web, st_worker, for at most 10m" in unknown
    assert ("takes about" in unknown, "takes about" in small) == (False, True)
    assert ("pass its deadline" in small, "pass its deadline" in large) == (False, True)


def test_the_plan_names_what_is_no_longer_covered() -> None:
    def notes(new: PolicyEffects | None) -> str:
        return "".join(map(str, leaving_notes("st", promise(shop()), new, [])))

    assert notes(promise(shop())) == ""
    assert "stack st is no longer backed up" in notes(None)
    assert "st_uploads is no longer backed up" in notes(promise(shop(UPLOADS, "[]")))
    assert "cannot be restored without `load`" in notes(promise(shop("    x-skep", "    x-other")))


def test_an_install_holds_the_stack_until_its_repository_opens() -> None:
    assert (held_back([shop()], {"offsite": ""}), held_back([shop()], {"other": ""})) == ({"st"}, set())


@pytest.mark.parametrize(
    ("can_freeze", "told", "stops"),
    [
        (True, "(only its dumps, if the files take over a minute). It may freeze st_web for a moment", ()),
        (False, "(only its dumps). It needs a stop, because skep can freeze services only on hosts", ("st_web",)),
    ],
)
def test_one_note_covers_freezes_and_releases(can_freeze: bool, told: str, stops: tuple[str, ...]) -> None:
    spec = shop(RUNNING, "")
    contents = replace(spec.contents, backup=replace(promise(spec).policy, while_="frozen", before_release="auto"))
    effects = policy_effects("st", contents, workloads_of(spec, ""), {}, can_freeze=can_freeze)
    assert effects
    first, *others = map(str, set_notes("st", effects, {}, 0))
    assert told in first
    assert "new image" not in str(others)
    assert effects.stops == stops


def test_a_changed_policy_repeats_no_description_that_stays() -> None:
    old = promise(shop())

    def notes(policy: StackPolicy) -> str:
        return str(changed_set_notes("st", old, replace(old, policy=policy), {}, 0.0))

    frequent = notes(replace(old.policy, every_s=300.0))
    assert "every 5m" in frequent
    assert "each backup holds" not in frequent
    assert "a drill tests" not in frequent
    assert "remove `while: running`" in frequent
    assert "each backup holds" in notes(replace(old.policy, to="other"))
    assert "last 97" in notes(replace(old.policy, keep=replace(old.policy.keep, last=97)))
