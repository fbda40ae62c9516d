"""Decides whether the secrets and the address that an install brings for a repository may take effect.

The install first tries to open the repository with them, since a wrong password or address would cut off the backups.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping

from skep.model.installation.installed import RepositoryAccess, RepositoryChange
from skep.model.restic.restic import ADDRESS_VARIABLES, Cause, JobFailure, Outcome, Repository
from skep.model.stack_backups.stack_transfers import StackTransferRecord
from skep.model.volume_backups.transfers import TransferRecord


def change_of(
    before: RepositoryAccess | None, after: RepositoryAccess, existing: Collection[str]
) -> RepositoryChange | None:
    """How an install changes the access to a repository, or None if nothing needs a test.

    `existing` are the names of the Swarm's secrets.
    """
    if before is None:
        return RepositoryChange.ADD
    if is_moved(before, after):
        return RepositoryChange.MOVE
    has_secrets = all(name in existing for name in after.secrets.values())
    is_same = has_secrets and (before.env, before.secrets) == (after.env, after.secrets)
    return None if is_same else RepositoryChange.UPDATE


def is_moved(before: Repository | RepositoryAccess, after: Repository | RepositoryAccess) -> bool:
    """Whether the two may lead to different repositories."""
    has_other_secret = any(before.secrets.get(name) != after.secrets.get(name) for name in ADDRESS_VARIABLES)
    return has_other_secret or (before.url, before.network) != (after.url, after.network)


def deciding_node(outcomes: Mapping[str, Outcome]) -> str:
    """The node whose attempt to open the repository counts. `outcomes` are by node.

    A wrong password comes first, then a success, then a missing repository, and then any other failure. A folder may
    hold another repository on each node, so one wrong password outweighs any success.
    """

    def rank(node: str) -> int:
        outcome = outcomes[node]
        if not isinstance(outcome, JobFailure):
            return 1
        return {Cause.WRONG_PASSWORD: 0, Cause.NO_REPOSITORY: 2}.get(outcome.cause, 3)

    return min(outcomes, key=rank)


def left_behind(name: str, volumes: Iterable[TransferRecord], stacks: Iterable[StackTransferRecord]) -> Iterator[str]:
    """Warn that a newly created repository lacks the backups that volumes or stacks have made under its name."""
    owners = {
        "volume": [record.volume for record in volumes if record.last_good and record.last_good.repository == name],
        "stack": [record.stack for record in stacks if record.last_good and record.last_good.repository == name],
    }
    return (
        f"it is empty, so skep cannot restore the earlier backups of {', '.join(names)}. If its address or mount "
        f"is wrong, correct that, and run `skep install`. Otherwise run `skep {noun} backup` for each {noun}"
        for noun, names in owners.items()
        if names
    )


def is_absent(outcome: Outcome) -> bool:
    """Whether the storage responds, and has no repository."""
    return isinstance(outcome, JobFailure) and outcome.cause is Cause.NO_REPOSITORY
