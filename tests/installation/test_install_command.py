"""The parts of `skep install` on this computer: its input, its question, and its requests for the groups."""

import itertools
import json
import os
import sys
from collections.abc import Mapping
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from skep.cli.connection.client import Client
from skep.cli.install.leader import ApiLeader
from skep.cli.install.machines import Machines
from skep.cli.install.rebuild import Rebuilder
from skep.cli.install.stacks.options import NO_OPTIONS, StackOptions
from skep.cli.install.terminal import Terminal
from skep.cli.terminal.errors import CommandError, ServerRefusalError
from skep.installation.folder import Folder
from skep.installation.secrets import Secrets
from skep.installation.server_settings import FolderSettings
from skep.installation.stack_files import read_stacks
from skep.model.errors import RefusedError
from skep.model.restic.restic import Repository
from skep.specs.endpoints import SshTarget
from tests.cli.shell import run_skep
from tests.fakes.logins import LoginsTo
from tests.installation.folders import contents, make_folder, use_home
from tests.sim.installation.site import MANAGER, WORKER, A, B, C, machines_file
from tests.specs.compose.reading import web


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Folder:
    """No ssh can be found."""
    use_home(tmp_path, monkeypatch)
    monkeypatch.setenv("PATH", str(tmp_path))
    return make_folder(tmp_path).folder


def refusal(folder: Folder, out: str = "") -> str:
    before, result = contents(folder.path), run_skep("install", "prod", "--yes")
    assert result.code == 1
    assert result.out == out
    assert contents(folder.path) == before
    return result.err


def test_the_faults_of_all_files_come_at_once(folder: Folder) -> None:
    (folder.stacks_path / "shop").mkdir(parents=True)
    files = ["machines.yaml", "skep.toml", "stacks/shop/compose.yaml"]
    for name in files:
        (folder.path / name).write_text("[")
    text = refusal(folder)
    assert [name for name in files if name in text] == files


@pytest.mark.parametrize("hosts", [None, [A], {A: 7}, {A: "ssh://"}, {A: "ssh://-oX"}, {"web": f"ssh://{A}"}])
def test_damaged_hosts_in_the_marker_are_named(folder: Folder, hosts: object) -> None:
    folder.save_marker(replace(folder.marker, hosts=hosts))
    assert "installation.json: hosts: missing or invalid" in refusal(folder)


def test_a_computer_without_ssh_is_told_so(folder: Folder) -> None:
    assert "install the OpenSSH client" in refusal(folder, "Site: prod\n")


def test_only_a_yes_on_a_terminal_confirms(monkeypatch: pytest.MonkeyPatch) -> None:
    keyboard, terminal = os.openpty()
    with os.fdopen(keyboard, "wb", 0) as keys, os.fdopen(terminal) as stdin:
        monkeypatch.setattr(sys, "stdin", stdin)
        for answer in (b"\n", b"no\n", b"\xff\n", b"\x04"):
            keys.write(answer)
            with pytest.raises(CommandError, match="nothing was changed"):
                Terminal(is_confirmed=False).confirm()
        keys.write(b" Yes\n")
        Terminal(is_confirmed=False).confirm()


# --- The groups


def group(name: str, healths: Mapping[str, str], **fields: object) -> dict[str, Any]:
    usual = {"current": True, "doing": "", "lastError": "", "life": "running"}
    ready = [*healths.values()].count("healthy")
    return {
        "key": f"group/{name}",
        "kind": "group",
        "name": name,
        "cluster": "prod",
        "role": "",
        "removed": False,
        "generation": 1,
        "observedGeneration": 1,
        "observedAgeSeconds": 0,
        "unprovenSeconds": 0,
        "stopped": "",
        "conditions": [],
        "doing": [],
        "waiting": ["a host is down"],
        "desired": len(healths),
        "ready": ready,
        "converged": ready == len(healths),
        "members": [{"slot": address, "health": health, **usual} for address, health in healths.items()],
        **fields,
    }


