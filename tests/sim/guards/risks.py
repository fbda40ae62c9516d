"""The rows of the risks that block a change, in the order of `RiskKind`. Each has the name of its kind."""

import json
import shutil
from pathlib import Path

from skep.model.docker.engine import Volume
from skep.planner.stacks.compose_projects import PROJECT_LABEL
from tests.sim import controller, own_hosts
from tests.sim.guards import roads
from tests.sim.guards.checks import agreed, needs_its_name, passes, refused
from tests.sim.guards.roads import Road
from tests.sim.guards.site import Policy, Site

DATABASE = "/app/db.sqlite3"


def mount_lost(site: Site, road: Road) -> None:
    site.web["volumes"] = ["uploads:/upolads"]
    needs_its_name(site, road, f"{site.name}_uploads", "no longer have the data .* but only at /upolads")


def volume_dropped(site: Site, road: Road) -> None:
    """The only service of a volume leaves the file. Docker's way removes it only with `--prune`."""
    del site.file["services"]["web"]
    prune = ["--prune"] if road in (roads.STACK_DEPLOY, roads.API) else []
    volume = f"{site.name}_uploads"
    told = refused(site, road, f"no service would mount volume {volume}.*--accept-loss {volume}`", *prune)
    prune += ["--prune"] if road is roads.PUSH and "--prune --accept-loss" in told else []
    passes(site, road, *prune, f"--accept-loss {volume}")
    assert not site.swarm.services.find(f"{site.name}_web")


def stack_renamed(site: Site, road: Road) -> None:
    shutil.rmtree("stacks/shop")
    site.name = "store"
    refused(site, road, "store_uploads would start empty.*`name: shop_uploads`")


def volume_maybe_moved(site: Site, road: Road) -> None:
    """The files of `shop` have an error, and a new stack has a service like its `web`."""
    site.write("shop", {"services": 7})
    site.name = "store"
    site.file["services"] = {"web": {"image": "web:1", "volumes": ["uploads:/uploads"]}}
    refused(site, road, "store_uploads would start empty")


def compose_path_left(site: Site, road: Road) -> None:
    """The stack's first deploy takes the place of a Compose project."""
    site.name = "blog"
    site.write_staging("blog" if road is roads.STAGING else "staging")
    site.admin.engines[0].volumes["blog_cache"] = Volume("blog_cache", {PROJECT_LABEL: "blog"}, 0.0)
    site.file["services"] = {"web": {"image": "web:1", "volumes": ["./uploads:/uploads"]}}
    site.file.setdefault("x-skep", {})["compose"] = True
    needs_its_name(site, road, "blog_path.uploads", "./uploads would start empty")


def database_version(site: Site, road: Road) -> None:
    """PostgreSQL 17 is to get the files of 16: from its volume, or from a backup."""
    site.db["image"] = "postgres:17"
    if road is roads.REBUILD:
        site.lose_all_hosts()
        refused(site, road, "--any-version", "--images folder")
    elif road in roads.RESTORES:
        assert site.deploy("--accept-loss shop_data --no-backup").has_succeeded
        refused(site, road, "postgres:17.*postgres:16|postgres:16.*postgres:17", "--yes")
    else:
        needs_its_name(site, road, site.data, "17 cannot read the files of 16")


def database_login(site: Site, road: Road) -> None:
    site.db["environment"]["POSTGRES_PASSWORD"] = "new-one"
    needs_its_name(site, road, f"{site.name}_db", "ALTER USER")


def _ends_container(site: Site, road: Road, cause: str) -> None:
    """The road would end the containers of `db` and `web`. A transfer has no consent to that."""
    if road in roads.TRANSFERS:
        refused(site, road, cause, *agreed(road))
    else:
        site.web["image"] = "web:3"
        needs_its_name(site, road, "shop_web", cause)


def _service_ended_by(site: Site, road: Road) -> str:
    if road is roads.STACK_BACKUP:
        site.file["volumes"]["data"] = {"x-skep": {"backup": {"while": "stopped"}}}
        assert site.deploy().has_succeeded
    return "shop_db" if road in roads.TRANSFERS else "shop_web"


def files_lost(site: Site, road: Road) -> None:
    [container] = site.containers(_service_ended_by(site, road))
    site.write_file(container, DATABASE)
    _ends_container(site, road, DATABASE)


def files_unseen(site: Site, road: Road) -> None:
    [container] = site.containers(_service_ended_by(site, road))
    site.write_file(container, DATABASE)
    probes = site.sim.world.probes
    for host in site.admin.engines:
        probes.hosts[host.name].error = "bind mounts are forbidden"
        probes.files.broken.add(host.name)
    site.web["image"] = "web:3"
    assert "--accept-loss" not in refused(site, road, "could not search.*Try again", *agreed(road))
    if road not in roads.TRANSFERS and site.policy is Policy.WRITTEN:
        passes(site, road, "--accept-loss shop_web")


