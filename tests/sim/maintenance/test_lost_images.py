"""A checkup lists the running images that their registry has lost."""

import pytest

from skep.model.docker.lookups import LookupFailure
from tests.sim.controller import workload
from tests.sim.maintenance.test_cleaning import Site, on_site


@pytest.mark.parametrize(
    ("deleted", "failure", "detail"),
    [
        ("app:1", None, ""),
        ("app:1@sha256:old", None, "no longer has the running digest old"),
        ("", LookupFailure.SILENT, ""),
        ("", LookupFailure.FAILING, ""),
        ("", LookupFailure.REFUSED, "has lost the running digest old, or denies the server access to it"),
    ],
)
def test_the_running_digest_counts_and_not_its_tag(deleted: str, failure: LookupFailure | None, detail: str) -> None:
    async def body(site: Site) -> None:
        site.world.registry["app:1"] = "sha256:old"
        for host in site.hosts:
            host.images["app:1"] = "sha256:old"
        await site.sim.apply(workload("web", 1, "app:1"), workload("worker", 0, "app:1"))
        await site.sim.converged(60)
        site.world.registry |= {"app:1": "sha256:new", deleted: ""}
        site.world.registry_failure = failure
        gaps = (await site.core.doctor.examine("prod")).gaps
        assert [*map(str, gaps)] == ([f"image app:1 of web, worker: its registry {detail}"] if detail else [])

    on_site(body, check_s=0)
