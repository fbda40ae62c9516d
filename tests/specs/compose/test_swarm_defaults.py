"""Under the new defaults, a file with `compose: true` runs on a Swarm as it does under Compose."""

import json
from collections.abc import Mapping
from typing import Any

import pytest

from skep.controller.stacks.first_install import faults_on_new_swarm
from skep.model.defaults import NEW_DEFAULTS, OLD_DEFAULTS, Defaults
from skep.model.errors import InvalidError
from skep.model.stacks.open_ports import open_ports, ports_text
from skep.planner.render.service_spec import serves
from skep.planner.stacks.clashes import warnings_among
from skep.planner.stacks.ports import port_remarks
from skep.specs.compose.folder import FolderFiles, FolderStack, read_folder
from skep.specs.stack_service import workload_of

DOMAIN = {"x-skep": {"domain": "shop.test", "port": 3000}}
PROXY = {"networks": {"default": {"name": "proxy"}}}
SLOW_START = {"StartPeriod": 300 * 10**9, "StartInterval": 2 * 10**9}
KEEPALIVE = "net.ipv4.tcp_keepalive_time"


def read(
    web: Mapping[str, Any],
    files: Mapping[str, str] = {},
    *,
    others: Mapping[str, Any] = {},
    top: Mapping[str, Any] = {},
    name: str = "shop",
    defaults: Defaults = NEW_DEFAULTS,
) -> FolderStack:
    """A stack whose last service is `web`, from a folder in memory."""
    services = {key: {"image": "a/b", "restart": "always", **keys} for key, keys in {**others, "web": web}.items()}
    text = json.dumps({"x-skep": {"compose": True}, "services": services, **top}, indent=1)
    contents = {f"./stacks/{name}/{path}": content for path, content in {"compose.yaml": text, **files}.items()}

    def entries(path: str) -> set[str]:
        start = "./" if path == "." else f"./{path}/"
        if names := {file.removeprefix(start).partition("/")[0] for file in contents if file.startswith(start)}:
            return names
        raise NotADirectoryError if f"./{path}" in contents else FileNotFoundError

    def read_file(path: str) -> bytes:
        if f"./{path}" not in contents and entries(path):
            raise IsADirectoryError
        return contents[f"./{path}"].encode()

    stacks, faults = read_folder(FolderFiles(read_file, entries, lambda path: None, bytes.hex, defaults), "prod")
    if faults:
        raise InvalidError(faults[name])
    return stacks[0]


def container(stack: FolderStack, index: int = -1) -> Any:
    body: Any = stack.spec.contents.services[index].body
    return body["TaskTemplate"]["ContainerSpec"]


def published(stack: FolderStack) -> str:
    return ports_text(open_ports(stack.spec.contents.services[-1].body)).removesuffix(" of shop_web")


def warnings(stack: FolderStack) -> list[str]:
    return [warning.message for warning in stack.stack.warnings]


def config_targets(stack: FolderStack) -> dict[str, int]:
    return {config["File"]["Name"]: config["File"]["Mode"] for config in container(stack).get("Configs", ())}


@pytest.mark.parametrize(("defaults", "has_key"), [(OLD_DEFAULTS, True), (NEW_DEFAULTS, False)])
def test_each_rule_needs_both_the_key_and_the_new_defaults(defaults: Defaults, has_key: bool) -> None:
    web = {**DOMAIN, "image": "app", "build": ".", "hostname": "web", "ports": ["3000:3000", "443:443"]}
    db = {"image": "postgres:17", "ports": ["5432:5432"], "healthcheck": {"test": "pg_isready -h db"}}
    others = {"db": {**db, "volumes": ["/etc/timezone:/etc/timezone:ro"]}}
    top = {"x-skep": {"compose": has_key}}
    stack = read(web, others=others, top=top, defaults=defaults)
    plain = read(web, others=others, top={"x-skep": {}}, defaults=OLD_DEFAULTS)
    assert [one.body for one in stack.spec.contents.services] == [one.body for one in plain.spec.contents.services]
    assert container(stack).keys() == {"Image", "Labels", "Privileges", "Hostname"}
    assert published(stack) == "443, 3000"
    with pytest.raises(InvalidError, match="is a folder with files"):
        read({"volumes": ["./conf:/conf:ro"]}, {"conf/a": "1"}, top=top, defaults=defaults)


# --- Ports


