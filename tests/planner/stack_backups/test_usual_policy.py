"""The policies and schedules that a stack gets without a line, and the host folders that it must decide about."""

from dataclasses import replace

import pytest

from skep.controller.state.stack_workloads import workloads_of
from skep.model.backup_policy import Keep
from skep.model.restic.backup_sets import BackupSet, SetReason
from skep.model.restic.restic import Repository
from skep.model.spec import StackSpec
from skep.planner.stack_backups.usual_policy import Surroundings, on_new_swarm, waiting_volumes, with_usual_times
from skep.planner.volume_backups.host_folders import folder_faults
from skep.planner.volume_backups.members import members_of
from skep.planner.volume_backups.retention import covered_by
from skep.specs.canonical import from_json, to_json
from tests.specs.compose.reading import read

NOW_S = 1_800_000_000.0
DAY_S = 86_400.0
OFFSITE = Repository("offsite", "s3:https://s3.example.org/backups")
PROXY = "image: traefik:v3, ports: ['443:443']"


def stack(top: str = "", service: str = "image: app", volume: str = "{}", mount: str = "data:/data") -> StackSpec:
    text = f"x-skep: {{{top}}}\nservices: {{web: {{{service}, volumes: [{mount}]}}}}\nvolumes: {{data: {volume}}}"
    return StackSpec("shop", read(text, name="shop").contents)


def around(spec: StackSpec, *repositories: Repository) -> Surroundings:
    by_name = {repository.name: repository for repository in repositories}
    return Surroundings(by_name, [spec], workloads_of(spec, ""), addresses=["192.0.2.1"])


def completed(spec: StackSpec, *repositories: Repository) -> StackSpec:
    return on_new_swarm(spec, around(spec, *repositories), NOW_S)


def test_the_implied_policy_is_the_short_form_without_a_stop() -> None:
    spec = completed(stack(), OFFSITE)
    short = replace(stack("backup: offsite").contents.backup, while_="frozen", before_release="auto")
    assert spec.contents.backup == replace(short, implied=True, implied_since_s=NOW_S)
    assert from_json(to_json(spec)) == spec
    assert waiting_volumes(stack(), around(stack(), OFFSITE)) == ["shop_data"]
    assert waiting_volumes(spec, around(spec, OFFSITE)) == []


@pytest.mark.parametrize(
    ("spec", "repositories"),
    [
        (stack("backup: false"), [OFFSITE]),
        (stack(), []),
        (stack(), [OFFSITE, replace(OFFSITE, name="second")]),
        (stack(volume="{x-skep: {disposable: true}}"), [OFFSITE]),
        (stack(volume="{x-skep: {backup: offsite}}"), [OFFSITE]),
        (stack(volume="{name: skep-scratch-data}"), [OFFSITE]),
        (stack(mount="/srv/data:/data"), [OFFSITE]),
        (stack(service=PROXY), [OFFSITE]),
        (stack(), [Repository("local", "rest:http://shop_web:8080/", network="shop_default")]),
        (stack(), [Repository("local", "rest:http://shop_web:8080/", network="made-by-hand")]),
        (stack(), [Repository("local", "", network="shop_default")]),
        (stack(), [Repository("local", "/var/lib/docker/volumes/shop_data/_data")]),
        (stack(service="image: minio, ports: ['9000:9000']"), [Repository("local", "s3:http://192.0.2.1:9000/b")]),
        (stack(service="image: minio, x-skep: {domain: s3.example.org, port: 9000}"), [OFFSITE]),
    ],
)
def test_a_stack_gets_no_policy_and_is_no_problem(spec: StackSpec, repositories: list[Repository]) -> None:
    assert completed(spec, *repositories) == spec
    assert waiting_volumes(spec, around(spec, *repositories)) == []


@pytest.mark.parametrize("service", ["image: wiki, ports: ['443:443']", "image: app, ports: ['9000:9000']"])
def test_a_port_alone_makes_neither_a_proxy_nor_a_repository(service: str) -> None:
    assert completed(stack(service=service), Repository("other", "s3:http://192.0.2.9:9000/b")).contents.backup


def test_only_the_proxys_volume_stays_out_of_its_stack() -> None:
    services = f"{{proxy: {{{PROXY}, volumes: ['acme:/a']}}, db: {{image: db, volumes: ['data:/d']}}}}"
    spec = StackSpec("shop", read(f"services: {services}\nvolumes: {{acme: , data: }}", name="shop").contents)
    data = members_of("shop", completed(spec, OFFSITE).contents.backup, workloads_of(spec, ""), {})
    assert [member.volume for member in data.members] == ["shop_data"]