def fill_undecided(site: Site, road: Road) -> None:
    """Two containers have a database at the path of a new volume."""
    web, volume = f"{site.name}_web", f"{site.name}_files"
    [first] = site.containers(web)
    site.write_file(first, "/database/db.sqlite3")
    site.admin.in_world(site.swarm.services.kill, first.id)
    site.sleep(10)
    site.write_file(site.containers(web)[0], "/database/db.sqlite3")
    site.web["volumes"].append("files:/database")
    refused(site, road, f"Choose one with `--fill {volume}=CONTAINER`", f"--accept-loss {web}")
    passes(site, road, f"--fill {volume}={first.id[:12]}")
    assert site.sim.world.probes.files.volume(site.home(volume), volume).keys() == {"db.sqlite3"}


def filled_mount_dropped(site: Site, road: Road) -> None:
    """A release has moved a database from beside the code into a volume, and the next change has no such mount."""
    site.web["environment"] = {"DB": DATABASE}
    assert site.deploy().has_succeeded
    site.write_file(site.containers("shop_web")[0], DATABASE)
    site.web.update(environment={"DB": "/database/db.sqlite3"}, volumes=["uploads:/uploads", "files:/database"])
    assert site.deploy().has_succeeded
    needs_its_name(site, road, "shop_web", "would start without its data, which is in volume shop_files")


def rescue_deleted(site: Site, road: Road) -> None:
    site.name = "rescue"
    passes(site, roads.RESCUE, "--yes")
    refused(site, road, "deletes its volumes.*add --yes")
    site.restic.repository.snapshots.clear()
    refused(site, road, "deleted with it, in rescue_data.*and its backup is gone.*--accept-loss rescue`", "--yes")
    passes(site, road, "--accept-loss rescue")


def _add_group(site: Site, group: object, fields: dict[str, object]) -> None:
    """Add a group, and a workload that writes on its machine."""
    files = controller.workload("files", 1) | fields
    Path("../workers.json").write_text(json.dumps([group, files]))
    site.skep("apply -f ../workers.json --wait")


def machine_destroyed(site: Site, road: Road) -> None:
    site.name = "lab"
    lab = controller.managers(1) | {"ID": "lab"}
    _add_group(site, lab, {"Cluster": "lab", "Mounts": ["files:/files"]})
    refused(site, road, "holds volume files.*--accept-loss files`", "--accept-loss other")
    passes(site, road, "--accept-loss files")


def data_left_on_host(site: Site, road: Road) -> None:
    fields: dict[str, object] = {"Mounts": ["/srv/files:/files"], "Constraints": ["node.role==worker"]}
    _add_group(site, own_hosts.workers(own_hosts.D), fields)
    if road is roads.APPLY:
        site.more_specs = [own_hosts.workers(own_hosts.E)]
    refused(site, road, f"only copy of the data of files.*--accept-loss {own_hosts.D}`", "--accept-loss other")
    passes(site, road, f"--accept-loss {own_hosts.D}")


def sandbox_opened(site: Site, road: Road) -> None:
    """A service with a way out is to meet production's data. Either of the two may come second."""
    way_out = {"x-skep": {"outside": True}}
    if road in roads.SANDBOXES:
        site.write_staging(db=way_out)
        needs_its_name(site, road, f"{site.name}_db", "would reach the outside")
        return
    site.name, site.source = "staging", "shop"
    site.write_staging(db=way_out)
    site.skep("deploy staging --yes")
    if road is roads.ROLLBACK:
        site.write_staging()
        site.skep("deploy staging --yes")
        needs_its_name(site, road, "staging_db", "would reach the outside")
    else:
        site.skep("stack backup staging --wait")
        refused(site, road, "staging_db can reach the outside.*--yes")


def second_writer(site: Site, road: Road) -> None:
    site.db["deploy"] = {"replicas": 2}
    needs_its_name(site, road, "shop_db", "destroys the database")


def broker_renamed(site: Site, road: Road) -> None:
    site.file["services"]["mq"] = mq = {"image": "web:1", "volumes": ["files:/var/lib/rabbitmq"], "hostname": "a"}
    passes(site, road)
    mq["hostname"] = "b"
    needs_its_name(site, road, f"{site.name}_mq", "would look for rabbit@b")


def compose_rules(site: Site, road: Road) -> None:
    """The key is added. The API's files cannot have it, so there it is removed."""
    settings = site.file.setdefault("x-skep", {})
    settings["compose"] = True
    if road is roads.API:
        assert site.deploy().has_succeeded  # no value changes
        del settings["compose"]
    site.web["environment"] = {"PASSWORD": "other"}
    needs_its_name(site, road, site.name, "x-skep.compose can change")


def outdated_failed_build(site: Site, road: Road) -> None:
    """The folder records a build that has failed, and its source has changed since."""
    site.file["services"]["app"] = app = {"build": "../../../shop", "command": ["exit 1"]}
    app["deploy"] = {"restart_policy": {"max_attempts": 1}}
    assert not road.take(site).has_succeeded
    site.skep("stack rollback shop --wait")  # beside a database, skep does not do that itself
    del app["command"]
    site.screen.commit_code("Fix the start")
    refused(site, road, "its source has changed since.*--accept-loss shop_app")
    passes(site, road, "--build")
