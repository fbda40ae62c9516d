"""The speed of the web page in Chromium.

Run with `.venv/bin/python -m bench.web [fleet] [kill]`. `fleet` draws 1,000 simulated nodes with 30,000 replicas.
`kill` needs root: it kills real containers, and waits for each change on the page. Exits 1 if a limit is missed.
"""

import json
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from playwright.sync_api import Browser, Page, expect
from tests.cli.top.overviews import troubled
from tests.e2e.log_follower import spec
from tests.e2e.machine import docker
from tests.e2e.operations.test_exec import serving
from tests.e2e.skep import Skep
from tests.e2e.specs import quickstart
from tests.e2e.world import World
from tests.engines.host import host_engine
from tests.web.browser import checked_page, chromium, visit
from tests.web.scripted import ScriptedSite, in_stacks, scripted_site

from bench.table import Row, told
from skep.model.views.overview import Overview, ReplicaState

LOADS, UPDATES, KILLS = 7, 50, 5
CHANGED_REPLICAS = 20
BROWSER_START_MS = 1500
"""A new profile starts processes of its own, which would compete with the page for the CPU."""

AFTER_PAINT = "const afterPaint = (then) => requestAnimationFrame(() => setTimeout(then));"

FIRST_PAINT = f"""{AFTER_PAINT}
window.painted = new Promise((resolve) => new MutationObserver((_, observer) => {{
    if (!document.querySelector(".tiles .replica")) return;
    observer.disconnect();
    afterPaint(() => resolve(performance.now()));
}}).observe(document, {{subtree: true, childList: true}}));"""

DOWNLOAD = """async () => {
    const start = performance.now();
    await (await fetch("/v1/overview", {headers: {Authorization: `Bearer ${localStorage["skep.key"]}`}})).json();
    return performance.now() - start;
}"""

TIME_UPDATES = f"""async () => {{
    {AFTER_PAINT}
    const {{store}} = await import("/web/core/store.js");
    const apply = store.apply.bind(store);
    let start;
    store.apply = (update) => {{ start = performance.now(); apply(update); }};
    window.updates = [];
    store.subscribe(() => {{
        const script = performance.now() - start;
        afterPaint(() => updates.push([script, Date.now()]));
    }});
}}"""

SCROLL = """async () => {
    const frames = [];
    for (let last = await new Promise(requestAnimationFrame); scrollY + innerHeight < document.body.scrollHeight - 1;) {
        scrollBy(0, 30);
        const now = await new Promise(requestAnimationFrame);
        frames.push(now - last);
        last = now;
    }
    return frames;
}"""

WATCH_REPLICA = f"""async (id) => {{
    {AFTER_PAINT}
    const {{store}} = await import("/web/core/store.js");
    const before = JSON.stringify(store.replicas.get(id)), done = new AbortController();
    window.shown = new Promise((resolve) => store.subscribe(() => {{
        if (JSON.stringify(store.replicas.get(id)) === before) return;
        done.abort();
        afterPaint(() => resolve(Date.now()));
    }}, done.signal));
}}"""


def first_paint(browser: Browser, site: ScriptedSite) -> list[Row]:
    """From the request to the first frame with replicas, with an empty cache."""
    paints, downloads = [], []
    for _ in range(LOADS):
        with checked_page(browser) as page:
            page.add_init_script(FIRST_PAINT)
            page.wait_for_timeout(BROWSER_START_MS)
            page.goto(site.link(), wait_until="commit")
            paints.append(page.evaluate("window.painted"))
            downloads.append(page.evaluate(DOWNLOAD))
    paint_ms = statistics.median(paints)
    return [
        Row("first paint", "ms", paint_ms, limit=1000),
        Row("first paint, against fetching the data", "ms", paint_ms, statistics.median(downloads)),
    ]


def updates(page: Page, site: ScriptedSite, overview: Overview) -> list[Row]:
    """Each update changes replicas that are on the screen."""
    page.evaluate(TIME_UPDATES)
    visible = [one for one in overview.replicas if one.node in {f"wkr-{n}" for n in range(11, 31)}]
    sent_ms = []
    for number in range(UPDATES):
        state = ReplicaState.RUNNING if number % 2 else ReplicaState.OLD
        sent_ms.append(time.time() * 1000)
        site.update(replicas=[replace(one, state=state) for one in visible[:CHANGED_REPLICAS]])
        page.wait_for_function("(count) => updates.length > count", arg=number)
    script_ms, painted_ms = zip(*page.evaluate("updates"), strict=True)
    latencies = [painted - sent for sent, painted in zip(sent_ms, painted_ms, strict=True)]
    return [
        Row(f"update of {CHANGED_REPLICAS} replicas: script, median", "ms", statistics.median(script_ms)),
        Row("from the server to the screen: median", "ms", statistics.median(latencies)),
        Row(f"from the server to the screen: slowest of {UPDATES}", "ms", max(latencies), limit=300),
    ]


