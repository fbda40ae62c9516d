"""The spec of a rescue: all that it keeps of its original, and all that it drops."""

from typing import Any

import pytest

from skep.controller.state.stack_workloads import workloads_of
from skep.model.backup_policy import StackPolicy
from skep.model.errors import RefusedError
from skep.model.json import list_at, object_at, value_at
from skep.model.restic.backup_sets import BackupSet, Part
from skep.model.sandboxes import SANDBOX_LABEL, Sandbox
from skep.model.spec import StackSpec
from skep.planner.sandboxes.guards import named_volumes
from skep.planner.sandboxes.rescues import Rescue
from skep.planner.stacks.objects import references
from skep.planner.volume_backups.members import CoveredStack, members_of, services_of
from skep.specs.canonical import to_json
from skep.store.documents import spec_of
from tests.specs.compose.reading import read

SHOP = """
services:
  web:
    image: web:1
    depends_on: [db, cache]
    networks: {front: {aliases: [www]}, default: {}}
    ports: ["8080:80"]
    labels: {traefik.enable: "true", team: blue}
    secrets: [key]
    volumes:
      - uploads:/up
      - share:/share
      - /etc/web.conf:/etc/web.conf:ro
      - /srv/exports:/exports
      - /var/run/docker.sock:/var/run/docker.sock:ro
      - {type: tmpfs, target: /tmp}
    deploy:
      replicas: 3
      resources: {limits: {memory: 1G}, reservations: {memory: 512M}}
    x-skep: {domain: shop.example.test, port: 80}
  cache: {image: redis:8, network_mode: host, deploy: {mode: global}}
  db:
    image: mysql:8.4
    environment: {MYSQL_RANDOM_ROOT_PASSWORD: "1", MYSQL_USER: shop, MYSQL_PASSWORD: kV9-of-the-database}
    volumes: [data:/var/lib/mysql]
    x-skep: {database: mysql}
networks:
  front: {external: true}
  default: {driver_opts: {com.docker.network.driver.mtu: "1400"}}
secrets:
  key: {file: key}
volumes:
  data:
  uploads: {name: old-uploads}
  share: {driver_opts: {type: nfs, o: addr=10.0.0.9, device: ":/share"}}
x-skep: {backup: {to: offsite, schedule: "0 3 * * *", before_release: true}}
"""
BACKUP = BackupSet("0123456789", "shop", 1e9, (Part("shop_data", "a", dumped_by="shop_db"), Part("old-uploads", "b")))


def rescue_of(*services: str, text: str = SHOP) -> Rescue:
    contents = read(text, files={"key": "secret"}, name="shop").contents
    specs = workloads_of(StackSpec("shop", contents), "prod")
    data = members_of("shop", contents.backup, specs, {})
    original = CoveredStack("prod", "shop", contents.backup, data.members, data.outside, services_of("shop", specs))
    return Rescue("rescue", original, services, contents, {"shop_web": "web:1@sha256:" + "a" * 64})


def bodies(*services: str) -> dict[str, Any]:
    return {service.name: service.body for service in rescue_of(*services).spec("offsite").contents.services}


def test_its_only_network_is_internal_and_has_all_names_of_the_services() -> None:
    [network] = rescue_of("web").spec("offsite").contents.networks
    assert (network["Name"], network["Internal"]) == ("rescue_sandbox", True)
    assert network["Options"] == {"com.docker.network.driver.mtu": "1400"}
    assert {name: body["TaskTemplate"]["Networks"] for name, body in bodies("web", "cache").items()} == {
        "web": [{"Target": "rescue_sandbox", "Aliases": ["shop_web", "web", "www"]}],
        "cache": [{"Target": "rescue_sandbox", "Aliases": ["cache", "shop_cache"]}],
    }