@pytest.mark.parametrize(
    ("web", "ports", "kept"),
    [
        (DOMAIN, ["8080:3000", "3000", "10.0.0.1:81:3000", "80:81", "443:444", "443:444/udp"], ""),
        (DOMAIN, ["222:22", "3000:3000/udp", "443:51820/udp"], "222, 443/udp, 3000/udp"),
        (DOMAIN, [{"target": 3000, "published": 1}, {"target": 3000, "published": 2, "mode": "ingress"}], "2"),
        ({}, ["80:80", "9000-9002:9000-9002", "53"], "a random TCP port, 80, 9000-9002"),
        ({"image": "postgres:17"}, ["5432:5432", {"target": 5432, "published": 1, "mode": "host"}], "1"),
        ({"image": "postgres:17"}, [{"target": 5432, "host_ip": "127.0.0.1", "mode": "host"}], ""),
        ({"image": "postgres:17", "build": "."}, ["5432:5432"], ""),
        ({"image": "docker.io/valkey/valkey:8"}, ["6379:6379"], ""),
        ({"image": "bitnami/mongodb"}, ["27017:27017"], ""),
        ({"image": "oliver006/redis_exporter"}, ["9121:9121"], "9121"),
    ],
)
def test_only_needless_ports_are_left_out(web: dict[str, Any], ports: list[object], kept: str) -> None:
    assert published(read({**web, "ports": ports})) == kept


def test_only_the_stack_that_defines_the_proxy_network_keeps_all_ports() -> None:
    web = {**DOMAIN, "ports": ["80:80", "3000:3000"]}
    assert published(read(web, top=PROXY)) == "80, 3000"
    assert published(read(web, top={"networks": {"proxy": {"external": True}}})) == ""


def test_one_line_lists_the_ports_that_are_left_out() -> None:
    others = {"cache": {"image": "redis", "ports": ["6380:6379"]}}
    [line] = warnings(read({**DOMAIN, "ports": ["3000:3000", "127.0.0.1:9:9"]}, others=others))
    assert ": 6380 of cache; 9 of web." in line
    assert "`skep forward shop cache 6379`" in line
    assert line.endswith("`{target: 6379, published: 6380, mode: ingress}`")


def test_an_open_database_gets_a_warning_beside_the_list() -> None:
    others = {"db": {"image": "postgres:17", "ports": ["5432:5432"]}}
    note, warning = map(str, port_remarks(read({"ports": ["222:22"]}, others=others, defaults=OLD_DEFAULTS).spec))
    assert note.startswith("ports open to everybody who can reach the hosts: 222 of shop_web. Every visitor")
    assert warning.startswith("warning: remove the entry from `ports`")
    assert "a database is open to everybody, even behind ufw: 5432 of shop_db." in warning
    assert warning.endswith("`skep forward shop db 5432`")


def test_only_ports_of_the_routing_mesh_are_said_to_hide_visitors() -> None:
    direct = {"target": 587, "published": 587, "mode": "host"}
    [note] = map(str, port_remarks(read({"ports": ["25:25", "53:53/udp", direct]}).spec))
    assert "25, 587, 53/udp of shop_web. Unless a port has `mode: host`, every visitor seems to have a private" in note
    [note] = map(str, port_remarks(read({"ports": [direct]}).spec))
    assert note.endswith(": 587 of shop_web")


def test_two_host_ports_on_one_target_get_a_warning() -> None:
    ports = [{"target": 25, "published": number, "mode": "host"} for number in (25, 587)]
    note, warning = map(str, port_remarks(read({"ports": [*ports, ports[0] | {"protocol": "udp"}]}).spec))
    assert note.endswith(": 587, 25/udp of shop_web")
    assert warning.endswith("these ports stay closed: 25 of shop_web")


def test_a_projects_own_proxy_gets_one_error_whose_edit_works() -> None:
    caddy = {"ports": ["80:80", "443:443"]}

    def faults(stack: FolderStack) -> list[str]:
        specs = [stack.spec, read(caddy, top=PROXY, name="proxy").spec]
        return [fault.message for spec in specs for fault in faults_on_new_swarm(spec, specs)]

    [message] = faults(read({}, others={"caddy": caddy}))
    assert "If caddy is the project's own proxy, add `profiles: [off]` to it" in message
    assert "Its routes go with it" in message
    edited = read(DOMAIN, others={"caddy": {**caddy, "profiles": ["off"]}})
    assert faults(edited) == []
    assert warnings(edited) == []


# --- Health checks and host names


