"""Take the README's screenshots of the web page, on a real Swarm of three nodes. Needs root.

.venv/bin/python -m scripts.screenshots
"""

import json
from pathlib import Path

from tests.e2e.skep import Skep
from tests.e2e.specs import changed, document, quickstart

DEMO = Path(__file__).with_name("demo")
IMAGES = (
    *("shop/frontend:5.1", "shop/api:2.3", "shop/api:2.4", "shop/db:16", "shop/search:8.1", "shop/mailer:1.2"),
    *("ops/agent:1.8", "ops/metrics:3.2", "ops/proxy:3.0", "ops/proxy:3.1"),
)
PROXY = "{Name: proxy, Image: 'ops/proxy:VERSION', Count: 3, Updating: {Delay: 2h, ProgressDeadline: 8h}}"
MAILER = "{Name: mailer, Image: 'shop/mailer:1.2', Count: 2}"
SEARCH = "{Name: search, Image: 'shop/search:8.1', Count: 1, Constraints: ['node.labels.disk==ssd']}"


def populate(skep: Skep) -> None:
    """Form a Swarm with two stacks, an unplaceable workload, a slow rollout and a paused workload."""
    skep.run("image", "example")
    for image in IMAGES:
        skep.engine.docker("tag", "skep/web:1", image)
    specs = changed(quickstart(skep), "[skep/web:1]", json.dumps(["skep/web:1", *IMAGES]), 2)
    groups = [document(specs, "ID: managers"), document(specs, "ID: workers")]
    skep.apply("\n---\n".join([*groups, MAILER, PROXY.replace("VERSION", "3.0")]))
    shop = (DEMO / "shop.yaml").read_text()
    deploy = ("stack", "deploy", "--wait", "-c", "-")
    skep.run(*deploy, "monitoring", text=(DEMO / "monitoring.yaml").read_text())
    skep.run(*deploy, "shop", text=changed(shop, "api:2.4", "api:2.3", 1))
    skep.run(*deploy, "shop", "--why", "faster checkout", text=shop)
    skep.run("workload", "pause", "mailer", "--why", "release freeze during the newsletter")
    skep.changes("\n---\n".join([SEARCH, PROXY.replace("VERSION", "3.1")]))