def test_it_takes_no_traffic() -> None:
    stack = rescue_of("web").spec("offsite")
    assert not any(word in to_json(stack).decode() for word in ("traefik", "example.test", "8080"))
    assert value_at(stack.contents.services[0].body, "TaskTemplate", "ContainerSpec", "Labels", "team") == "blue"


def test_each_service_has_one_replica_of_its_running_image_and_reserves_nothing() -> None:
    found = bodies("web", "cache")
    assert [body["Mode"] for body in found.values()] == [{"Replicated": {"Replicas": 1}}] * 2
    assert [*found["web"]["TaskTemplate"]["Resources"]] == ["Limits"]
    assert found["web"]["TaskTemplate"]["ContainerSpec"]["Image"].startswith("web:1@sha256:aaa")


def test_it_can_write_no_data_of_the_original() -> None:
    mounts = map(object_at, list_at(bodies("web")["web"], "TaskTemplate", "ContainerSpec", "Mounts"))
    by_target = {mount["Target"]: mount for mount in mounts}
    assert {target: mount.get("Source") for target, mount in by_target.items()} == {
        "/up": "rescue_old-uploads",
        "/share": "rescue_share",
        "/etc/web.conf": "/etc/web.conf",
        "/tmp": None,
    }
    assert "nfs" not in str(by_target)
    assert named_volumes(rescue_of("web").spec("offsite")) == ["rescue_old-uploads", "rescue_share"]


def test_its_plan_names_what_it_lacks() -> None:
    rescue = rescue_of("web")
    plan = rescue.plan(rescue.share_of(BACKUP), "offsite", [])
    assert plan.steps[1:] == (
        "restore old-uploads from backup 01234567 of 2001-09-09T01:46:40Z into rescue_old-uploads",
        "start rescue_web",
    )
    for text in ("rescue_share starts empty", "does not mount /srv/exports", "does not mount /var/run/docker.sock"):
        assert text in " ".join(plan.notes)


def test_it_uses_the_secrets_of_the_original_and_owns_none() -> None:
    contents = rescue_of("web").spec("offsite").contents
    assert ("secret", "shop_key") in references(contents.services[0].body)
    assert not contents.secrets


def test_it_waits_only_for_its_own_services() -> None:
    _, web = rescue_of("web", "db").spec("offsite").contents.services
    assert [need.service for need in web.depends_on] == ["db"]


def test_root_of_mysql_gets_a_known_password() -> None:
    variables = bodies("db")["db"]["TaskTemplate"]["ContainerSpec"]["Env"]
    assert {"MYSQL_RANDOM_ROOT_PASSWORD=", "MYSQL_ROOT_PASSWORD=kV9-of-the-database"} <= {*variables}
    assert "MYSQL_RANDOM_ROOT_PASSWORD=1" not in variables


def test_its_mark_and_its_quiet_policy_survive_the_store() -> None:
    stored = spec_of(to_json(rescue_of("web", "db").spec("offsite")))
    assert stored.contents.sandbox == Sandbox("shop")
    assert stored.contents.backup == StackPolicy("offsite", no_schedule=True, no_drill=True)


def test_a_backup_without_data_for_its_services_is_refused() -> None:
    with pytest.raises(RefusedError, match="backup 01234567 has no data for cache"):
        rescue_of("cache").share_of(BACKUP)


def test_two_volumes_never_share_a_copy() -> None:
    with pytest.raises(RefusedError, match="data, shop_data would have one name"):
        rescue_of("web", "db", text=SHOP.replace("old-uploads", "data")).spec("offsite")


def test_a_volume_whose_name_is_a_template_gets_a_name_that_its_removal_finds() -> None:
    stack = rescue_of("web", text=SHOP.replace("old-uploads", '"up-{{.Task.Slot}}"')).spec("offsite")
    assert named_volumes(stack) == ["rescue_share", "rescue_up-1"]


def test_its_services_have_its_label() -> None:
    assert bodies("db")["db"]["Labels"][SANDBOX_LABEL] == "rescue"