@pytest.mark.parametrize(
    ("keys", "schedule", "drill"),
    [
        ("", "47 3 * * *", "47 5 * * 0"),
        ("schedule: '@daily'", "@daily", "47 5 * * 0"),
        ("schedule: false", "", "47 5 * * 0"),
        ("drill: false", "47 3 * * *", ""),
    ],
)
def test_a_written_policy_gets_its_times_and_never_a_keep(keys: str, schedule: str, drill: str) -> None:
    policy = completed(stack(f"backup: {{to: offsite, {keys}}}"), OFFSITE).contents.backup
    assert (policy.schedule, policy.drill, policy.keep) == (schedule, drill, None)
    assert policy.has_implied_schedule == ("schedule" not in keys)


def test_the_schedule_of_a_volume_keeps_its_start() -> None:
    written = stack(volume="{x-skep: {backup: {to: offsite}}}")
    first = completed(written, OFFSITE)
    [policy] = first.contents.policies.values()
    assert (policy.schedule.partition(" ")[2], policy.keep, policy.implied_since_s) == ("3 * * *", None, NOW_S)
    assert waiting_volumes(written, around(written, OFFSITE)) == ["shop_data"]
    assert with_usual_times(written, around(written, OFFSITE), first.contents, NOW_S + DAY_S) == first


@pytest.mark.parametrize("reason", [SetReason.MANUAL, SetReason.SCHEDULE])
def test_an_implied_schedule_pushes_no_earlier_backup_out(reason: SetReason) -> None:
    nightly = [BackupSet(f"new{day}", "shop", NOW_S - day * DAY_S, reason=SetReason.SCHEDULE) for day in range(10)]
    earlier = [BackupSet(f"old{month}", "shop", NOW_S - month * 30 * DAY_S, reason=reason) for month in range(1, 5)]
    kept = {backup.id for backup in covered_by(Keep(daily=3), [*nightly, *earlier], NOW_S, NOW_S - 11 * DAY_S)}
    assert kept == {"new0", "new1", "new2", "old1", "old2", "old3"}


# --- Host folders


def refusals(wanted: StackSpec, *earlier: StackSpec) -> list[str]:
    running = [workload for spec in earlier for workload in workloads_of(spec, "")]
    return [str(fault) for fault in folder_faults(workloads_of(wanted, ""), running, has_paths=True)]


@pytest.mark.parametrize(
    "spec",
    [
        stack(mount="/srv/wiki:/pages"),
        stack(mount="/srv/wiki/:/pages/", service="image: app, x-skep: {unsaved: [/page, /srv/wiki]}"),
        stack("unsaved: ignore", mount="/srv/wiki:/pages"),
        stack(mount="data:/pages", volume="{driver_opts: {type: none, o: bind, device: /srv/wiki}}"),
    ],
)
def test_a_new_host_folder_is_refused_with_its_path(spec: StackSpec) -> None:
    [refusal] = refusals(spec)
    assert refusal.startswith("services.web.volumes: the stack's backups would lack the host folder /srv/wiki.")
    assert "`./wiki:/pages`" in refusal
    assert "`x-skep: {unsaved: [/pages]}`" in refusal
    assert refusals(spec, spec) == []
    assert refusals(spec, stack(mount="/srv/wiki:/pages:ro")) == [refusal]


@pytest.mark.parametrize(
    "spec",
    [
        stack(mount="/srv/example.org:/var/www/example.org"),
        stack(mount="/srv/wiki.js:/wiki/data"),
        stack(mount="/home/ann/.config:/root/.config"),
        stack(mount="data:/app.db", volume="{driver_opts: {type: none, o: bind, device: /srv/app.db}}"),
    ],
)
def test_a_dot_does_not_make_a_file(spec: StackSpec) -> None:
    assert refusals(spec)


@pytest.mark.parametrize(
    "mount",
    [
        "/srv/wiki:/pages:ro",
        "/var/run/docker.sock:/var/run/docker.sock",
        "/dev/dri:/dev/dri",
        "/srv/nginx.conf:/etc/nginx/nginx.conf",
        "/srv/Caddyfile:/etc/caddy/Caddyfile",
        "/srv/shop.env:/app/.env",
        "/srv/settings:/app/settings.json",
        "/etc/localtime:/etc/localtime",
        "/srv/cache:/listed",
        "/srv/cache:/listed/cache",
    ],
)
def test_other_paths_of_a_host_pass(mount: str) -> None:
    assert refusals(stack(mount=mount, service="image: app, x-skep: {unsaved: [/listed]}")) == []
