"""The programs import no heavy library at their start or on their common path."""

import re
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

import pytest

from tests.conditions import until
from tests.infrakit.programs.running import bench
from tests.infrakit.programs.test_program import SCRIPTS

HEAVY = {
    *("aiodocker", "aiohttp", "cryptography", "fastapi", "jinja2", "libcloud", "prometheus_client", "pydantic"),
    *("rich", "ruamel", "starlette", "uvicorn", "websockets"),
}


def heavy(modules: Iterable[str]) -> set[str]:
    packages = {module.partition(".")[0] for module in modules}
    assert "httptools" in packages
    return packages & HEAVY


def test_no_program_imports_a_heavy_library_to_read_its_flags() -> None:
    programs = [target.partition(":")[0] for name, target in SCRIPTS.items() if name.startswith("infrakit-")]
    code = f"import sys, {', '.join(programs)}; print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout
    assert heavy(loaded.split()) == set()


async def test_the_life_of_a_group_imports_no_heavy_library(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPROFILEIMPORTTIME", "1")
    flavors = [{"Plugin": "vanilla", "Properties": {"Init": ["true"]}}]
    properties = {
        "Allocation": {"Size": 2},
        "Instance": {"Plugin": "file", "Properties": {"Note": "one"}},
        "Flavor": {"Plugin": "combo", "Properties": {"Flavors": flavors}},
    }
    with tempfile.TemporaryDirectory() as home, bench(Path(home)) as site:
        programs = {
            "group": ("group_default",),
            "file": ("instance_file", "--dir", f"{home}/m"),
            "vanilla": ("flavor_vanilla",),
            "combo": ("flavor_combo",),
            "swarm": ("flavor_swarm", "--host", f"unix://{home}/engine.sock"),
        }
        for name, (module, *flags) in programs.items():
            site.begin(module, name, *flags)
        for name in programs:
            site.wait(name)

        async def machines() -> int:
            return len(site.call("group", "Group.DescribeGroup", {"ID": "g"})["Description"]["Instances"])

        site.call("swarm", "Flavor.Validate", {"Properties": {"Type": "worker"}, "Allocation": {"Size": 1}})
        site.call("group", "Group.CommitGroup", {"Spec": {"ID": "g", "Properties": properties}})
        await until(machines, 2)
        site.call("group", "Group.DestroyGroup", {"ID": "g"})
        found = {name: heavy(re.findall(r"(?m)^import time:.*\| +(\S+)$", site.log(name))) for name in programs}
    assert found == {name: set() for name in programs}
