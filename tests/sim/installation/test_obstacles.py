"""An install refuses taken ports and Docker's unsupported settings before it changes anything."""

from collections import defaultdict
from dataclasses import replace

import pytest

from skep.installation.hosts.facts import host_obstacles
from skep.model.errors import RefusedError
from skep.model.hosts.host_obstacles import HostObstacles, HostPort, Listener
from skep.model.hosts.hosts import Install
from skep.model.spec import Port, WorkloadSpec
from tests.sim.installation.site import A, B, C, Site, formed_by_hand, installed

PORTS = (Port(80, 80, mode="host"), Port(443, 443, mode="host"))
PROXY = WorkloadSpec("proxy_traefik", "traefik", 0, ports=PORTS, mode="global", constraints=("node.role==manager",))
SINGLE = replace(PROXY, mode="replicated", count=1, constraints=())
MESH = replace(SINGLE, ports=(Port(80, 80),))
NGINX = Listener(HostPort(80), "nginx")
LOCAL = replace(NGINX, is_loopback=True)


def refused(site: Site, spec: WorkloadSpec, listeners: dict[str, Listener], **consent: bool) -> list[str]:
    """The addresses in the refusal of an install, which has then changed nothing."""
    site.workloads = [spec]
    for address, listener in listeners.items():
        site.hosts[address].in_the_way = HostObstacles(listeners=(listener,))
    try:
        site.install(**consent)
    except RefusedError as error:
        lines = str(error).splitlines()
    else:
        return []
    assert not site.network.changes
    return [line.partition(":")[0] for line in lines[:-1]]


def test_one_refusal_names_every_obstacle() -> None:
    site = Site().list([A], [B])
    site.workloads = [PROXY]
    site.hosts[A].in_the_way = HostObstacles(listeners=(NGINX, Listener(HostPort(443), "nginx")))
    site.hosts[B].in_the_way = HostObstacles(("live-restore",), (Listener(HostPort(7946), "serf", is_container=True),))
    with pytest.raises(RefusedError) as caught:
        site.install(is_dry=True)
    assert str(caught.value).splitlines() == [
        f"{B}: Docker refuses to join a Swarm with live-restore. Remove that from /etc/docker/daemon.json or from "
        "dockerd's flags, and restart Docker if it runs. Its containers may stop",
        f"{B}: the Swarm needs port 7946/tcp, which the container serf has taken. Stop that for good",
        f"{A}: the service proxy_traefik needs port 80/tcp and 443/tcp, which the program nginx has taken. Stop that "
        "for good, or change `ports` in the stack",
        "Nothing was changed.",
    ]


@pytest.mark.parametrize(
    ("spec", "listeners", "addresses"),
    [
        (PROXY, {A: LOCAL, B: NGINX}, [A]),
        (PROXY, {A: Listener(HostPort(443, "udp"), "openvpn")}, []),
        (replace(PROXY, constraints=("node.labels.edge==yes",)), {A: NGINX}, []),
        (SINGLE, {A: NGINX}, []),
        (SINGLE, {A: NGINX, B: NGINX}, [A, B]),
        (replace(SINGLE, constraints=PROXY.constraints), {A: NGINX}, [A]),
        (replace(SINGLE, count=0), {A: NGINX, B: NGINX}, []),
        (MESH, {A: LOCAL, B: NGINX}, [B]),
        (PROXY, dict.fromkeys((A, B), Listener(HostPort(2377), "other")), [A]),
        (PROXY, {A: Listener(HostPort(4789, "udp"), ""), B: Listener(HostPort(4789, "udp"), "other")}, [B]),
    ],
)
def test_a_port_counts_where_it_is_needed(
    spec: WorkloadSpec, listeners: dict[str, Listener], addresses: list[str]
) -> None:
    assert refused(Site().list([A], [B]), spec, listeners) == addresses


def test_a_running_site_is_refused_only_for_a_new_port_or_host() -> None:
    site = installed([A, B])
    assert refused(site, PROXY, {B: NGINX}) == [B]
    published = frozenset({HostPort(80), HostPort(443)})
    site.hosts[A].change(swarm=replace(site.hosts[A].state.swarm, published=published))
    assert refused(site, PROXY, {B: NGINX}) == []
    assert refused(site.list([A, B, C]), PROXY, {C: NGINX}) == [C]


@pytest.mark.parametrize(("service", "addresses"), [("proxy_traefik", []), ("proxy_caddy", []), ("edge_caddy", [A])])
def test_an_adoption_minds_only_the_services_of_other_stacks(service: str, addresses: list[str]) -> None:
    listener = Listener(HostPort(80), f"{service}.1.x", is_container=True, service=service)
    assert refused(formed_by_hand([A]), PROXY, {A: listener}, adopt=True) == addresses


@pytest.mark.parametrize(
    ("version", "source", "warns"),
    [("29.1.3", "distribution", True), ("29.1.3", "docker", False), ("26.1.5", "distribution", False)],
)
def test_the_first_plan_warns_of_an_engine_that_loses_names(
    version: str, source: str, warns: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = Site().list([A])
    listed = [replace(host, install=Install(source)) for host in site.folder.hosts()]
    monkeypatch.setattr(site.folder, "hosts", lambda: listed)
    site.hosts[A].in_the_way = host_obstacles(defaultdict(str, offered_engine=f"Candidate: {version}-0ubuntu3~24.04.1"))
    site.install(is_dry=True)
    assert (f"{A} would get the distribution's Docker {version}. " in site.output) is warns
