"""Finds the clusters of the settings that are only another name of a known Swarm."""

from collections.abc import Collection, Mapping

from skep.model.views.overview import Attention, ProblemView


def second_names(formed: Mapping[str, str], declared: Mapping[str, str], used: Collection[str]) -> dict[str, str]:
    """Map each second name to the first: a group's, else a used one, else the first in the settings.

    `formed` and `declared` have the Swarm IDs of the groups' clusters and of those in the settings, or "".
    """
    first = {swarm_id: name for name, swarm_id in formed.items()}
    for name in sorted(declared, key=lambda name: name not in used):
        first.setdefault(declared[name], name)
    return {name: first[swarm_id] for name, swarm_id in declared.items() if swarm_id and first[swarm_id] != name}


def second_name_problem(name: str, first: str) -> ProblemView:
    """The problem of a cluster that is another name of the cluster `first`.

    Backups, drains and rounds of maintenance wait for each other only within one name.
    """
    return ProblemView(
        id=f"settings/{name}/SameSwarm",
        attention=Attention.NEEDS_YOU,
        kind="settings",
        subject=name,
        name=f"clusters.{name}",
        reason="SameSwarm",
        cause=f"clusters {name} and {first} are the same Swarm, so its nodes are listed twice, and maintenance "
        "under one name does not wait for backups under the other",
        advice=f"Free the stacks and workloads of {name}. Remove {name} from the settings, or rename it if the store "
        f"needs its endpoints, and restart the server. Then apply them to {first}.",
        command="skep cluster ls",
    )