@pytest.mark.parametrize(
    ("test", "hostname"),
    [
        ("curl -f http://web:3000/up", "web"),
        (["CMD", "mongosh", "mongodb://ann:x@web/?direct"], "web"),
        ("mongosh web:27017/test", "web"),
        ("pg_isready -h 'web'", "web"),
        ("mysqladmin ping --host=web", "web"),
        ("nc -z web 80", "web"),
        ("wget -qO- web/up", "web"),
        ("curl $${URL}/up", "web"),
        ("curl http://my-shop/", "my-shop"),
        ("pg_isready -U web -d web", None),
        ("pg_isready -U web 2>&1", None),
        ("psql postgres://web:1@localhost/web", None),
        ("web -healthcheck auto", None),
        ("curl http://web.example.org http://web-2", None),
    ],
)
def test_a_check_that_calls_its_own_service_gets_that_hostname(test: object, hostname: str | None) -> None:
    stack = read({"healthcheck": {"test": test}, "container_name": "my-shop", "environment": {"URL": "http://web"}})
    assert container(stack).get("Hostname") == hostname
    assert "Hosts" not in container(stack)
    assert warnings(stack) == []


@pytest.mark.parametrize("web", [DOMAIN, {"hostname": "other"}, {"scale": 2}, {"deploy": {"mode": "global"}}])
def test_a_service_that_cannot_get_its_name_is_advised_localhost(web: dict[str, Any]) -> None:
    stack = read({**web, "healthcheck": {"test": "curl http://web"}})
    assert container(stack).get("Hostname") == web.get("hostname")
    assert "call 127.0.0.1 instead: the check never passes" in warnings(stack)[0]


@pytest.mark.parametrize(
    ("web", "check"),
    [
        ({}, SLOW_START),
        ({"healthcheck": {"start_period": "9s"}}, {**SLOW_START, "StartPeriod": 9 * 10**9}),
        ({"healthcheck": {"start_period": "0s", "start_interval": "0s"}}, {}),
        ({"healthcheck": {"disable": True}}, {"Test": ["NONE"]}),
        ({"healthcheck": {"test": ["NONE"]}}, {"Test": ["NONE"]}),
        ({"deploy": {"mode": "replicated-job"}}, None),
        ({"scale": 0, "x-skep": {"schedule": "@daily"}}, None),
    ],
)
def test_a_server_gets_time_to_start(web: dict[str, Any], check: object) -> None:
    stack = read(web)
    assert container(stack).get("Healthcheck") == check
    assert warnings(stack) == []


def test_a_service_that_runs_once_does_not_turn_into_a_server() -> None:
    [service] = read({"restart": "on-failure"}).spec.contents.services
    assert not serves(workload_of(service, "shop", ""))
    awaiting = {"app": {"depends_on": {"web": {"condition": "service_completed_successfully"}}}}
    assert "Healthcheck" not in container(read({"restart": "no"}, others=awaiting))


@pytest.mark.parametrize(
    ("web", "hostname", "variables"),
    [
        ({}, None, ["HOSTNAME=0.0.0.0"]),
        ({"hostname": "web"}, None, ["HOSTNAME=0.0.0.0"]),
        ({"hostname": "app"}, "app", None),
        ({"hostname": "web", "healthcheck": {"test": "curl http://web"}}, "web", None),
        ({"hostname": "web", "image": "rabbitmq:4-management"}, "web", None),
        ({"hostname": "web", "volumes": ["./queues:/var/lib/rabbitmq"]}, "web", None),
        ({"environment": {"HOSTNAME": "::"}}, None, ["HOSTNAME=::"]),
        ({"command": "sh -c 'serve --id $$HOSTNAME'"}, None, None),
        ({"healthcheck": {"test": "curl $${HOSTNAME}"}}, None, None),
    ],
)
def test_host_names_beside_a_domain(web: dict[str, Any], hostname: str | None, variables: object) -> None:
    rendered = container(read({**web, **DOMAIN}))
    assert rendered.get("Hostname") == hostname
    assert rendered.get("Env") == variables


@pytest.mark.parametrize("defaults", [OLD_DEFAULTS, NEW_DEFAULTS])
def test_both_plans_name_a_hostname_that_takes_another_stacks_calls(defaults: Defaults) -> None:
    money = read({"hostname": "app", "x-skep": {"domain": "money.test", "port": 80}}, name="money", defaults=defaults)
    stacks = [money.spec, read(DOMAIN, others={"app": {}}, defaults=defaults).spec]
    for planned in stacks:
        [warning] = warnings_among(planned, stacks)
        assert "calls from shop_web to app may reach money_web instead of shop_app" in warning.text
        assert warning.text.startswith("use the full name shop_app, or remove the `hostname` of money_web")


def test_a_service_that_extends_another_does_not_share_its_defaults() -> None:
    others = {"job": {"extends": "web", "deploy": {"mode": "replicated-job"}}}
    assert container(read({"healthcheck": {"retries": 1}}, others=others), 0)["Healthcheck"] == {"Retries": 1}


