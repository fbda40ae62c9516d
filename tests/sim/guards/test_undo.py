"""The printed commands that take linked volumes to another node work as they are printed."""

import re
from pathlib import Path

from tests.sim.guards.site import Policy, Shape, installed_site


def test_the_undo_returns_linked_volumes_to_their_old_node(tmp_path: Path) -> None:
    with installed_site(tmp_path, Shape.FOLDER, Policy.WRITTEN) as site:
        volumes = ("shop_data", "shop_files")
        site.db["volumes"].append("files:/files")
        assert site.deploy().has_succeeded
        site.skep("stack backup shop --wait")
        site.add_row("shop_data", "after the backup")
        home, other, rows = site.home("shop_data"), site.other_host(), site.rows()
        site.skep(f"drain {home.name} --force")
        told = site.skep(f"stack restore shop --node {other.name} --yes --wait")
        assert ([*map(site.home, volumes)], "after the backup" in site.rows()) == ([other, other], False)

        site.skep(f"activate {home.name}")
        [undo] = re.findall(r"run: skep (stack stop shop .* stack start shop --wait)", told)
        for command in undo.split(" && skep "):
            site.skep(command)
        assert ([*map(site.home, volumes)], site.rows()) == ([home, home], rows)
        assert "volume pin shop_data" in undo


def test_the_advice_of_a_drain_and_of_its_problem_is_complete(tmp_path: Path) -> None:
    with installed_site(tmp_path, Shape.FOLDER, Policy.WRITTEN) as site:
        home, other = site.home("shop_data"), site.other_host()
        site.db["volumes"].append("files:/files")
        site.web["volumes"].append("files:/files")
        site.file["services"]["wiki"] = {
            "image": "web:1",
            "volumes": ["/srv/wiki:/pages"],
            "deploy": {"placement": {"constraints": ["node.labels.wiki==yes"]}},
            "x-skep": {"unsaved": ["/pages"]},
        }
        nodes = {node.host.name: node for node in site.swarm.nodes.values()}
        nodes[home.name].labels["wiki"] = "yes"
        assert site.deploy().has_succeeded
        nodes[other.name].labels["wiki"] = "yes"

        flags = "--accept-loss shop_wiki --force"
        assert flags in site.attempt(f"drain {home.name} --dry-run").told
        refusal = site.attempt(f"drain {home.name}").told
        assert re.search(f"shop_db: it would stop.*`{flags}`", refusal)
        site.skep(f"drain {home.name} {flags}")

        advice = re.findall(r"`skep (volume pin shop_data NODE [^`]+)`", site.skep("status"))[0]
        site.skep(advice.replace("NODE", other.name))
        assert {site.home(f"shop_{key}").name for key in ("data", "files", "uploads")} == {other.name}
