"""The listing of the site without its sandboxes."""

import json
from dataclasses import replace

from skep.controller.state.sandboxes import production_of, production_specs
from skep.controller.state.specs import Author, SpecCatalog
from skep.model.sandboxes import Sandbox
from skep.model.spec import Kind
from skep.specs.canonical import to_json
from skep.store.memory import MemoryStore
from tests.sim.stack_files import service, shop


def stack_text(name: str, volumes: list[str], sandbox: Sandbox | None) -> bytes:
    mounts = [{"Type": "volume", "Source": volume, "Target": f"/{volume}"} for volume in volumes]
    stack = shop(service("db", Mounts=mounts))
    text = to_json(replace(stack, contents=replace(stack.contents, sandbox=sandbox))).decode()
    return text.replace(json.dumps("shop"), json.dumps(name)).replace("shop_", f"{name}_").encode()


async def test_a_volume_that_a_sandbox_shares_stays_in_production() -> None:
    catalog = SpecCatalog(MemoryStore(), 3)
    for name, volumes, sandbox in (("shop", ["files"], None), ("beta", ["files", "own"], Sandbox("other"))):
        await catalog.write(
            replace(shop().key, name=name), stack_text(name, volumes, sandbox), Author("ann", 0), uid=name
        )
    production = await production_of(catalog)
    assert [document.key.name for document in await production_specs(catalog)] == ["shop"]
    assert production.left_out == {(Kind.STACK, "beta"), (Kind.WORKLOAD, "beta_db"), ("volume", "own")}
