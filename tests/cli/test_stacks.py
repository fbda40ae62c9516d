"""The stack commands, and stack files in apply, plan, delete and wait."""

import base64
import json
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from skep.cli.commands.stack_deploy import render
from skep.cli.connection import polling
from skep.cli.grammar import parser
from skep.cli.views import stack_tables
from skep.cli.waits import wait
from skep.controller.kinds.stack import STACK_REMOVED
from skep.model.errors import Fault, InvalidError
from skep.model.remarks import Remark
from skep.model.spec import Key, StackSpec
from skep.model.state import Condition, ConditionType, Event
from skep.model.views.views import (
    ApplyOptions,
    Caller,
    ChangeView,
    DryRun,
    FieldView,
    KeyView,
    MemberView,
    ObjectPlanView,
    PlanView,
    ServicePlanView,
    StackPlanView,
    StackTotalsView,
    UnmanagedStackView,
)
from skep.specs.parse import SourceFile, parse
from tests.api.front_double import STACK, WORKLOAD, FrontDouble
from tests.cli.problems import report_problems
from tests.cli.shell import Shell, check_golden

EXAMPLES = Path(__file__).parents[2] / "examples"
FILES = {
    "stack.yml": 'services:\n  web: {image: "web:${TAG:-1}"}\n  debug: {image: web, profiles: [debug]}',
    "more.yml": "services:\n  db: {image: registry.example/db}",
    "networks.yml": "networks:\n  default: {attachable: true}",
    "production.env": "TAG=2",
    "job.yml": "Name: job\nImage: web:1\nCount: 1  # calls these services: none",
    "named/a.yml": "name: blog\nservices:\n  web: {image: web}",
    "named/b.yml": "name: wiki\nservices:\n  app: {image: web}",
    "named/prometheus.yml": "scrape_configs: []",
    "quoted.txt": "'services' :\n  web: {image: web}\nname: quoted",
    "project/compose.yaml": "name: site\nservices:\n  web: {image: web}",
    "project/compose.override.yaml": "services:\n  db: {image: web}",
    "unnamed/a.yml": "services:\n  web: {image: web}",
    "unnamed/b.yml": "services:\n  app: {image: web}",
}
DEPLOY = ("stack", "deploy", "-c", "stack.yml", "shop")


class StackFront(FrontDouble):
    """Parses the files that it receives, and answers with `effects`."""

    def __init__(self) -> None:
        replica = MemberView("t1", "shop_web.1", "running", "healthy", node="worker-1", image="web:1@sha256:ab")
        web = replace(WORKLOAD, key="workload/shop_web", name="shop_web", stack="shop", members=(replica,))
        super().__init__([STACK, web])
        self.containers.workloads = {"shop_web", "shop_db"}
        self.received: dict[str, Any] = {}
        self.effects = StackPlanView()

    async def apply(self, files: Sequence[SourceFile], by: Caller, options: ApplyOptions) -> tuple[ChangeView, ...]:
        self.logins.update(options.logins)
        self.adopted, self.received = options.adopt, {str(one.spec.key): one.spec for one in parse(files)}
        return tuple(ChangeView(key, "created", 1, stack=self.effects) for key in self.received)

    async def plan(self, files: Sequence[SourceFile], options: ApplyOptions) -> tuple[PlanView, ...]:
        return tuple(PlanView(str(one.spec.key), "configured", stack=self.effects) for one in parse(files))

    async def of_command(self, key: Key, request: DryRun) -> tuple[PlanView, ...]:
        if request.command != "delete":
            return await super().of_command(key, request)
        services = tuple(ServicePlanView(one.id, "removed") for one in (await self.view(key)).members)
        return (PlanView(str(key), "removed", stack=StackPlanView(services, remarks=(Remark(STACK_REMOVED),))),)

    async def unmanaged(self) -> tuple[UnmanagedStackView, ...]:
        return (UnmanagedStackView("blog\x1b", "eu", 2, "eu/blog\x1b", "skep stack deploy -c FILE 'blog\x1b' --adopt"),)


