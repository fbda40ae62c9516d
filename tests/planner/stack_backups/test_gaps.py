"""What will not come back after the loss of all hosts."""

from dataclasses import replace
from typing import Any

import pytest

from skep.controller.state.stack_workloads import workloads_of
from skep.model.backup_policy import BackupPolicy, StackPolicy
from skep.model.restic.restic import Repository
from skep.model.spec import StackSpec
from skep.model.stack import ServiceOptions, StackContents, StackData, StackService
from skep.model.volumes.volumes import Pin
from skep.planner.stack_backups.gaps import ClusterContents, gaps
from tests.sim.stack_files import service, shop

DATA = {"Type": "volume", "Source": "shop_data", "Target": "/data"}
NFS = DATA | {"VolumeOptions": {"DriverConfig": {"Options": {"type": "nfs", "device": ":/data"}}}}
DB = service("db", Mounts=[DATA])
TWICE = service("db", replicas=2, Mounts=[DATA])
SPLIT = Pin("shop_data", "n1", "a", exempt="split")
NODES = ("10.0.0.5", "Worker-1", "fd00::5")


def holdings(*services: StackService, to: str = "", **facts: Any) -> ClusterContents:
    stack = shop(*services)
    stack = replace(stack, contents=replace(stack.contents, backup=StackPolicy(to) if to else None))
    return replace(ClusterContents([stack], workloads_of(stack, "prod"), (), NODES), **facts)


def binding(*paths: str) -> StackService:
    return service("web", Mounts=[{"Type": "bind", "Source": path, "Target": path, "ReadOnly": True} for path in paths])


@pytest.mark.parametrize(
    ("held", "start"),
    [
        (holdings(DB, service("a", Mounts=[DATA])), "volume shop_data of shop_a, shop_db: it has no backup policy"),
        (holdings(DB, to="offsite"), "volume shop_data of shop_db: it has no backup yet"),
        (holdings(DB, to="offsite", backed_up=["shop_data"]), ""),
        (
            holdings(
                replace(DB, options=ServiceOptions(backups=(("shop_data", BackupPolicy("x")),))),
                backed_up=["shop_data"],
            ),
            "",
        ),
        (holdings(replace(DB, options=ServiceOptions(disposable=("shop_data",)))), ""),
        (holdings(service("db", Mounts=[NFS])), ""),
        (holdings(DB, pins={"shop_data": Pin("shop_data", "n1", "a", exempt="remote")}), ""),
        (holdings(TWICE, to="offsite"), "volume shop_data of shop_db: it has no backup yet"),
        (holdings(TWICE, to="offsite", pins={"shop_data": SPLIT}), "volume shop_data of shop_db: its services"),
        (holdings(service("db", Mounts=[DATA | {"Source": ""}])), "volume /data of shop_db: it has no name"),
        (holdings(binding("/srv/site")), "bind mount /srv/site of shop_web"),
        (holdings(binding("/var/lib/docker/volumes/a/_data")), "bind mount"),
        (holdings(binding("/var/run/docker.sock", "/etc/localtime", "/", "/var/lib/docker/")), ""),
        (holdings(service("web"), local_images=["web:1"]), "image web:1 of shop_web: no registry"),
        (holdings(service("web", "127.0.0.1:5000/web")), "image 127.0.0.1:5000/web of shop_web: its registry"),
        (holdings(service("web", "10.0.0.50:5000/web")), ""),
        (holdings(foreign=[shop().key]), "stack shop: it is not from"),
    ],
)
def test_gaps(held: ClusterContents, start: str) -> None:
    assert [str(gap)[: len(start)] for gap in gaps(held)] == [start] * bool(start)


def test_only_a_stack_of_the_folder_supplies_an_external_object() -> None:
    held = holdings(service("web", Secrets=[{"SecretName": "key"}], Configs=[{"ConfigName": "site"}]))
    base = StackSpec("base", StackContents(secrets=(StackData("key", {}),)))
    held = replace(held, stacks=[*held.stacks, base])
    assert [gap.name for gap in gaps(held)] == ["site"]
    assert [gap.name for gap in gaps(replace(held, foreign=[base.key]))] == ["base", "key", "site"]


@pytest.mark.parametrize(
    ("url", "network", "place"),
    [
        ("rest:http://backups_rest:8080/", "backups_default", "on network backups_default"),
        ("/mnt/backups", "", "a folder of the nodes"),
        ("rest:https://ann:p@ss@10.0.0.5:8000/shop", "", "on node 10.0.0.5"),
        ("s3:worker-1:9000/bucket", "", "on node worker-1"),
        ("sftp:ann@worker-1:/srv", "", "on node worker-1"),
        ("s3:http://[fd00:0::5]:9000/bucket", "", "on node fd00:0::5"),
        ("s3:https://10.0.0.50/worker-1", "", ""),
        ("b2:worker-1:path", "", ""),
        ("", "", ""),
    ],
)
def test_a_repository_inside_counts_if_a_policy_names_it(url: str, network: str, place: str) -> None:
    repositories = [Repository(name, url, network=network) for name in ("offsite", "moves")]
    found = gaps(holdings(DB, to="offsite", backed_up=["shop_data"], repositories=repositories))
    assert [str(gap).partition(",")[0] for gap in found] == [f"repository offsite: it is {place}"] * bool(place)
