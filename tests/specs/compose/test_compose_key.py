"""`x-skep: {compose: true}` reads an installation's file as Compose does, and adapts it to a Swarm."""

from typing import Any

import pytest

from skep.model.errors import InvalidError
from skep.specs.compose.host import Host
from skep.specs.compose.reader import Stack, read_stack
from tests.specs.compose.reading import container, web

KEY = "x-skep: {compose: true}\n"
DATA = "volumes: {data: {}}\n"


def read(text: str, files: dict[str, str] | None = None, *, is_folder: bool = True, is_inside: bool = False) -> Stack:
    contents = {"/compose.yaml": text} | {f"/{name}": content for name, content in (files or {}).items()}

    def read_file(path: str) -> bytes:
        if path not in contents:
            raise FileNotFoundError(path)
        return contents[path].encode()

    host = Host(read_file, {}, "/", is_folder=is_folder, in_installation=lambda: is_inside)
    return read_stack(["compose.yaml"], "shop", host)


def messages(stack: Stack) -> list[str]:
    return [warning.message for warning in stack.warnings]


def body(stack: Stack) -> Any:
    return stack.contents.services[0].body


def test_the_key_selects_composes_rules_and_the_warning_names_it() -> None:
    text = web("env_file: app.env")
    files = {"app.env": 'PASSWORD="s3cret" # prod\n'}
    assert container(read(text + KEY, files))["Env"] == ["PASSWORD=s3cret"]
    assert container(read(text, files))["Env"] == ['PASSWORD="s3cret" # prod']
    assert "use `x-skep: {compose: true}`" in messages(read(text, files))[0]


def test_a_command_in_the_installation_reads_the_key_too() -> None:
    text = web("shm_size: 1g", "ports: ['127.0.0.1:80:80']", "volumes: ['/srv:/srv']") + KEY
    assert read(text, is_folder=False, is_inside=True).contents == read(text).contents
    with pytest.raises(InvalidError, match="only in an installation's folder; elsewhere, remove it and use --compose"):
        read(text, is_folder=False)


@pytest.mark.parametrize("text", ["include: [other.yaml]\n", "x-skep: {compose: '${ON:-true}'}\n"])
def test_a_key_that_comes_too_late_is_refused(text: str) -> None:
    with pytest.raises(InvalidError, match="write it in the stack's first file, without a variable"):
        read(web() + text, {"other.yaml": "services: {}\n" + KEY})


def test_a_false_key_changes_nothing() -> None:
    assert read(web("shm_size: 1g") + "x-skep: {compose: false}\n").contents == read(web("shm_size: 1g")).contents


@pytest.mark.parametrize(("lines", "policy"), [((), None), (("restart: 'no'",), {"Condition": "none"})])
def test_only_a_written_restart_ends_restarts(lines: tuple[str, ...], policy: object) -> None:
    stack = read(web(*lines) + KEY)
    assert body(stack)["TaskTemplate"].get("RestartPolicy") == policy
    assert messages(stack) == []


@pytest.mark.parametrize("own", ["database: postgres", "domain: shop.example.org, port: 80"])
def test_a_server_is_not_suspected_of_running_once(own: str) -> None:
    text = web("command: serve", "volumes: ['data:/var/lib/postgresql/data']", f"x-skep: {{{own}}}")
    stack = read(text + DATA + "x-skep: {compose: true, backup: offsite}\n")
    assert "run once" not in " ".join(messages(stack))


def test_a_service_that_may_be_meant_to_run_once_is_named() -> None:
    [message] = messages(read(web("command: migrate") + KEY))
    assert message.startswith('if a service should run once, give it `restart: "no"`')
    assert message.endswith("(web)")


def test_a_restart_policy_takes_the_words_of_restart() -> None:
    stack = read(web("deploy: {restart_policy: {condition: unless-stopped}}") + KEY)
    assert (body(stack)["TaskTemplate"]["RestartPolicy"], messages(stack)) == ({"Condition": "any"}, [])


def test_a_service_never_leaves_the_network_of_its_vpn_in_silence() -> None:
    with pytest.raises(InvalidError, match="would bypass the other one"):
        read(web("network_mode: 'service:vpn'") + KEY)