@pytest.fixture
def front(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> StackFront:
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("TAG", raising=False)
    for module in (polling, wait):
        monkeypatch.setattr(module, "POLL_S", 0.0)
    return StackFront()


def _services(spec: object) -> str:
    return " ".join(one.name for one in spec.contents.services) if isinstance(spec, StackSpec) else ""


# --- Flags and files


@pytest.mark.parametrize(
    ("docker", "plain"),
    [
        ("up -c=a.yml shop --detach=false", "deploy -c a.yml shop --wait"),
        ("deploy --compose-file=a -d=False --prune=0 shop", "deploy -c a shop --wait"),
        ("deploy -qdc a --with-registry-auth=true shop", "deploy -q -d -c a --with-registry-auth shop"),
        ("list", "ls"),
        ("down a b --detach=false", "rm a b --wait"),
        ("remove a", "rm a"),
    ],
)
def test_dockers_spellings_work(docker: str, plain: str) -> None:
    assert parser.read(["stack", *docker.split()]) == parser.read(["stack", *plain.split()])


@pytest.mark.parametrize("command", ["stack deploy -c stack.yml shop", "apply -f stack.yml --stack shop"])
def test_all_flags_reach_the_server(shell: Shell, front: StackFront, command: str) -> None:
    flags = "--prune --adopt --resolve-image never --rollback-on-failure --cluster eu --profile debug"
    assert shell.skep(*command.split(), *flags.split(), "--env-file", "production.env").code == 0
    spec = front.received["stack/shop"]
    assert spec == StackSpec("shop", spec.contents, "eu", True, True, "never")
    assert (_services(spec), front.adopted) == ("debug web", True)
    assert spec.contents.services[1].body["TaskTemplate"]["ContainerSpec"]["Image"] == "web:2"


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("stack deploy -c stack.yml,more.yml shop", {"stack/shop": "db web"}),
        ("stack deploy -c named/a.yml", {"stack/blog": "web"}),
        ("apply -f quoted.txt", {"stack/quoted": "web"}),
        ("stack deploy -c project --compose", {"stack/site": "db web"}),
        ("apply -f project --compose", {"stack/site": "db web"}),
        ("apply -f job.yml", {"workload/job": ""}),
        ("apply -f stack.yml -f job.yml -f networks.yml --stack shop", {"stack/shop": "web", "workload/job": ""}),
        ("apply -f named/a.yml -f more.yml -f named/b.yml", {"stack/blog": "db web", "stack/wiki": "app"}),
        ("apply -f named/a.yml -f named/b.yml --stack shop", {"stack/shop": "app web"}),
        ("apply -f named", {"stack/blog": "web", "stack/wiki": "app"}),
        ("apply -f . --stack shop", {"stack/shop": "web", "workload/job": ""}),
    ],
)
def test_files_are_sorted_into_objects(shell: Shell, front: StackFront, line: str, expected: dict[str, str]) -> None:
    assert shell.skep(*line.split()).code == 0
    assert {key: _services(spec) for key, spec in front.received.items()} == expected


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("apply -f stack.yml", "the stack in stack.yml has no name: add --stack NAME"),
        ("apply -f unnamed --stack shop", "unnamed contains several stack files"),
        ("apply -f job.yml --prune", "--prune requires a stack file"),
        ("apply -f job.yml --env-file x", "--env-file requires a stack file"),
        ("stack deploy -c stack.yml shop -d --wait", "--detach cannot be combined with --wait"),
        ("stack rm shop blog --if-generation 1", "requires exactly one stack"),
        ("stack logs shop wbe", "stack/shop has no service wbe; did you mean web?"),
    ],
)
def test_mistakes_are_explained(shell: Shell, front: StackFront, line: str, error: str) -> None:
    result = shell.skep(*line.split())
    assert (result.code, front.received) == (1, {})
    assert error in result.err


@pytest.mark.parametrize(
    ("line", "hint"), [("ls --format json", "-o json"), ("ps a -f name=b", "NAME SERVICE"), ("up -f a", "with -c")]
)
def test_unsupported_docker_options_get_a_hint(shell: Shell, line: str, hint: str) -> None:
    result = shell.skep("stack", *line.split())
    assert result.code == 2
    assert hint in result.err


def test_the_example_applies_beside_the_quickstart(shell: Shell, front: StackFront) -> None:
    result = shell.skep("apply", "-f", str(EXAMPLES / "quickstart.yaml"), "-f", str(EXAMPLES / "shop"))
    assert (result.err, [*front.received]) == ("", ["group/managers", "group/workers", "workload/web", "stack/shop"])