@pytest.mark.parametrize(
    ("web", "sysctls"),
    [
        ({}, {KEEPALIVE: "600"}),
        ({"sysctls": [f"{KEEPALIVE}=60"]}, {KEEPALIVE: "60"}),
        ({"networks": ["outside"]}, None),
        ({"network_mode": "host"}, None),
    ],
)
def test_idle_connections_are_kept_alive_except_on_the_hosts_network(web: dict[str, Any], sysctls: object) -> None:
    top = {"networks": {"outside": {"external": True, "name": "host"}}}
    assert container(read(web, top=top)).get("Sysctls") == sysctls


def test_a_database_keeps_connections_alive_without_the_key() -> None:
    web = {"image": "postgres:17", "volumes": ["./db:/var/lib/postgresql/data"], "x-skep": {"database": "postgres"}}
    top = {"x-skep": {"backup": "offsite"}}
    assert container(read(web, top=top))["Sysctls"] == {KEEPALIVE: "600"}
    assert "Sysctls" not in container(read(web, top=top, defaults=OLD_DEFAULTS))


# --- Mounts


def test_only_the_hosts_timezone_file_is_left_out() -> None:
    stack = read({"volumes": ["/etc/timezone:/etc/timezone:ro", "/etc/localtime:/etc/localtime:ro"]})
    assert [mount["Source"] for mount in container(stack)["Mounts"]] == ["/etc/localtime"]


def test_a_folder_becomes_configs_on_a_read_only_tmpfs() -> None:
    files = {"conf/empty.py": "", "conf/bin/start": "#!/bin/sh", "conf/.gitkeep": ""}
    stack = read({"volumes": ["./conf/:/etc/app:ro"]}, files)
    [mount] = container(stack)["Mounts"]
    assert mount == {"Type": "tmpfs", "Target": "/etc/app", "ReadOnly": True, "TmpfsOptions": {"Mode": 0o755}}
    assert config_targets(stack) == {"/etc/app/empty.py": 0o444, "/etc/app/bin/start": 0o555}
    assert {config.content for config in stack.spec.contents.configs} == {b"\n", b"#!/bin/sh"}
    assert warnings(stack) == []
    assert "so writes to it fail" in warnings(read({"volumes": ["./conf:/etc/app"]}, files))[0]


def test_other_mounts_and_volumes_cover_the_files_of_a_folder() -> None:
    files = {"conf/a": "1", "conf/b": "1", "conf/cache/c": "1", "conf/data/d": "1", "own": "#!"}
    mounts = ["./conf:/app:ro", "./own:/app/b", "/app/cache", "./conf/data:/data"]
    stack = read({"volumes": mounts}, files, top={"volumes": {"path.conf.data": {}}})
    assert config_targets(stack) == {"/app/a": 0o444, "/app/b": 0o555}


@pytest.mark.parametrize(("files", "volumes"), [({}, {}), ({"d/.keep": ""}, {}), ({"d/a": "1"}, {"path.d": {}})])
def test_a_volume_of_the_old_defaults_never_becomes_configs(files: dict[str, str], volumes: object) -> None:
    for defaults in (OLD_DEFAULTS, NEW_DEFAULTS):
        stack = read({"volumes": ["./d:/data"]}, files, top={"volumes": volumes}, defaults=defaults)
        assert [mount["Source"] for mount in container(stack)["Mounts"]] == ["shop_path.d"]
        assert config_targets(stack) == {}


@pytest.mark.parametrize(
    ("web", "files", "cause"),
    [
        ({}, {f"conf/{number}": "1" for number in range(51)}, "more than 50 files"),
        ({}, {"conf/key": "-----BEGIN PRIVATE KEY-----"}, "key has a private key"),
        ({}, {"conf/a/db": "SQLite format 3\0"}, "a/db is an SQLite database"),
        ({"build": "conf"}, {"conf/a": "1"}, "the context of a build"),
        ({"image": "app", "build": {"context": "./conf/app"}}, {"conf/app/a": "1"}, "the context of a build"),
        ({"volumes": [".:/app"]}, {}, "the stack's own files"),
    ],
)
def test_a_folder_that_has_no_settings_gets_one_error(web: dict[str, Any], files: dict[str, str], cause: str) -> None:
    web = {"volumes": ["./conf:/app"], **web}
    with pytest.raises(InvalidError, match=cause) as raised:
        read(web, files, others={"same": web})
    assert len(raised.value.faults) == 1


def test_a_folder_of_fifty_files_inside_a_context_becomes_configs() -> None:
    files = {f"conf/{number}": "1" for number in range(50)}
    assert len(config_targets(read({"image": "app", "build": ".", "volumes": ["./conf:/conf:ro"]}, files))) == 50


