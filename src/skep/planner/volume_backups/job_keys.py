"""Decides about the *job key*: a second key of a repository, with which restic's jobs open it ten times faster.

restic's own key takes half a second to derive, which slows down the guessing of a weak password. The job key needs no
such cost, because it has a password of its own: 256 random bits that the leader generates, and keeps only in a secret
of the Swarm. So the user's password, however weak, opens only the user's key, and `restic key passwd` leaves nothing
that the old password opens.

- restic calibrates a new key to the CPU that it gets, so the job that adds it gets very little.
- A job that the key does not let in falls back to the user's password.
- A rebuild has only the user's password. So the upkeep uses no job key, and once that password fails, no job does.
- Each delivery of new secrets ends the use of the key, and the upkeep then replaces it.

Times are wall times.
"""

import hashlib
from collections.abc import Collection, Sequence
from dataclasses import replace

from skep.model.restic.restic import AddKey, JobKey, ListedKey, Order, Repository
from skep.planner.schedules import CORRECTION_S

PASSWORD_BYTES = 32

USER = "skep-jobs"
"""The user name of each job key. No other key is ever removed."""

KEYS_MAX = 10
"""A repository with this many keys gets no more. restic tries only 20, so further ones could lock the user out."""

NANO_CPUS = 50_000_000
"""The twentieth of a core with which a key is added."""

VERIFY_S = 86_400.0
"""The time between two looks at a repository's keys."""
RETRY_S = 3600.0
"""The same while it has no job key."""

FILE_VARIABLE = "SKEP_KEY_FILE"
ID_VARIABLE = "SKEP_KEY_ID"


def due_s(repository: Repository, repository_id: str, now_s: float) -> float | None:
    """When the keys of the repository that now has this ID need a look, or None if it gets no job key.

    A folder gets none, because it may hold another repository on each node.
    """
    key = repository.job_key
    if key is None or repository.folder:
        return None
    if key.repository_id != repository_id or key.checked_s > now_s + CORRECTION_S:
        return now_s
    return key.checked_s + (VERIFY_S if key.id else RETRY_S)


def secret_name(repository: Repository) -> str:
    """The name of the secret with the key's password. It changes with the repository's other secrets."""
    digest = hashlib.sha256(repr(sorted(repository.secrets.items())).encode()).hexdigest()
    return f"skep-{repository.name[:40]}-key-{digest[:12]}"


def host_of(order: Order, secret_id: str = "") -> str:
    """The host name of the key whose password is in this secret. Without one, the start of all such names."""
    return f"{order.cluster}/{order.repository}/{secret_id}"


def sort_keys(keys: Sequence[ListedKey], order: Order, secret_id: str) -> tuple[str, list[str]]:
    """The ID of the job key for this secret or "", and the IDs of the cluster's former job keys."""
    own = [key for key in keys if key.user == USER and key.host.startswith(host_of(order)) and not key.is_current]
    wanted = next((key.id for key in own if key.host == host_of(order, secret_id)), "")
    return wanted, [key.id for key in own if key.id != wanted]


def with_key(repository: Repository, order: Order, secrets: Collection[str]) -> Repository:
    """The repository with the secret and variable of its job key, if the order's job gets these.

    `secrets` are the names of those that the Swarm has.
    """
    if isinstance(order.action, AddKey):
        return replace(repository, secrets={**repository.secrets, FILE_VARIABLE: order.action.secret})
    key = repository.job_key or JobKey()
    if order.tests_password or not key.id or key.secret not in secrets:
        return repository
    env = {**repository.env, ID_VARIABLE: key.id}
    return replace(repository, secrets={**repository.secrets, FILE_VARIABLE: key.secret}, env=env)