def scrolling(page: Page) -> list[Row]:
    """Scroll to the end at 1,800 pixels a second. A frame lasts 16.7 ms."""
    frames = page.evaluate(SCROLL)
    return [
        Row("scrolling: median frame", "ms", statistics.median(frames), limit=17),
        Row("scrolling: 95th percentile", "ms", statistics.quantiles(frames, n=20)[-1], limit=34),
        Row(f"scrolling: slowest of {len(frames)} frames", "ms", max(frames)),
    ]


def fleet(browser: Browser) -> list[Row]:
    """The page with 1,000 nodes, 1,205 services and 30,000 replicas."""
    overview = in_stacks(troubled(workers=997, more_services=1199), 40)
    with tempfile.TemporaryDirectory() as directory, scripted_site(Path(directory), overview) as site:
        rows = first_paint(browser, site)
        with checked_page(browser) as page:
            visit(page, site.link())
            expect(page.locator(".recent-events li").first).to_be_attached()
            return [*rows, *updates(page, site, overview), *scrolling(page)]


def kills(browser: Browser, skep: Skep, where: str, engines: Callable[[], list[Path]]) -> list[Row]:
    """Kill each replica once, because a second exit would start a back-off. Docker's `die` event is the alternative."""
    skep.apply(spec("victim", "sleep 3600", KILLS))
    listing = ("ps", "--filter", "name=victim", "--format={{.ID}} {{.Names}}")
    containers = [(engine, *line.split()) for engine in engines() for line in docker(engine, *listing).splitlines()]
    to_page, to_event = [], []
    with checked_page(browser) as page:
        visit(page, skep.run("open", "--print").strip())
        for engine, id, name in containers:
            skep.run("wait", "victim")
            page.evaluate(WATCH_REPLICA, ".".join(name.split(".")[:2]))
            start_s = time.time()
            docker(engine, "kill", id)
            shown_ms = page.evaluate("window.shown")
            span = (f"--since={start_s}", f"--until={time.time()}", f"--filter=container={id}", "--format={{json .}}")
            events = map(json.loads, docker(engine, "events", *span).splitlines())
            times_ms = {event["Action"]: event["timeNano"] / 1e6 for event in events}
            to_page.append(shown_ms - times_ms["kill"])
            to_event.append(times_ms["die"] - times_ms["kill"])
    delays = [shown - event for shown, event in zip(to_page, to_event, strict=True)]
    medians = statistics.median(to_page), statistics.median(to_event)
    return [
        Row(f"{where}: from the kill to the page, against Docker's event", "ms", *medians),
        Row(f"{where}: from that event to the page, median", "ms", statistics.median(delays)),
    ]


def kill(browser: Browser) -> list[Row]:
    """Killed containers on a plain Engine, and on a Swarm of three nodes."""
    with host_engine() as engine:
        with serving(engine, engine.endpoint) as skep:
            skep.run("image", "example")
            rows = kills(browser, skep, "plain Engine", lambda: [engine.folder / "docker.sock"])
        skep = Skep(engine, "10.40.0")
        try:
            skep.start()
            skep.apply(quickstart(skep))
            world = World(skep)
            return rows + kills(browser, skep, "Swarm", lambda: [world.socket(one) for one in world.machines()])
        finally:
            skep.remove()


def main() -> int:
    """Print the figures, and return 1 if a limit is missed."""
    parts = {"fleet": fleet, "kill": kill}
    names = sys.argv[1:] or list(parts)
    if not set(names) <= parts.keys():
        sys.exit("usage: python -m bench.web [fleet] [kill]")
    with chromium() as browser:
        rows = [row for name in names for row in parts[name](browser)]
    print(told(rows))
    return 0 if all(row.held for row in rows) else 1


if __name__ == "__main__":
    sys.exit(main())