# --- Builds and includes


@pytest.mark.parametrize(
    ("web", "is_built"),
    [
        ({"image": "app"}, True),
        ({"image": "ann/app", "pull_policy": "build"}, True),
        ({"image": "ann/app"}, False),
        ({"image": "app", "pull_policy": "always"}, False),
    ],
)
def test_a_build_beside_an_image_is_shared_or_ignored(web: dict[str, Any], is_built: bool) -> None:
    stack = read({**web, "build": "."}, others={"jobs": {"image": f"{web['image']}:latest"}, "other": {}})
    assert [build.image for build in stack.stack.builds] == ([container(stack)["Image"]] if is_built else [])
    assert container(stack, 0)["Image"] == container(stack)["Image"]
    assert container(stack, 1)["Image"] == "a/b:latest"
    assert bool(warnings(stack)) is not is_built


def test_a_file_overrides_a_service_that_it_includes() -> None:
    base = "services: {web: {image: base, user: ann, env_file: a.env, environment: {B: written}}}"
    files = {"base.yaml": base, "a.env": "A=1\nC=1", "b.env": "A=2\nB=2", "rival.yaml": "services: {web: {image: x}}"}
    rendered = container(read({"env_file": "b.env"}, files, top={"include": ["base.yaml"]}))
    assert rendered["User"] == "ann"
    assert rendered["Env"] == ["A=2", "B=written", "C=1"]
    with pytest.raises(InvalidError, match="is also defined"):
        read({}, files, top={"include": ["base.yaml", "rival.yaml"]})


# --- Private ports

BY_HAND: Mapping[str, Any] = {"top": {"x-skep": {}}}
POSTGRES = {"image": "postgres:17"}


def long_form(target: int, **keys: object) -> dict[str, object]:
    return {"target": target, "published": target, **keys}


@pytest.mark.parametrize(
    ("web", "kind", "harm"),
    [
        ({"ports": ["127.0.0.1:81:80"]}, BY_HAND, "ignores the address"),
        ({"ports": ["10.0.0.2::80"]}, BY_HAND, "ignores the address"),
        ({"ports": [long_form(80, mode="host", host_ip="::1")]}, BY_HAND, "ignores the address"),
        ({"ports": ["127.0.0.1:81:80", "127.0.0.1:81:82"]}, BY_HAND, "ignores the address"),
        ({**POSTGRES, "ports": ["6000:6000"]}, BY_HAND, "exposes a database"),
        ({**POSTGRES, "ports": [long_form(5432)]}, BY_HAND, "exposes a database"),
        ({**POSTGRES, "ports": ["5432"]}, {"defaults": OLD_DEFAULTS}, "exposes a database"),
        ({**POSTGRES, "ports": ["5432:5432"]}, {"top": PROXY}, "exposes a database"),
        ({"image": "memcached", "ports": ["11211:11211/udp"]}, {}, "exposes a database"),
        ({"ports": ["15432:5432"]}, {}, "exposes a database"),
        ({"ports": ["25:2525"]}, {}, "open relay"),
        ({"ports": ["2587:587"]}, BY_HAND, "open relay"),
    ],
)
def test_a_private_port_is_refused_in_every_kind_of_stack(web: Mapping[str, Any], kind: Any, harm: str) -> None:
    spec = read(web, **kind).spec
    [fault] = faults_on_new_swarm(spec, [spec])
    assert (fault.path, harm in fault.message) == ("services.web.ports", True)


@pytest.mark.parametrize(
    ("web", "kind", "noted"),
    [
        ({"ports": ["222:22", "0.0.0.0:81:80", long_form(53, mode="ingress")]}, BY_HAND, ()),
        ({"ports": [long_form(25, mode="host")]}, BY_HAND, ()),
        ({**POSTGRES, "ports": ["5432:5432", "127.0.0.1:1:1"]}, {}, ()),
        ({**POSTGRES, "ports": [long_form(5432, mode="ingress")]}, {}, ()),
        ({**POSTGRES, "ports": [long_form(5432, mode="ingress")]}, BY_HAND, (5432,)),
        ({"ports": [long_form(25, mode="ingress"), long_form(22, mode="ingress")]}, {}, (25,)),
    ],
)
def test_a_public_port_passes_and_is_noted_only_if_it_must_be(web: Any, kind: Any, noted: tuple[int, ...]) -> None:
    spec = read(web, **kind).spec
    assert not [*faults_on_new_swarm(spec, [spec])]
    assert spec.contents.services[0].options.public_ports == noted
