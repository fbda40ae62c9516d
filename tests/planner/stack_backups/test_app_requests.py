"""The containers around a dump get nothing that leads to the live service's data or traffic."""

import json
from dataclasses import replace
from typing import Any

import pytest

from skep.model.app_jobs import OWNER_LABEL, AppOrder, AppRole
from skep.planner.stack_backups.app_requests import Original, app_service, left_out, order_fault

DATA = {"Type": "volume", "Source": "shop_data", "Target": "/data", "VolumeOptions": {"Labels": {"leak": "1"}}}
COPY = AppOrder("job", "main", "n1", AppRole.COPY, "t1", "shop", "db", "", "dumped", "copy", (("shop_data", "new"),))


def original(*mounts: Any) -> Original:
    container = {
        "Image": "postgres:17@sha256:1",
        "User": "70",
        "Env": ["NAME={{.Service.Name}}", "A=b"],
        "Labels": {"traefik.leak": "1"},
        "Mounts": [DATA, *mounts],
        "FutureField": "leak",
    }
    template = {
        "ContainerSpec": container,
        "Networks": [{"Target": "live", "Aliases": ["leak"]}],
        "Resources": {"Limits": {"MemoryBytes": 9}, "Reservations": {"leak": 9}},
        "Placement": {"Constraints": ["leak"]},
        "LogDriver": {"Name": "leak"},
    }
    spec: Any = {"Name": "shop_db", "Labels": {"leak": ""}, "TaskTemplate": template, "EndpointSpec": {"Ports": "leak"}}
    return Original(spec, "echo {{.Service.Name}}", "shop_data")


def template(order: AppOrder, *mounts: Any) -> Any:
    return app_service(order, original(*mounts), {OWNER_LABEL: "t1"})["TaskTemplate"]


@pytest.mark.parametrize(
    ("role", "network", "volumes", "host"),
    [
        (AppRole.DUMP, "live", ["dumped"], "shop_db"),
        (AppRole.COPY, "job", ["new"], None),
        (AppRole.LOAD, "copy", ["dumped"], "copy"),
        (AppRole.VERIFY, "copy", [], "copy"),
    ],
)
def test_only_listed_fields_are_copied(role: AppRole, network: str, volumes: list[str], host: str | None) -> None:
    order = replace(COPY, role=role)
    assert "leak" not in json.dumps(app_service(order, original(), {}))
    container = template(order)["ContainerSpec"]
    variables = dict(entry.split("=", 1) for entry in container["Env"])
    assert template(order)["Networks"] == [{"Target": network}]
    assert [mount["Source"] for mount in container["Mounts"]] == volumes
    assert (variables.get("SKEP_HOST"), variables["NAME"], container["User"]) == (host, "shop_db", "70")
    assert variables.get("SKEP_COMMAND") == (host and 'echo {{"{{"}}.Service.Name}}')


def test_a_dump_keeps_its_connection_alive_during_a_long_query() -> None:
    container = template(replace(COPY, role=AppRole.DUMP))["ContainerSpec"]
    assert container["Sysctls"] == {"net.ipv4.tcp_keepalive_time": "600"}


@pytest.mark.parametrize(
    ("kind", "source", "is_read_only", "is_kept"),
    [
        ("tmpfs", "", False, True),
        ("bind", "/srv/init", True, True),
        ("bind", "/srv/wal", False, False),
        ("bind", "/home/ann/docker.sock", True, False),
        ("bind", "/var/run/postgresql/", True, False),
        ("bind", "//srv/../run", True, False),
        ("bind", "/", True, False),
        ("volume", "shop_uploads", True, False),
    ],
)
def test_a_copy_keeps_only_harmless_mounts(kind: str, source: str, is_read_only: bool, is_kept: bool) -> None:
    mount = {"Type": kind, "Source": source, "Target": "/more", "ReadOnly": is_read_only}
    assert (mount in template(COPY, mount)["ContainerSpec"]["Mounts"]) == is_kept
    assert left_out(COPY, original(mount)) == ([] if is_kept else ["/more"])


def test_a_volume_that_is_loaded_in_place_is_no_scratch() -> None:
    assert template(replace(COPY, volumes=(("shop_data", "shop_data"),)))["ContainerSpec"]["Mounts"] == [DATA]


def test_a_copy_must_mount_the_volumes_of_its_order() -> None:
    assert not order_fault(COPY, original())
    assert "no dump of volume shop_data" in order_fault(replace(COPY, volumes=(("old", "new"),)), original())
    assert "not mount volume old" in order_fault(replace(COPY, volumes=(*COPY.volumes, ("old", "b"))), original())
