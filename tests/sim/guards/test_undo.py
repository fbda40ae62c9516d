"""The printed undo of a restore that has taken volumes to another node works as it is printed."""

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
