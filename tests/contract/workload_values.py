"""What a spec says is what its containers get, word for word, on a Swarm as on plain Engines; real ones alone."""

from collections.abc import Mapping
from typing import Any, cast

from skep.model.docker.engine import ClusterKind, architecture
from skep.ports import InspectsContainers
from tests.contract.workload_bed import Bed, Check, Replica, name

ARCHITECTURES = ["node.platform.arch==AMD64", "node.platform.arch!=arm64", "node.platform.os==Linux"]
"""As images and people call them; nodes say x86_64."""

TEXTS = {
    "EMPTY": "",
    "GO": "{{ .Values.x }} {{.Task.ID}} {{ if }} {{{ }} {{",
    "SHELL": '$HOME ${HOME} "a b" \\n',
    "ESCAPED": '{{"{{"}}.Task.Slot}}',
}


async def _made(bed: Bed, replica: Replica) -> Mapping[str, Any]:
    origin = await cast("InspectsContainers", bed.engines[replica.engine]).container_origin(replica.id)
    assert origin is not None
    return origin.container


async def texts_arrive_as_written_and_placeholders_say_where(bed: Bed) -> None:
    web = name()
    where = {"WHERE": "{{.Node.Hostname}}/{{ .Service.Name }}.{{.Task.Slot}}", "ID": "{{.Node.ID}}"}
    mounts = [f"{web}-{{{{.Task.Slot}}}}:/data", {"Type": "tmpfs", "Target": "/{{ x }}{{.Task.Slot}}"}]
    await bed.apply(web, 2, Env=TEXTS | where, Mounts=mounts, Constraints=ARCHITECTURES)
    seen = set()
    for replica in (await bed.runs(web, 2)).values():
        made, info = await _made(bed, replica), await bed.engines[replica.engine].info()
        env = dict(str(one).split("=", 1) for one in made["Config"]["Env"])
        number = env["WHERE"].removeprefix(f"{info.name}/{web}.")
        assert {key: env[key] for key in TEXTS} == TEXTS | {"ESCAPED": "{{.Task.Slot}}"}
        assert env["ID"] == (info.node_id if bed.kind is ClusterKind.SWARM else info.id)
        volume, memory = made["HostConfig"]["Mounts"]
        assert (volume["Source"], memory["Target"]) == (f"{web}-{number}", f"/{{{{ x }}}}{number}")
        seen.add(number)
    assert seen == {"1", "2"}
    if bed.kind is ClusterKind.SWARM:
        [service] = await bed.engines[0].services({"name": [web]})
        [node, *_] = await bed.engines[0].nodes()
        [platform] = cast("Any", service.spec["TaskTemplate"])["Placement"]["Platforms"]
        assert (platform["OS"], platform["Architecture"]) == (node.os_type, architecture(node.architecture))
    await bed.delete(web)


async def a_grace_of_nothing_is_none_and_a_part_of_a_second_is_a_whole_one(bed: Bed) -> None:
    """Left out it is ten seconds; and an Engine counts whole ones."""
    web = name()
    for asked, seconds in (("0s", 0), ("500ms", 1)):
        await bed.apply(web, 1, StopGrace=asked)
        [replica] = (await bed.runs(web, 1)).values()
        if bed.kind is ClusterKind.SWARM:
            [service] = await bed.engines[0].services({"name": [web]})
            template = cast("Any", service.spec["TaskTemplate"])
            assert template["ContainerSpec"]["StopGracePeriod"] == seconds * 1_000_000_000
        else:
            assert (await _made(bed, replica))["Config"]["StopTimeout"] == seconds
    await bed.delete(web)


VALUE_CHECKS: list[Check] = [
    texts_arrive_as_written_and_placeholders_say_where,
    a_grace_of_nothing_is_none_and_a_part_of_a_second_is_a_whole_one,
]
