"""The charts of services and machines in a real browser."""

import re
from unittest.mock import AsyncMock, patch
from urllib.parse import quote

import pytest
from playwright.sync_api import Page, expect

from skep.api.access import Role
from skep.model.docker.engine import Compute
from skep.model.domains.domain_history import Annotation, AnnotationKind, DomainHistoryView
from skep.model.domains.requests import RequestsView
from skep.model.views.charts import STEP_S, Chart, ChartsView, Quantity
from tests.web.looks import assert_usable_in_all_looks
from tests.web.site import Site

pytestmark = pytest.mark.slow


def test_a_viewer_sees_the_charts_of_services_and_machines(page: Page, site: Site) -> None:
    site.skip(3 * STEP_S)
    site.open(page, "#/service/web", Role.VIEWER)
    expect(page.get_by_role("region", name="Last 24 hours")).to_contain_text(re.compile(r"since [\d-]+ \d\d:\d\d"))
    expect(page.locator(".chart-value")).to_contain_text(["peak 0.2 cores at", "peak 200 MiB at"])
    page.evaluate("hash => location.hash = hash", f"#/machine/{quote(site.node_of('web.1').id, safe='')}")
    expect(page.get_by_role("region", name="Last 24 hours")).to_contain_text("The sum over all containers.")
    expect(page.get_by_role("slider")).to_have_count(2)


def test_gaps_stay_empty_and_one_cursor_reads_all_charts(page: Page, site: Site) -> None:
    cpus = Chart(Quantity.CPUS, "", (0, None, 1.5), ())
    response = Chart(Quantity.RESPONSE, "shop.test", (0.02, None, 2.5), (2,))
    values = page.locator(".chart-value")
    with patch.object(site.core.charts, "view", AsyncMock(return_value=ChartsView(1.8e9, STEP_S, (cpus, response)))):
        site.open(page, "#/service/web")
        expect(values).to_contain_text(["peak 1.5 cores", "peak ≥ 2.5 s"])
        expect(page.locator(".chart-complete").first).to_have_attribute("d", re.compile(r"^M0 [^M]+M2 [^M]+$"))
        slider = page.get_by_role("slider", name="Response time of shop.test")
        slider.scroll_into_view_if_needed()
        columns = slider.locator(".chart-complete, .chart-partial")
        left, right = (column.bounding_box() for column in columns.all())
        assert left
        assert right
        page.mouse.move((left["x"] + left["width"] + right["x"]) / 2, right["y"] + right["height"] / 2)
        expect(values).to_contain_text(["no sample", "no sample"])
        slider.press("ArrowLeft")
        expect(values).to_contain_text(["0 cores", "20 ms"])
        assert_usable_in_all_looks(page)


@pytest.mark.parametrize("count", [1, 12])
def test_a_short_history_has_narrow_columns_at_the_right(page: Page, site: Site, count: int) -> None:
    memory = Chart(Quantity.MEMORY, "", tuple((100 + step) * 2**20 for step in range(count)), ())
    with patch.object(site.core.charts, "view", AsyncMock(return_value=ChartsView(1.8e9, STEP_S, (memory,)))):
        site.open(page, "#/service/web")
        plot = page.locator(".chart-plot svg").bounding_box()
        columns = page.locator(".chart-complete").bounding_box()
        assert plot
        assert columns
        assert columns["width"] / count < plot["width"] / 40
        assert columns["x"] + columns["width"] == pytest.approx(plot["x"] + plot["width"], abs=1)
        page.locator(".chart-complete").hover(position={"x": 2, "y": columns["height"] - 2})
        expect(page.locator(".chart-value")).to_have_text(re.compile("^100 MiB at"))
        assert len(set(page.locator(".chart-axis span").all_inner_texts())) == 5


def test_a_leader_without_samples_says_so(page: Page, site: Site) -> None:
    with patch.object(site.core.charts, "view", AsyncMock(return_value=ChartsView())):
        site.open(page, "#/service/web")
        expect(page.get_by_role("region", name="Last 24 hours")).to_contain_text("No samples yet")


def test_a_day_of_requests_is_drawn_beside_the_releases(page: Page, site: Site) -> None:
    requests = tuple(None if 40 < step < 50 else 5 * min(step, 300 - step) for step in range(288))
    failures = tuple(count and 96 * (200 < step <= 220) for step, count in enumerate(requests))
    charts = (
        Chart(Quantity.CPUS, "", (0.05,) * 288, ()),
        Chart(Quantity.RESPONSE, "shop.test", (0.02,) * 288, ()),
        Chart(Quantity.REQUESTS, "shop.test", requests, (287,)),
        Chart(Quantity.FAILURES, "shop.test", failures, (287,)),
    )
    texts = {-9: "Too old", 200: "Release of shop, generation 2", 220: "Rollback of shop, generation 3"}
    releases = tuple(Annotation(1.8e9 + step * STEP_S, AnnotationKind.RELEASE, text) for step, text in texts.items())
    hour = RequestsView("shop.test", "web", cause="skep knows no proxy to ask", down_minutes=1, turned_away=55)
    history = DomainHistoryView("shop.test", "web", 1.9e9, annotations=releases, requests=hour)
    with (
        patch.object(site.core.charts, "view", AsyncMock(return_value=ChartsView(1.8e9, STEP_S, charts))),
        patch.object(site.core.domain_histories, "views", AsyncMock(return_value=(history,))),
    ):
        site.open(page, "#/service/web", Role.VIEWER)
        day = page.get_by_role("region", name="Last 24 hours")
        slider = page.get_by_role("slider", name="Failed requests of shop.test")
        expect(slider.locator(".chart-release").first).to_have_attribute("d", "M201.00 0V100")
        expect(slider.locator(".chart-failed")).to_have_attribute("d", re.compile("^M201 "))
        expect(day).to_contain_text(f"Requests are not measured now: {hour.cause}")
        expect(day).to_contain_text("The charts lack the requests turned away then: 55, to any name.")
        expect(day).to_contain_text(texts[220])
        slider.press("ArrowLeft")
        expect(day).to_contain_text(texts[200])
        assert_usable_in_all_looks(page)


def test_the_columns_have_the_heights_and_the_values_of_the_measurements(page: Page, site: Site) -> None:
    [replica] = site.call(site.core.replicas.running, "shop_db")
    for cores, mebibytes in ((0.5, 400), (1, 100)):
        site.engines.uses[replica.container] = Compute(int(cores * 10**9), mebibytes << 20)
        site.skip(3 * STEP_S)
    site.open(page, "#/service/shop_db")
    values = page.locator(".chart-value")
    expect(values).to_contain_text(["peak 1 core at", "peak 400 MiB at"])
    page.get_by_role("slider", name="Memory").press("End")
    expect(values).to_have_text([re.compile("^1 core at"), re.compile("^100 MiB at")])
    outline = page.get_by_role("slider", name="Memory").locator(".chart-complete").get_attribute("d") or ""
    heights = [float(height) for height in re.findall(r"v-([\d.]+)", outline)]
    assert heights[-1] == pytest.approx(max(heights) / 4, abs=0.1)
