"""The written proxy in installs and rebuilds, and the single proxy of 0.4.0 with its backed-up certificates."""

import asyncio
import copy
import shutil
from itertools import count
from pathlib import Path

import pytest

from skep.cli.install.repositories import deliver_repositories
from skep.installation.proxy_stack import PROXY_FILE
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferRequest
from tests.fakes.restic import REPOSITORY
from tests.sim.installation.test_folder_stacks import WEB
from tests.sim.installation.test_rebuild import Admin, new_site
from tests.sim.maintenance.test_domain_checks import CERTIFICATES, NEW, OLD

pytestmark = pytest.mark.slow

POLICY = f'x-skep: {{backup: {{to: {REPOSITORY.name}, schedule: "0 * * * *", drill: "30 * * * *", while: running}}}}\n'


def write_folder(admin: Admin, proxy: str) -> None:
    """Leave only the proxy in the folder."""
    shutil.rmtree(admin.folder.stacks_path)
    (admin.folder.path / PROXY_FILE).parent.mkdir(parents=True)
    (admin.folder.path / PROXY_FILE).write_text(proxy.replace("traefik:v3.7", "web:1"))


def back_up_old_proxy(admin: Admin) -> None:
    async def back_up() -> None:
        await admin.site.core.sets.start(StackTransferRequest(StackTransferKind.BACKUP, "proxy", "ann"))
        assert (await admin.site.core.sets.get("proxy", wait_s=600)).state == "succeeded"

    write_folder(admin, OLD + POLICY)
    assert not deliver_repositories(admin, admin.settings)
    admin.install()
    for host in admin.engines:
        if CERTIFICATES in host.volumes:
            admin.in_world(admin.restic.write, host, CERTIFICATES, "key")
    admin.run(back_up())


@pytest.mark.parametrize("policy", ["", POLICY], ids=["plain", "policy kept"])
def test_the_new_file_leaves_no_pin_or_problem(tmp_path: Path, policy: str) -> None:
    with new_site(tmp_path) as admin:
        back_up_old_proxy(admin)
        write_folder(admin, NEW + policy)
        admin.install()
        admin.run(asyncio.sleep(3 * 3600))
        assert admin.get("/v1/overview")["problems"] == []
        assert admin.run(admin.site.core.pins.stored("managers")) == {}


@pytest.mark.parametrize(("proxy", "restored"), [(OLD + POLICY, True), (NEW, False)], ids=["0.4.0", "new"])
def test_a_rebuild_waits_for_no_certificate(tmp_path: Path, proxy: str, restored: bool, capsys) -> None:
    for name in ("lost", "new"):
        (tmp_path / name).mkdir()
    with new_site(tmp_path / "lost") as lost:
        back_up_old_proxy(lost)
        repository = copy.deepcopy(lost.restic.repository)
    with new_site(tmp_path / "new") as admin:
        admin.restic.repositories[REPOSITORY.url] = repository
        admin.restic.numbers = count(10**6)
        write_folder(admin, proxy)
        admin.write("blog", web=WEB | {"x-skep": {"domain": "blog.test", "port": 80}})
        capsys.readouterr()
        admin.rebuild()
        output = capsys.readouterr()
        assert ("ready blog" in admin.steps, CERTIFICATES in output.out + output.err) == (True, restored)
        assert "`skep restart proxy`" in "\n".join(admin.rebuilder().resume_advice())


@pytest.mark.parametrize(
    ("service", "is_advised"),
    [
        ({"image": "web:1"}, False),
        ({"image": "traefik:v3.7"}, True),
        ({"image": "traefik:v3.7", "command": ["--providers.file.filename=/tls.yaml"]}, False),
    ],
)
def test_a_restart_is_advised_only_if_it_may_order(tmp_path: Path, service: dict, is_advised: bool) -> None:
    with new_site(tmp_path) as admin:
        admin.write("edge", web=service | {"ports": ["443:443"]})
        assert ("restart edge" in "\n".join(admin.rebuilder().resume_advice())) == is_advised


@pytest.mark.parametrize(
    ("flag", "is_named"),
    [
        ("--certificatesResolvers.le.acme.tlsChallenge=true", True),
        ("--certificatesResolvers.le.acme.caServer=https://acme-v02.api.letsencrypt.org/directory", True),
        ("--certificatesResolvers.le.acme.caServer=https://acme-staging-v02.api.letsencrypt.org/directory", False),
        ("--providers.file.filename=/tls.yaml", False),
    ],
)
def test_the_weekly_limit_is_named_only_for_lets_encrypt(tmp_path: Path, flag: str, is_named: bool) -> None:
    with new_site(tmp_path) as admin:
        admin.write("edge", web={"image": "traefik:v3.7", "command": [flag], "ports": ["443:443"]})
        assert ("five certificates a week" in "\n".join(admin.rebuilder().resume_advice())) == is_named
