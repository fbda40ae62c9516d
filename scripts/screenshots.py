"""Take the README's screenshots of the web page, on a real Swarm of three nodes. Needs root.

.venv/bin/python -m scripts.screenshots [DIRECTORY]

With a directory, it saves every screen there instead: light and dark, at desktop and phone width.
"""

import json
import os
import sys
from itertools import product
from pathlib import Path

from playwright.sync_api import Browser, ViewportSize, expect
from tests.e2e.skep import Skep
from tests.e2e.specs import changed, document, quickstart
from tests.engines.host import host_engine
from tests.web.browser import DESKTOP, PHONE, checked_page, chromium, visit

DEMO = Path(__file__).with_name("demo")
README_IMAGES = Path(__file__).parents[1] / "docs" / "images"
SCREENS = ("overview", "service/shop_api", "service/search", "stack/shop", "group/workers", "apply/workload/mailer")
SETTLE_MS = 3000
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


def take(browser: Browser, link: str, screen: str, theme: str, viewport: ViewportSize, path: Path) -> None:
    """Wait until the use of the nodes is measured, and save one screen."""
    with checked_page(browser, viewport=viewport, color_scheme=theme, device_scale_factor=1.5) as page:
        visit(page, link)
        expect(page.locator(".node-load .sr-only")).to_have_count(0)
        page.goto(f"{link.partition('#')[0]}#/{screen}")
        page.wait_for_timeout(SETTLE_MS)
        page.screenshot(path=path, full_page=viewport is PHONE)


def main() -> None:
    """Form the Swarm, take the screenshots, and remove everything."""
    os.environ["FONTCONFIG_FILE"] = str(DEMO.absolute() / "fonts.conf")
    with host_engine() as engine, chromium() as browser:
        skep = Skep(engine, "10.20.0")
        try:
            skep.start()
            populate(skep)
            link = skep.run("open", "--print").strip()
            if not sys.argv[1:]:
                take(browser, link, "overview", "light", DESKTOP, README_IMAGES / "web-overview.png")
                take(browser, link, "service/shop_api", "dark", DESKTOP, README_IMAGES / "web-service.png")
                return
            for screen, theme, viewport in product(SCREENS, ("light", "dark"), (DESKTOP, PHONE)):
                name = f"{screen.replace('/', '-')}-{theme}-{viewport['width']}.png"
                take(browser, link, screen, theme, viewport, Path(sys.argv[1]) / name)
        finally:
            skep.remove()


if __name__ == "__main__":
    main()