def test_an_optional_service_of_another_profile_gets_one_warning() -> None:
    text = web("depends_on: {extra: {condition: service_started, required: false}}")
    stack = read(text + "  extra: {image: extra, profiles: [more]}\n" + KEY)
    assert messages(stack) == ["left out by their `profiles`: extra. To enable one, use COMPOSE_PROFILES in .env"]


def test_tmpfs_and_shm_size_become_mounts() -> None:
    stack = read(web("tmpfs: [/tmp, '/run:size=1m,mode=755,ro']", "shm_size: 128mb") + KEY)
    assert container(stack)["Mounts"] == [
        {"Type": "tmpfs", "Target": "/tmp"},
        {"Type": "tmpfs", "Target": "/run", "ReadOnly": True, "TmpfsOptions": {"SizeBytes": 2**20, "Mode": 0o755}},
        {"Type": "tmpfs", "Target": "/dev/shm", "TmpfsOptions": {"SizeBytes": 2**27}},
    ]
    assert (messages(stack), stack.contents.services[0].engine_only) == ([], {})


def test_a_tmpfs_never_covers_a_volume() -> None:
    stack = read(web("tmpfs: /data", "volumes: ['data:/data/']") + DATA + KEY)
    assert [mount["Type"] for mount in container(stack)["Mounts"]] == ["volume"]


@pytest.mark.parametrize("line", ["shm_size: much", "tmpfs: run", "tmpfs: /run:mode=9", "tmpfs: /run:size=-1"])
def test_an_unusable_tmpfs_is_refused(line: str) -> None:
    with pytest.raises(InvalidError, match="needs a size such as 256m"):
        read(web(line) + KEY)


def test_a_bridge_becomes_an_overlay() -> None:
    stack = read(web("networks: [back]") + "networks: {back: {driver: bridge}}\n" + KEY)
    assert (stack.contents.networks[0]["Driver"], messages(stack)) == ("overlay", [])


@pytest.mark.parametrize("port", ["'127.0.0.1:81:81'", "'[::1]:81:81'", "{target: 81, host_ip: 127.0.0.2}"])
def test_a_port_on_loopback_is_left_out(port: str) -> None:
    stack = read(web(f"ports: [{port}, '0.0.0.0:80:80']") + KEY)
    assert [port["TargetPort"] for port in body(stack)["EndpointSpec"]["Ports"]] == [80]
    assert messages(stack)[0].startswith("ports left out, because a Swarm would open them to everybody: 81 of web")


def test_a_port_on_another_address_is_refused() -> None:
    with pytest.raises(InvalidError, match="cannot keep a port to one address"):
        read(web("ports: ['10.0.0.1:80:80']") + KEY)


def test_without_the_key_a_port_on_loopback_stays_with_a_plain_warning() -> None:
    stack = read(web("ports: ['127.0.0.1:5432:5432']"))
    assert body(stack)["EndpointSpec"]["Ports"][0]["PublishedPort"] == 5432
    [message] = messages(stack)
    assert "opens this port on every address" in message
    assert "remove the entry, or add `x-skep: {compose: true}`" in message


def test_harmless_lines_get_no_warning_and_equal_warnings_are_joined() -> None:
    stack = read(web("expose: [80]", "cpuset: '1'", "cpu_shares: 2") + DATA + KEY)
    assert messages(stack) == ["ignored: only the limits of deploy.resources are supported (also line 6)"]


@pytest.mark.parametrize(
    ("service", "top", "expected"),
    [
        ("", "", ["add `x-skep: {database: postgres}`"]),
        ("", ", backup: false", []),
        ("", ", backup: offsite", ["add `x-skep: {database: postgres}`"]),
        (", x-skep: {database: postgres}", ", backup: offsite", []),
    ],
)
def test_the_warnings_name_what_production_lacks(service: str, top: str, expected: list[str]) -> None:
    login = "environment: {POSTGRES_HOST_AUTH_METHOD: trust}"
    db = f"{{image: 'postgres:17', {login}, volumes: ['data:/var/lib/postgresql/data']{service}}}"
    found = messages(read(f"x-skep: {{compose: true{top}}}\nservices:\n  db: {db}\n{DATA}"))
    assert len(found) == len(expected)
    assert all(part in message for part, message in zip(expected, found, strict=True))
