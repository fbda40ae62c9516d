"""A service's URL in plans, deploys and views."""

import pytest

from skep.model.spec import Key
from skep.planner.domains.watch import PROXY_LAG_S
from tests.sim.stack_project import Project, simulated

URL, WEB = "https://shop.test/up", Key.parse("workload/shop_web")


@simulated
async def test_a_url_is_planned_and_restarts_nothing(project: Project) -> None:
    await project.deploy()
    tasks = project.tasks()
    for settings, expected in (
        ({"url": f"{URL}?hunter2"}, ("x-skep.url", "added", URL)),
        ({"url": URL}, ("x-skep.url", "changed", "")),
        ({"url": URL, "connect_to": "proxy"}, ("x-skep.connect_to", "added", "proxy")),
        ({}, ("x-skep.url", "removed", "")),
    ):
        project.web["x-skep"] = settings
        plan = await project.deploy()
        field, view = plan.services[1].fields[0], await project.core.status.view(WEB)
        assert ((field.file_key, field.change, field.new), project.tasks()) == (expected, tasks)
        assert bool(view.url) == bool(settings)
        assert "hunter2" not in repr((plan, view, await project.core.status.history(Key.parse("stack/shop"), True)))


@pytest.mark.slow
@simulated
async def test_a_wrong_label_is_never_confirmed_or_rolled_back(project: Project) -> None:
    sim, urls, status = project.sim, project.core.urls, 200
    sim.url_probes.sites[URL] = lambda: status
    project.web["x-skep"] = {"url": URL}
    await project.deploy()
    await sim.clock.sleep(60)
    project.web["image"] = "web:2"
    await project.send()
    await sim.converged(300)
    assert [url.confirmed for url in await urls.probe(["shop_web", "shop_db"])] == [True]

    project.web["deploy"]["labels"] = {"port": "81"}
    await project.send(rollback_on_failure=True)
    seen_s = sim.clock.monotonic_s() + 17
    while sim.clock.monotonic_s() < seen_s:
        assert not (await urls.probe(["shop_web"]))[0].confirmed or "port" not in labels(project)
    status = 502
    assert (await urls.probe(["shop_web"]))[0].detail == "HTTP 502"
    await sim.clock.sleep(900)
    assert [problem.reason for problem in await project.core.status.problems()] == ["UrlFailing"]
    assert labels(project)["port"] == "81"

    del project.file["services"]["web"]
    await project.send(prune=True)
    await project.settle()
    assert (await project.core.status.problems(), [*await sim.store.list("url/")]) == ((), [])


@pytest.mark.parametrize(("stop_s", "confirmed_s"), [(15, 0), (600, PROXY_LAG_S)])
def test_an_old_container_confirms_no_url(stop_s: float, confirmed_s: float) -> None:
    async def body(project: Project) -> None:
        sim = project.sim
        sim.url_probes.sites[URL] = lambda: 200
        project.web |= {"x-skep": {"url": URL}, "deploy": {"update_config": {"order": "start-first"}}}
        await project.deploy()
        await sim.clock.sleep(60)
        project.swarm.services.stop_times_s["shop_web"] = stop_s
        project.web["image"] = "web:2"
        await project.send()
        await sim.clock.sleep(2)
        while not (await project.core.status.view(WEB)).converged:
            await sim.clock.sleep(0.5)
        converged_s = sim.clock.monotonic_s()
        while not (await project.core.urls.probe(["shop_web"]))[0].confirmed:
            assert sim.clock.monotonic_s() - converged_s < PROXY_LAG_S + 2
        running = [task for task in project.swarm.services.named("shop_web").tasks if task.state == "running"]
        assert len(running) == (2 if confirmed_s else 1)
        assert sim.clock.monotonic_s() - converged_s >= confirmed_s

    simulated(body)()


def labels(project: Project) -> dict[str, str]:
    return project.swarm.services.named("shop_web").spec["Labels"]