class Server(Client):
    """Responds with fixed groups, whose list shows no members, as on a new leader. Keeps the applied specs."""

    def __init__(self, *groups: Mapping[str, Any], node: tuple[str, str] = ("prod", "prod")) -> None:
        super().__init__("")
        self.sent: list[dict[str, Any]] = []
        self.responses = {
            "/v1/groups": [{**view, "members": []} for view in groups],
            "/v1/groups?fresh=true": [{**view, "members": []} for view in groups],
            "/v1/status": {"groups": groups, "stacks": [], "workloads": []},
            "/v1/nodes": {"nodes": [{"address": A, "cluster": node[0], "group": node[1]}]},
            "/v1/apply": [{**view, "change": "unchanged"} for view in groups],
        }
        for view in groups:
            path, listed = f"/v1/groups/{view['name']}", [member["slot"] for member in view["members"]]
            self.responses |= {path: view, f"{path}/spec": {"Properties": {"Allocation": {"LogicalIDs": listed}}}}

    def _call(self, method: str, path: str, body: Any, timeout_s: float) -> Any:
        if path == "/v1/source":
            raise ServerRefusalError(404, {})
        if path == "/v1/apply":
            self.sent = [json.loads(file["text"]) for file in body["files"]]
        return self.responses[path]


@pytest.fixture
def machines(monkeypatch: pytest.MonkeyPatch) -> Machines:
    """Their waits take no time."""
    monkeypatch.setattr("time.monotonic", itertools.count().__next__)
    monkeypatch.setattr("time.sleep", lambda _: None)
    return Machines("prod", machines_file({A: MANAGER, B: WORKER, C: WORKER}), Terminal(is_confirmed=True), adopt=True)


@pytest.mark.parametrize(("skipped", "staying", "lists"), [([B, C], [], [[A], [B]]), ([B], [C], [[A, C], [B]])])
def test_a_dead_member_and_an_old_manager_stay_listed(
    machines: Machines, skipped: list[str], staying: list[str], lists: list[list[str]]
) -> None:
    server = Server(group("prod", {A: "healthy"}), group("workers", {B: "unhealthy"}))
    machines.apply(server, skipped, staying)
    assert [spec["Properties"]["Allocation"]["LogicalIDs"] for spec in server.sent] == lists


def test_only_skipped_hosts_may_stay_unhealthy(machines: Machines) -> None:
    server = Server(group("prod", {A: "healthy"}), group("workers", {B: "unhealthy", C: "unhealthy"}))
    assert machines.unready(server, [B, C]) == []
    assert machines.unready(server, [B]) == ["group/workers is Progressing: a host is down"]
    assert machines.late(server) == machines.unready(server, [])
    with pytest.raises(CommandError, match="a host is down"):
        machines.apply(server, [B], [])


@pytest.mark.parametrize(
    ("server", "told"),
    [
        (Server(node=("edge", "")), "skep init --name edge"),
        (Server(node=("prod", "gpus")), "lacks the group gpus"),
        (Server(group("test", {}, cluster="staging")), "would stop managing group/test"),
    ],
)
def test_other_names_in_the_store_are_refused(machines: Machines, server: Server, told: str) -> None:
    with pytest.raises(RefusedError, match=told):
        machines.check_names(server, [A])


def test_the_names_of_a_restored_store_are_checked_once_its_server_runs(machines: Machines) -> None:
    server = Server(node=("edge", ""))
    leader = ApiLeader(
        machines,
        FolderSettings("prod", {}, {}, {}, {}),
        [],
        "build",
        StackOptions(adopt=True),
        logins=LoginsTo(server),
    )
    leader.preview([], [], [A], is_final=False)
    with pytest.raises(RefusedError, match="skep init --name edge"):
        leader.apply_machines([], [], [])
    assert not server.sent


@pytest.mark.parametrize(("outages", "told"), [(3, "skep init --name edge"), (10**6, "cannot compare")])
@pytest.mark.parametrize("servers", [[], [SshTarget(A)]])
def test_an_adoption_waits_for_its_names_or_ends(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, servers: list[SshTarget], outages: int, told: str
) -> None:
    server, left = Server(node=("edge", "")), iter(range(outages, 0, -1))
    get, silent = server.get, {"nodes": [], "errors": ["no manager responds"]}
    monkeypatch.setattr(server, "get", lambda path, **_: silent if path == "/v1/nodes" and next(left, 0) else get(path))
    leader = ApiLeader(
        machines,
        FolderSettings("prod", {}, {}, {}, {}),
        [],
        "build",
        StackOptions(adopt=True),
        logins=LoginsTo(server),
    )
    with pytest.raises((RefusedError, CommandError), match=told):
        leader.preview(servers, [], [A], is_final=False)
        assert not servers, "a running server would be replaced before its names are known"
        leader.apply_machines([], [], [])
    assert not server.sent


HELD = "wrong password. If the secret key or word is wrong.*--replace.*\nNot deployed.*cannot see.*: admin, shop. "


