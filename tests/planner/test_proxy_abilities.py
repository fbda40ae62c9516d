"""The settings of a proxy that `hold`, `sticky` and `scheme` need, as its service spec shows them."""

import pytest
import yaml

from skep.installation.proxy_stack import proxy_stack
from skep.model.domains.proxy_settings import HOLD_TLS_TRANSPORT, HOLD_TRANSPORT, TLS_TRANSPORT
from skep.model.json import JsonObject
from skep.model.stack import StackContents
from skep.planner.doctor.held_request_lines import missing_hold_lines
from skep.planner.domains.certificates import CertificateSource, certificate_sources
from skep.planner.domains.proxy_abilities import has_transports, keeps_names_inside, lacks_transports, reloads_quickly
from skep.specs.compose.host import Host
from skep.specs.compose.reader import read_stack


def stock() -> StackContents:
    files = {"/p/.env": b"", "/p/stack.yml": proxy_stack("ann@shop.test").encode()}
    return read_stack(["stack.yml"], "proxy", Host(files.__getitem__, {}, "/p")).contents


def spec(*flags: str, files: tuple[str, ...] = (), **container: object) -> JsonObject:
    configs = [{"File": {"Name": file}} for file in files]
    return {"TaskTemplate": {"ContainerSpec": {"Args": list(flags), "Configs": configs, **container}}}


def test_the_written_proxy_has_all_abilities() -> None:
    contents = stock()
    body = contents.services[0].body
    assert (reloads_quickly(body), has_transports(body), keeps_names_inside(body)) == (True, True, True)
    transports = yaml.safe_load(contents.configs[0].content)["http"]["serversTransports"]
    assert set(transports) == {HOLD_TRANSPORT, HOLD_TLS_TRANSPORT, TLS_TRANSPORT}


def test_the_transports_are_no_source_of_certificates() -> None:
    assert certificate_sources(stock().services[0].body) == {CertificateSource.INBOUND_CHALLENGE}
    both = spec("--providers.file.directory=/dynamic", files=("/dynamic/skep.yaml", "/dynamic/tls.yaml"))
    assert certificate_sources(both) == {CertificateSource.FILE}


@pytest.mark.parametrize(
    ("proxy", "expected"),
    [
        (spec(), False),
        (spec("--providers.providersthrottleduration=0.1s"), True),
        (spec("--providers.providersThrottleDuration", "0"), True),
        (spec("--providers.providersThrottleDuration=2"), False),
        (spec("--providers.providersThrottleDuration=1m"), False),
        (spec(Env=["TRAEFIK_PROVIDERS_PROVIDERSTHROTTLEDURATION=100ms"]), True),
        (spec("--ping", Env=["TRAEFIK_PROVIDERS_PROVIDERSTHROTTLEDURATION=100ms"]), False),
    ],
)
def test_a_quick_reload(proxy: JsonObject, expected: bool) -> None:
    assert reloads_quickly(proxy) == expected


@pytest.mark.parametrize(
    ("proxy", "expected"),
    [
        (spec(files=("/dynamic/skep.yaml",)), False),
        (spec("--providers.file.directory=/dynamic"), False),
        (spec("--providers.file.directory=/etc/Rules/", files=("/etc/Rules/skep.yaml",)), True),
        (spec("--providers.file.directory=/rules", files=("/dynamic/skep.yaml",)), False),
        (spec("--providers.file.filename=/dynamic/tls.yaml", files=("/dynamic/skep.yaml",)), False),
        (spec("--providers.file.directory=/rules", Mounts=[{"Target": "/rules/skep.yaml"}]), True),
        (spec("--providers.file.directory=/rules", Mounts=[{"Target": "/rules"}]), False),
    ],
)
def test_the_transports_count_only_if_traefik_reads_them(proxy: JsonObject, expected: bool) -> None:
    assert has_transports(proxy) == expected


@pytest.mark.parametrize(
    ("options", "expected"), [([], False), (["ndots:0"], False), (["rotate", "ndots:1"], True), (["ndots:2"], True)]
)
def test_names_stay_inside_with_ndots(options: list[str], expected: bool) -> None:
    assert keeps_names_inside(spec(DNSConfig={"Options": options})) == expected


@pytest.mark.parametrize(
    ("proxy", "step"),
    [
        (spec("--providers.providersThrottleDuration=5s"), "Delete its present setting of providers.providersThrottle"),
        (spec("--providers.file.filename=/my/a.yml", Mounts=[{"Target": "/my"}]), "Mount /my/a.yml at /dynamic/a.yml"),
        (
            spec("--providers.file.directory=/my/rules", Mounts=[{"Target": "/my", "ReadOnly": True}]),
            "create the empty file /my/rules/skep.yaml",
        ),
    ],
)
def test_the_doctor_names_the_steps_that_are_no_added_lines(proxy: JsonObject, step: str) -> None:
    assert step in " ".join(missing_hold_lines(proxy).steps)


SWARM, DYNAMIC = "--providers.swarm", "--providers.file.directory=/dynamic"


@pytest.mark.parametrize(
    ("container", "is_certain"),
    [
        ({"Args": [SWARM]}, True),
        ({"Args": [SWARM, DYNAMIC], "Configs": [{"File": {"Name": "/dynamic/tls.yaml"}, "ConfigName": "c"}]}, True),
        ({"Args": [SWARM, DYNAMIC], "Configs": [{"File": {"Name": "/dynamic/skep.yaml"}, "ConfigName": "c"}]}, False),
        ({"Args": [SWARM, DYNAMIC], "Mounts": [{"Target": "/dynamic"}]}, False),
        ({"Args": [SWARM, DYNAMIC]}, False),
        ({}, False),
    ],
)
def test_files_that_skep_cannot_see_may_have_the_transports(container: dict[str, object], is_certain: bool) -> None:
    assert lacks_transports({"TaskTemplate": {"ContainerSpec": container}}) is is_certain
