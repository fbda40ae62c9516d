"""The expectations that several rows share."""

import re

from tests.sim.guards.roads import RESTORES, Road
from tests.sim.guards.site import Policy, Site


def agreed(road: Road) -> tuple[str, ...]:
    """The flags with which a user answers the road's question."""
    return ("--yes",) if road in RESTORES else ()


def refused(site: Site, road: Road, cause: str, *flags: str) -> str:
    """The road fails with a cause that matches this pattern, and changes nothing. Returns its output."""
    before = site.state()
    outcome = road.take(site, *flags)
    assert not outcome.has_succeeded, outcome.told
    assert re.search(cause, outcome.told), outcome.told
    site.sleep(10)
    assert site.state() == before
    return outcome.told


def passes(site: Site, road: Road, *flags: str) -> str:
    """The road succeeds. Returns its output."""
    outcome = road.take(site, *flags)
    assert outcome.has_succeeded, outcome.told
    return outcome.told


def needs_its_name(site: Site, road: Road, name: str, cause: str) -> None:
    """The road is blocked until `--accept-loss` has this name. Another name is no consent.

    The consent costs a whole deploy and reads no policy, so it is given under only one.
    """
    refused(site, road, f"{cause}.*--accept-loss {name}`", f"--accept-loss {site.name}_other")
    if site.policy is Policy.WRITTEN:
        before = site.state()
        passes(site, road, f"--accept-loss {name}")
        assert site.state() != before