@pytest.mark.parametrize(
    ("closed", "deploys", "told"),
    [
        ([""], ["admin backups blog shop wiki"], ""),
        (["local", ""], ["admin backups blog shop", "wiki"], ""),
        (["offsite", "offsite"], ["backups blog wiki"], HELD),
        (["local offsite", "offsite"], ["backups blog", "wiki"], HELD),
    ],
)
def test_a_stack_waits_until_its_repository_has_opened(
    machines: Machines,
    folder: Folder,
    monkeypatch: pytest.MonkeyPatch,
    closed: list[str],
    deploys: list[str],
    told: str,
) -> None:
    files = {
        name: web("volumes: ['data:/d']") + f"volumes: {{data: {{x-skep: {{backup: {{to: {to}}}}}}}}}"
        for name, to in {"shop": "offsite", "wiki": "local", "backups": "local"}.items()
    }
    files |= {"blog": web(), "admin": web() + "networks: {default: {external: true, name: shop_default}}"}
    for name, text in files.items():
        (folder.stacks_path / name).mkdir(parents=True)
        (folder.stacks_path / name / "compose.yaml").write_text(text)
    server, seen, attempts = Server(group("prod", {A: "healthy"}), group("workers", {})), [], iter(closed)

    def post(path: str, *_: object, **__: object) -> object:
        names = next(attempts).split() if path.endswith("/repositories") else []
        return [{"name": name, "change": "failed", "errors": ["wrong password"]} for name in names]

    monkeypatch.setattr(server, "post", post)
    monkeypatch.setattr(
        "skep.cli.install.leader.deliver_stacks",
        lambda _, __, options, **___: seen.append(" ".join(sorted(files.keys() - options.skipped))),
    )
    repositories = {
        "offsite": Repository("offsite", "/a", secrets={"A": "word", "B": "key"}),
        "local": Repository("local", "/b", network="backups_default"),
    }
    settings, stacks = FolderSettings("prod", repositories, {}, {}, {}), read_stacks(folder, Secrets.unlock(folder))
    settings = replace(settings, repository_secrets={"word": b"a", "key": b"b"})
    with pytest.raises(CommandError, match=told) if told else nullcontext():
        ApiLeader(machines, settings, stacks, "build", NO_OPTIONS, logins=LoginsTo(server)).deliver(
            [], [], {}, lambda: None
        )
    assert seen == deploys


@pytest.mark.parametrize("is_refused", [False, True])
def test_the_store_gets_the_revoked_names_that_only_the_folder_has(
    machines: Machines, monkeypatch: pytest.MonkeyPatch, is_refused: bool
) -> None:
    server, stored, deploys = Server(group("prod", {A: "healthy"}), group("workers", {})), [], []
    server.responses["/v1/revocations"] = [{"name": "ann", "whenSeconds": 7}, {"name": "bob", "whenSeconds": 0}]

    def post(path: str, body: Any = None, *_: object, **__: object) -> object:
        if path == "/v1/revocations":
            if is_refused:
                raise ServerRefusalError(409, {"error": "refused"})
            stored.append(body["name"])
        return []

    monkeypatch.setattr(server, "post", post)
    monkeypatch.setattr("skep.cli.install.leader.deliver_stacks", lambda *_, **__: deploys.append("all"))
    settings = FolderSettings("prod", {}, {}, {}, {"revoked.txt": b"ann\nbob\neve\n" + b"#" * 65})
    leader = ApiLeader(machines, settings, [], "build", NO_OPTIONS, logins=LoginsTo(server))
    with pytest.raises(CommandError, match="would accept them again") if is_refused else nullcontext():
        leader.deliver([], [], {}, lambda: None)
    assert (stored, deploys) == ([] if is_refused else ["bob", "eve"], ["all"])


def test_a_rebuild_pauses_before_the_first_group_and_no_running_site(machines: Machines) -> None:
    server, settings = Server(), FolderSettings("prod", {}, {}, {}, {})
    server.responses = {"/v1/installation/pause": {"isPaused": True}}
    rebuilder = Rebuilder(settings, [], Terminal(is_confirmed=True))
    leader = ApiLeader(machines, settings, [], "build", NO_OPTIONS, logins=LoginsTo(server), rebuilder=rebuilder)
    leader.deliver([], [], {}, lambda: None)
    assert not rebuilder.is_paused
    leader.expect_rebuild([])
    with pytest.raises(KeyError, match="/v1/apply"):
        leader.apply_machines([], [], [B])
    assert rebuilder.is_paused
