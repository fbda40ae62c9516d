"""Installs of a Compose file whose `./folder` is a volume or has settings, and whose ports are open."""

from pathlib import Path

import pytest

from skep.cli.install.stacks.plan import plan_stacks
from skep.cli.terminal.errors import CommandError
from tests.installation.folders import make_old
from tests.sim.installation.test_folder_stacks import DEPLOYED, WEB, Laptop, laptop
from tests.sim.installation.test_new_defaults import switch

__all__ = ["laptop"]

KEY = {"x-skep": {"compose": True}}
MOUNTING = {**WEB, "volumes": ["./data:/data"]}


def add_file(laptop: Laptop, name: str = "README") -> Path:
    file = laptop.folder.stacks_path / "shop/data" / name
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text("text")
    return file


def sources(laptop: Laptop) -> list[str | None]:
    spec = laptop.project.swarm.services.named("shop_web").spec
    return [mount.get("Source") for mount in spec["TaskTemplate"]["ContainerSpec"]["Mounts"]]


def test_new_defaults_and_a_file_never_turn_a_volume_into_configs(laptop: Laptop) -> None:
    make_old(laptop.folder)
    laptop.write("shop", web=MOUNTING, top=KEY)
    laptop.install()
    add_file(laptop)
    switch(laptop)
    with pytest.raises(CommandError, match=r"add `path\.data: {name: shop_path\.data}`"):
        laptop.install()
    assert sources(laptop) == ["shop_path.data"]

    laptop.write("shop", web=MOUNTING, top={**KEY, "volumes": {"path.data": {"name": "shop_path.data"}}})
    assert "restarts 1 replica" in laptop.plan()
    assert laptop.install() == DEPLOYED
    assert sources(laptop) == ["shop_path.data"]
    assert laptop.plan() == ""


def test_a_named_volume_does_not_give_way_to_configs(laptop: Laptop) -> None:
    laptop.write("shop", web={**WEB, "volumes": ["data:/data"]}, top={**KEY, "volumes": {"data": {}}})
    laptop.install()
    add_file(laptop)
    laptop.write("shop", web=MOUNTING, top=KEY)
    with pytest.raises(CommandError, match="would no longer have the data of volume shop_data"):
        laptop.install()


@pytest.mark.slow
def test_a_blocked_plan_has_its_warnings_but_no_notes(laptop: Laptop) -> None:
    laptop.write("shop", web=MOUNTING, top=KEY)
    laptop.install()
    laptop.write("shop", web={**WEB, "volumes": ["./other:/data"], "ports": ["222:22"], "cpu_shares": 2}, top=KEY)
    plan = laptop.plan()
    assert "Blocked: " in plan
    assert "only the limits of deploy.resources" in plan
    assert "Note: " not in plan


def test_settings_take_one_line_and_never_become_an_empty_volume(laptop: Laptop) -> None:
    files = [add_file(laptop, name) for name in ("a", "b/c")]
    laptop.write("shop", web=MOUNTING, top=KEY)
    notes = [line.strip() for line in laptop.plan().splitlines() if "Note: ./" in line]
    assert notes == ["Note: ./data becomes configs, which are read-only"]
    assert laptop.plan().count("becomes configs") == 1
    assert laptop.install() == DEPLOYED
    for file in files:
        file.unlink()
    with pytest.raises(CommandError, match="check that git does not ignore them"):
        laptop.install()


@pytest.mark.slow
def test_the_first_plan_and_later_ones_list_the_ports_once(laptop: Laptop) -> None:
    laptop.write("shop", web={**WEB, "ports": ["222:22", "127.0.0.1:81:80"]}, top=KEY)
    first = "\n".join(plan_stacks(None, laptop.read(), is_new=True).lines)
    for plan in (first, laptop.plan()):
        assert plan.count("Note: ports open to everybody who can reach the hosts: 222 of shop_web") == 1
        [left_out] = (line.strip() for line in plan.splitlines() if "ports left out" in line)
        assert left_out.startswith("Note: ")


@pytest.mark.slow
def test_only_a_plan_that_sets_ports_repeats_the_left_out_ones(laptop: Laptop) -> None:
    web = {**WEB, "ports": ["222:22", "127.0.0.1:81:80"]}
    laptop.write("shop", web=web, top=KEY)
    laptop.install()
    laptop.write("shop", web={**web, "environment": ["A=1"]}, top=KEY)
    assert "ports open to everybody" in laptop.plan()
    assert "ports left out" not in laptop.plan()
    laptop.write("shop", web={**web, "ports": ["127.0.0.1:222:22"]}, top=KEY)
    assert "ports left out" in laptop.plan()
