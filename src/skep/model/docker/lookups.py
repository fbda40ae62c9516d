"""The ways in which the lookup of an image's tag in its registry fails."""

from dataclasses import dataclass
from enum import StrEnum

from skep.model.errors import SkepError

OLDER_COPY = "a node may run an older copy of the tag"
"""The end of a failed lookup's message, if nodes then use the tag without a digest."""


class LookupFailure(StrEnum):
    """The reason why a registry gave no digest for a tag.

    Only MISSING is an answer. After the others, the tag may point anywhere.
    """

    MISSING = "missing"
    REFUSED = "refused"
    FAILING = "failing"
    SILENT = "silent"


class RegistryError(SkepError):
    """The engine responded, but could not find out from the registry what a tag points to."""

    def __init__(self, failure: LookupFailure, message: str) -> None:
        super().__init__(message)
        self.failure = failure


@dataclass(frozen=True, slots=True)
class Unresolved:
    """A lookup that gave no digest, for an image that may need one.

    was_provided: the registry provided the running image, from the same repository.
    is_held, is_built: an engine has a copy under the tag, and that copy is known to be built or loaded.
    """

    failure: LookupFailure
    message: str
    was_provided: bool = False
    is_held: bool = False
    is_built: bool = False

    @property
    def needs_registry(self) -> bool:
        """Whether only the registry can name the newest build. A pulled copy may be older than the running one."""
        return self.was_provided and not self.is_built


def resolve_fault(unresolved: Unresolved | None) -> str:
    """The reason why `--resolve` cannot be followed, or ""."""
    if unresolved is None or not unresolved.needs_registry:
        return ""
    return f"{unresolved.message}. Try again later, name the image by its digest, or leave out --resolve or --pull"