def test_large_configs_of_a_stack_on_stdin_arrive_whole(shell: Shell, front: StackFront) -> None:
    content = bytes(range(256)) * 3999
    Path("data").write_bytes(content)
    stack = {"services": {"web": {"image": "web"}}, "configs": {name: {"file": "data"} for name in "abcd"}}
    assert shell.process("apply", "-f", "-", "--stack", "shop", given=json.dumps(stack).encode()).code == 0
    assert [one.content == content for one in front.received["stack/shop"].contents.configs] == [True] * 4


def test_logins_are_sent_only_on_request(shell: Shell, front: StackFront, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DOCKER_CONFIG", ".")
    login = {"auth": base64.b64encode(b"ann:hunter2").decode()}
    Path("config.json").write_text(json.dumps({"auths": {"registry.example": login, "other.example": login}}))
    assert (shell.skep(*DEPLOY, "-c", "more.yml").code, front.logins) == (0, {})
    shell.skep(*DEPLOY, "-c", "more.yml", "--with-registry-auth")
    ((image, header),) = front.logins["shop"].items()
    assert (image, json.loads(base64.urlsafe_b64decode(header))["username"]) == ("registry.example/db:latest", "ann")


def test_wait_and_delete_need_no_variables(shell: Shell, front: StackFront) -> None:
    Path("stack.yml").write_text('name: shop\nservices:\n  web: {image: "web:${TAG?}"}')
    assert "stack/shop 2/2 Ready" in shell.skep("wait", "-f", "stack.yml").err
    assert shell.skep("delete", "-f", "stack.yml", "--orphan").code == 0
    assert Key.parse(STACK.key) not in front.shown


# --- Output


def test_a_plan_shows_fields_restarts_and_totals(shell: Shell, front: StackFront) -> None:
    fields = (
        FieldView("Image", "changed", "web:1\x1b", "web:2", file_key="image"),
        FieldView("Env.TOKEN", "added", secret=True, file_key="environment.TOKEN"),
    )
    front.effects = StackPlanView(
        (
            ServicePlanView("shop_db", "unchanged", replicas=1),
            ServicePlanView("shop_old", "removed", replicas=1),
            ServicePlanView("shop_web", "configured", fields, 3, 3),
        ),
        (
            ObjectPlanView("config", "shop_page", "rotated", "shop_page-1a2b"),
            ObjectPlanView("network", "n", "unchanged"),
        ),
        StackTotalsView(configured=1, unchanged=1, removed=1, restarted=1, restarts=3),
    )
    dry_run, plan = shell.skep(*DEPLOY, "--dry-run"), shell.skep("plan", "-f", "stack.yml", "--stack", "shop")
    assert (dry_run.code, plan.code, dry_run.out, front.received) == (0, 1, plan.out, {})
    check_golden("stack-plan", plan.out)


@pytest.mark.parametrize(
    ("name", "old", "new", "expected"),
    [
        ("Healthcheck.Interval", "1500000000", "120000000000", ": 1500ms -> 2m"),
        ("Resources.Limits.MemoryBytes", "536870912", "1073741824", ": 512MiB -> 1GiB"),
        ("Resources.Limits.NanoCPUs", "500000000", "2000000000", ": 0.5 CPU -> 2 CPU"),
        ("Labels.Delay", "1000000000", "[{", ": 1000000000 -> [{"),
        (
            "Mounts",
            '[{"Target":"/a"}]',
            '[{"Target":"/a"},{"ReadOnly":true,"Target":"/b"}]',
            " added: ReadOnly Target=/b",
        ),
        ("Configs", '[{"ConfigName":"a","File":{"Mode":256,"UID":"0"}}]', "", " removed: ConfigName=a Mode=0400"),
        ("Secrets", '[{"File":{"Name":"k"},"SecretName":"a"}]', '[{"File":{"Name":"k"},"SecretName":"b"}]', ": a -> b"),
        ("Args", '["-a","--mail=a","-z"]', '["-a","--mail=b","-z"]', ': "--mail=a" -> "--mail=b"'),
        ("Args", '["-v"]', '["-v","-v"]', ' added: "-v"'),
    ],
)
def test_fields_are_shown_in_the_units_of_stack_files(name: str, old: str, new: str, expected: str) -> None:
    field = {"field": name, "change": "changed", "old": old, "new": new, "secret": False}
    assert stack_tables.field_lines(field) == [name + expected]


def test_an_adoption_ends_with_its_totals(shell: Shell, front: StackFront) -> None:
    front.effects = StackPlanView(totals=StackTotalsView(adopted=14))
    assert shell.skep(*DEPLOY, "--adopt").out.endswith("14 services adopted, 0 restart\n")


def test_an_adopted_stack_is_not_shown_as_created(shell: Shell, front: StackFront) -> None:
    assert "stack/shop  created" in shell.skep(*DEPLOY).out
    front.effects = StackPlanView(totals=StackTotalsView(adopted=1))
    assert "stack/shop  adopted" in shell.skep(*DEPLOY, "--adopt").out


def test_the_servers_errors_get_a_file_and_line(
    shell: Shell, front: StackFront, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def refuse(files: Sequence[SourceFile], options: ApplyOptions) -> None:
        paths = ("services.web.image", "services.web.ports", "services.web.eu.ports", "")
        raise InvalidError([Fault("wrong", path, files[0].name) for path in paths])

    monkeypatch.setattr(front, "plan", refuse)
    Path("more.yml").write_text("services:\n  web:\n    ports: ['80:80']\n  web.eu: {image: web}")
    assert [line.strip() for line in shell.skep(*DEPLOY, "-c", "more.yml", "--dry-run").err.splitlines()[-4:]] == [
        "stack.yml:2: services.web.image: wrong",
        "more.yml:3: services.web.ports: wrong",
        "more.yml:4: services.web.eu.ports: wrong",
        "stack.yml, more.yml: wrong",
    ]


@pytest.mark.parametrize("plain_engine", [False, True])
def test_only_a_swarm_gets_the_warnings_about_swarms(shell: Shell, front: StackFront, plain_engine: bool) -> None:
    Path("stack.yml").write_text("services:\n  web: {image: web, privileged: true, build: .}")
    front.effects = StackPlanView(plain_engine=plain_engine)
    for result in (shell.skep(*DEPLOY), shell.skep(*DEPLOY, "--dry-run")):
        assert (result.err.count("web.build"), result.err.count("on a Swarm")) == (1, 0 if plain_engine else 1)


def test_an_empty_secret_is_reported_once(shell: Shell, front: StackFront, monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(files: Sequence[SourceFile], options: ApplyOptions) -> None:
        raise InvalidError([Fault("must have at least 1 byte", "secrets.key", files[0].name)])

    monkeypatch.setattr(front, "plan", refuse)
    Path("key").touch()
    Path("stack.yml").write_text("services: {web: {image: web, secrets: [key]}}\nsecrets: {key: {file: key}}")
    assert shell.skep(*DEPLOY, "--dry-run").err.count("secrets.key") == 1


@pytest.mark.parametrize(("change", "is_warned"), [("adopted", True), ("configured", False)])
def test_dotenv_is_mentioned_at_adoption_only(shell: Shell, front: StackFront, change: str, is_warned: bool) -> None:
    Path(".env").write_text("TAG=2")
    front.effects = StackPlanView((ServicePlanView("shop_web", change),))
    assert (".env sets TAG" in shell.skep(*DEPLOY).err) == is_warned


def test_render_prints_the_warnings_about_swarms(front: StackFront, capsys: pytest.CaptureFixture[str]) -> None:
    Path("stack.yml").write_text("services: {web: {image: web, privileged: true}}")
    render(("stack.yml",), "shop", (), (), False, "json")
    assert capsys.readouterr().err.count("ignored on a Swarm") == 1


def test_the_status_ends_with_the_commands_that_adopt_unmanaged_stacks(shell: Shell) -> None:
    header, row = shell.skep("status").out.splitlines()[-2:]
    assert header.split() == ["STACK", "CLUSTER", "SERVICES", "COMMAND"]
    assert (row.split()[:6], row.isprintable()) == (["blog", "eu", "2", "skep", "stack", "deploy"], True)


def test_the_list_suggests_adopting_unmanaged_stacks(shell: Shell) -> None:
    result = shell.skep("stack", "ls")
    assert result.err.startswith("Not managed by skep: blog (cluster eu). ")
    assert ("blog" in result.out, shell.skep("stack", "ls", "-o", "json").err) == (False, "")


def test_the_list_names_orphaned_services(shell: Shell, front: StackFront) -> None:
    (front.shown[Key.parse(STACK.key)],) = _stack("orphaned")
    assert "orphaned: web (deploy with --prune to remove)" in shell.skep("stack", "ls").out


def test_rm_lists_the_services_and_keeps_volumes(shell: Shell) -> None:
    *_, service, others = shell.skep("stack", "rm", "shop").out.splitlines()
    assert service == "  removes service shop_web"
    assert others.endswith("keeps its volumes")


def test_lists_and_descriptions(shell: Shell) -> None:
    lines = ("ls", "services shop", "services shop web -q", "ps shop", "ps shop -q", "ps shop db", "describe shop")
    check_golden("stack-lists", "".join(f"$ {line}\n{shell.skep('stack', *line.split()).out}" for line in lines))
    assert json.loads(shell.skep("stack", "ps", "stack/shop", "-o", "json").out)[0]["service"] == "shop_web"
    assert shell.skep("status").out.splitlines()[3].split()[:2] == ["shop", "stack"]


def test_replicas_that_skep_cannot_list_are_not_called_none(shell: Shell) -> None:
    done = shell.skep("stack", "ps", "shop", "db")
    assert "no replica of shop_db is known: " in done.err
    assert done.out.startswith("No replicas are known.")


def test_logs_of_services_are_merged_by_time(shell: Shell, front: StackFront) -> None:
    web, db = front.containers.add("shop_web.1"), front.containers.add("shop_db.1")
    for at_s, container in enumerate((web, db, web)):
        container.write(str(at_s), at_s)
    assert shell.skep("stack", "logs", "shop", "--no-prefix").out == "0\n1\n2\n"
    assert shell.skep("stack", "logs", "shop", "web", "-n", "1").out == "shop_web.1@node-a | 2\n"
    front.containers.workloads.remove("shop_web")
    assert shell.skep("stack", "logs", "shop", "--no-prefix").out == "1\n"


def test_a_stacks_events_include_only_its_own_services(shell: Shell, front: StackFront) -> None:
    own = ["stack/shop", "workload/shop_web", "workload/shop_pruned"]
    other = replace(WORKLOAD, key="workload/shop_eu_web", stack="shop_eu")
    front.shown[Key.parse(other.key)] = other
    front.log = [Event(n, 1.0, key, "Applied", "") for n, key in enumerate([*own, other.key, "workload/web"], 1)]
    assert [one["key"] for one in json.loads(shell.skep("logs", "shop", "-o", "json").out)] == own


def test_rm_continues_after_an_unknown_stack(shell: Shell, front: StackFront) -> None:
    result = shell.skep("stack", "rm", "blog", "shop")
    assert (result.code, result.err) == (1, "skep: there is no stack/blog\n")
    assert Key.parse(STACK.key) not in front.shown


# --- Waiting

REASON = "service web: exited with code 3"
FAILED = Condition(ConditionType.PROGRESSING, False, "DeployFailed", REASON)
ROLLED_BACK = Condition(ConditionType.ROLLED_BACK, True, "RollFailed", f"generation 1 failed: {REASON}")


def _stack(life: str, *conditions: Condition, generation: int = 1, detail: str = "") -> tuple[KeyView]:
    """The stack with its service `web` in this state."""
    members = (STACK.members[0], MemberView("shop_web", "web", life, detail=detail))
    view = replace(STACK, generation=generation, observed_generation=generation)
    return (replace(view, converged=life == "ready", members=members, conditions=conditions),)


@pytest.mark.parametrize("quiet", [False, True])
def test_a_wait_shows_each_service_unless_quiet(shell: Shell, front: StackFront, quiet: bool) -> None:
    front.script.extend([_stack("waiting", detail="waits for db"), _stack("ready")])
    result = shell.skep(*DEPLOY, "--profile=debug", "--detach=false", f"--quiet={quiet}")
    assert (result.code, front.polls) == (0, 2)
    assert result.err == "" if quiet else "shop_web 0/1 Waiting: waits for db" in result.err


def test_a_wait_does_not_show_unchanged_services_as_deploying(shell: Shell, front: StackFront) -> None:
    members = (
        replace(STACK.members[0], life="deploying"),
        MemberView("shop_old", "old", "removing", running=3, wanted=0),
    )
    front.script.extend(
        [(replace(STACK, observed_generation=0),), (replace(STACK, converged=False, members=members),), (STACK,)]
    )
    progress = shell.skep(*DEPLOY, "--wait").err
    for line in ("stack/shop - Pending\n", "shop_db 1/1 Checking\n", "shop_old 3 left Removing\n"):
        assert line in progress


@pytest.mark.parametrize("options", [(), ("--quiet",)])
def test_a_wait_warns_of_a_service_without_its_data(shell: Shell, front: StackFront, options: tuple[str, ...]) -> None:
    db = replace(STACK.members[0], life="degraded", detail="started without its data")
    front.script.append((replace(STACK, members=(db,)),))
    result = shell.skep(*DEPLOY, "--wait", *options)
    assert result.code == 0
    assert result.err.endswith("skep: warning: stack/shop is Degraded: db: started without its data\n")


@pytest.mark.parametrize(
    ("life", "generation", "goes_back"), [("deploying", 2, True), ("deploying", 1, False), ("degraded", 2, False)]
)
def test_a_timeout_suggests_a_rollback_only_during_a_later_deploy(
    shell: Shell, front: StackFront, life: str, generation: int, goes_back: bool
) -> None:
    front.script.append(_stack(life, generation=generation))
    result = shell.skep("wait", "stack/shop", "--timeout", "0")
    assert ("skep keeps trying" in result.err, "skep rollback shop" in result.err) == (True, goes_back)


def test_a_timeout_says_how_to_continue(shell: Shell, front: StackFront) -> None:
    front.script.append(_stack("deploying"))
    assert "skep keeps trying. Run `skep wait stack/shop`" in shell.skep(*DEPLOY, "--wait", "--timeout", "0").err


@pytest.mark.parametrize(
    ("states", "error"),
    [
        ([_stack("failed", FAILED)], REASON),
        (
            [_stack(life, ROLLED_BACK, generation=2) for life in ("deploying", "ready")],
            f"was rolled back, because {ROLLED_BACK.message}",
        ),
        ([_stack("failed", ROLLED_BACK, FAILED, generation=2)], "The rollback did not complete"),
    ],
)
def test_a_failed_deploy_shows_the_reason_and_last_output(
    shell: Shell, front: StackFront, states: list[tuple[KeyView]], error: str
) -> None:
    container = front.containers.add("shop_web.1")
    container.write("no such table")
    container.exit(failed=True)
    front.script.extend(states)
    result = shell.skep(*DEPLOY, "--wait", "-q")
    assert (result.code, front.polls) == (1, len(states))
    assert error in result.err
    assert "\n  no such table\nTo see all of it, run `skep logs shop web`." in result.err


def test_a_release_that_fails_while_it_runs_shows_its_own_output(shell: Shell, front: StackFront, monkeypatch) -> None:
    monkeypatch.setattr("skep.cli.waits.wait.released_s", lambda *_: 2.0)
    for text in ("the old version", "no such table", "the restored version"):
        front.containers.add("shop_web.1").write(text)
    front.script.append(_stack("failed", FAILED))
    error = shell.skep(*DEPLOY, "--wait", "-q").err
    assert re.search(r"Last output of shop_web.1 on node-a .*:\n  no such table\nTo see all of it", error)


def test_a_wait_that_starts_during_or_after_a_rollback_fails(shell: Shell, front: StackFront) -> None:
    rolling_back = Condition(ConditionType.PROGRESSING, True, "RollingBack")
    front.script.append(_stack("deploying", ROLLED_BACK, rolling_back, generation=2))
    front.script.append(_stack("ready", ROLLED_BACK, generation=2))
    assert [shell.skep("wait", "shop").code for _ in range(2)] == [1, 1]


@pytest.mark.parametrize(("reason", "given_up"), [("Paused", True), ("RevisionFailed", False)])
def test_the_advice_for_a_service_names_its_stack(shell: Shell, front: StackFront, reason: str, given_up: bool) -> None:
    key, failed = Key.parse("workload/shop_web"), Condition(ConditionType.PROGRESSING, False, reason)
    front.shown[key] = replace(front.shown[key], given_up=given_up, conditions=(failed,))
    report_problems(front, front.shown[key])
    assert "Command: `skep stack retry shop`\n" in shell.skep("workload", "describe", "shop_web").out


def test_a_stack_that_was_removed_with_docker_gets_its_own_advice(shell: Shell, front: StackFront) -> None:
    removed = Condition(ConditionType.PROGRESSING, False, "StackRemoved")
    front.shown[Key.parse(STACK.key)] = view = replace(STACK, converged=False, conditions=(removed,))
    report_problems(front, view)
    advice = "To do:      Remove the stack, or deploy it again. Command: `skep stack rm shop`"
    assert advice in shell.skep("stack", "describe", "shop").out.splitlines()
