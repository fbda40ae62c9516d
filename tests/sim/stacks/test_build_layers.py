"""Copies of builds send only the missing layers, and leave each node with a whole image."""

from collections import defaultdict
from unittest.mock import patch

from skep.model.builds.layers import ARRIVING, is_temporary, leaving_repository
from tests.fakes.engine_local import LocalCalls
from tests.sim.stacks.test_builds import ONE, THREE, TWO, Site, story

WHOLE = ["base", "code"]


def build(site: Site, image: str, base: str = "base") -> None:
    site.build(image)
    site.hosts[1].images[image] = f"{base}+code/{image}"


async def release(site: Site, image: str) -> list[list[str]]:
    """Returns the layers that were exported to each of the two other nodes."""
    sent = defaultdict(list)

    async def note(host: str, chunk: bytes) -> bytes:
        if chunk.startswith(b"+"):
            sent[host].append(chunk.decode().split()[1].partition("/")[0])
        return chunk

    site.on_chunk = note
    build(site, image)
    await site.apply()
    await site.settle()
    assert (site.running(), site.holders(image), leftovers(site)) == ([image] * 3, site.hosts, [])
    return [sent[host.name] for host in site.hosts[::2]]


def leftovers(site: Site) -> list[str]:
    return [name for host in site.hosts for name in host.images if is_temporary(name)]


@story
async def test_a_changed_line_sends_one_layer_also_from_a_new_leader(site: Site) -> None:
    with patch.object(LocalCalls, "export_layers", autospec=True, side_effect=LocalCalls.export_layers) as exports:
        assert await release(site, ONE) == [WHOLE, WHOLE]
    assert exports.call_count == 1
    assert await release(site, TWO) == [["code"], ["code"]]
    await site.restart()
    assert await release(site, THREE) == [["code"], ["code"]]


@story
async def test_a_late_copy_comes_from_the_builder(site: Site) -> None:
    await release(site, ONE)
    del site.hosts[2].images[ONE]
    await site.sleep(60)
    assert await release(site, TWO) == [["code"], ["code"]]


@story
async def test_a_node_that_does_not_confirm_its_layers_gets_all(site: Site) -> None:
    await release(site, ONE)
    site.hosts[0].confirms_layers = False
    site.hosts[2].lost_layers.add("base")
    assert await release(site, TWO) == [WHOLE, WHOLE]
    assert not site.hosts[2].lost_layers


@story
async def test_a_copy_that_lacks_a_blob_never_counts_and_is_repaired(site: Site) -> None:
    await release(site, ONE)
    build(site, TWO)
    await site.apply()
    await site.sleep(3)
    site.hosts[2].lost_layers.add("base")
    await site.sleep(5)
    assert site.holders(TWO) == site.hosts[:2]
    await site.settle()
    assert (site.holders(TWO), site.hosts[2].lost_layers) == (site.hosts, set())


@story
async def test_a_builder_without_python_sends_its_whole_image(site: Site) -> None:
    site.hosts[1].has_python = False
    assert await release(site, ONE) == [[], []]


@story
async def test_a_new_leader_removes_the_names_of_cut_off_copies(site: Site) -> None:
    await release(site, ONE)
    site.hosts[0].images[f"{ARRIVING}:1"] = "base+unchecked"
    site.hosts[1].images[f"127.0.0.1:61000/{leaving_repository('0a')}:1"] = site.hosts[1].images[ONE]
    await site.restart()
    await site.sleep(10)
    assert (leftovers(site), site.holders(ONE)) == ([], site.hosts)


@story
async def test_a_stalled_node_shows_its_bytes_and_holds_up_no_other(site: Site) -> None:
    async def stall(host: str, chunk: bytes) -> bytes:
        if host == site.hosts[0].name and chunk.startswith(b"+ 2") and site.loads == 2:
            await site.sleep(100)
        return chunk

    site.on_chunk = stall
    build(site, ONE, "+".join("123456789"))
    await site.apply()
    await site.sleep(50)
    assert site.holders(ONE) == site.hosts[1:]
    assert f"copying build shop/web:one to {site.hosts[0].name} (2KiB sent)" in await site.status()
    await site.sleep(70)
    assert site.holders(ONE) == site.hosts
