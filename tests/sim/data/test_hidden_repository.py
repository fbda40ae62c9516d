"""restic's errors quote the address of its repository, and no route of a viewer passes that on."""

import re

from skep.api.app import create_api
from skep.controller.control_plane import ControlPlane
from tests.sim.api.test_hidden_values import ROUTES, as_viewer
from tests.sim.data.transfer_run import BACKUP, Shop, with_shop
from tests.sim.database import VOLUME

HOST = "backups.test"
NAMES = {"volumes": VOLUME, "workloads": "shop_db", "stacks": "shop", "groups": "workers", "clusters": "managers"}


async def read_by_a_viewer(core: ControlPlane) -> str:
    app, texts = create_api(core), []
    for route in ROUTES:
        path = route.removeprefix("GET ").replace("{transfer}", "latest")
        named = re.sub("{.*?}", NAMES[path.split("/")[2]], path) if "{" in path else path
        texts.append((await as_viewer(app, named))[1])
    return "\n".join(texts)


def test_a_viewer_sees_why_a_backup_failed_but_not_where_it_went() -> None:
    async def check(shop: Shop) -> None:
        await shop.open()
        shop.restic.repository.cut = True
        await shop.start(BACKUP)
        failed = await shop.result(within_s=3600)
        await shop.sim.clock.sleep(20)
        assert any(HOST in str(line) for _, lines in shop.restic.logs.values() for line in lines)
        seen = await read_by_a_viewer(shop.core)
        assert (failed.state, failed.id in seen, "BackupFailed" in seen, HOST in seen) == ("failed", True, True, False)

    with_shop(check, overview=True)()
