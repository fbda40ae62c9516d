"""The restic repositories that jobs use."""

from collections.abc import Iterator, Mapping
from dataclasses import replace

from skep.controller.state.documents import Documents
from skep.controller.state.leader_store import LeaderStore
from skep.model.installation.installed import RepositoryAccess
from skep.model.restic.restic import Repository
from skep.store.documents import REPOSITORY_ACCESS_PATH


class ResticRepositories(Mapping[str, Repository]):
    """The restic repositories that the settings declare, by name.

    In an installation, each has the `access` (URL, variables, network and secrets) that last opened it. Until then the
    settings apply as written, so an adopted Swarm goes on with the secrets that it has.
    """

    def __init__(self, store: LeaderStore, declared: Mapping[str, Repository], *, is_installed: bool) -> None:
        self.declared = declared
        self._is_installed = is_installed
        self.access = Documents(store, REPOSITORY_ACCESS_PATH, RepositoryAccess, is_disposable=True)

    def __getitem__(self, name: str) -> Repository:
        access = self.access.known.get(name)
        repository = self.with_access(name, access) if access else self.declared[name]
        return replace(repository, is_installed=self._is_installed, job_key=access.job_key if access else None)

    def __iter__(self) -> Iterator[str]:
        return iter(self.declared)

    def __len__(self) -> int:
        return len(self.declared)

    def with_access(self, name: str, access: RepositoryAccess) -> Repository:
        declared = self.declared[name]
        return replace(declared, url=access.url, env=access.env, network=access.network, secrets=access.secrets)
