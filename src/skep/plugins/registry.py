"""Looks up plugins by name, and defines the tags and machine names that plugins share."""

import hashlib
import secrets
from collections.abc import Callable, Mapping, Sequence

from skep.model.errors import Fault, InvalidError, NotFoundError, RejectedError, UnavailableError
from skep.model.json import RawJson
from skep.model.machine import InstanceDescription, InstanceSpec
from skep.ports import FlavorPlugin, InstancePlugin, Plugins
from skep.system.logs import log

GROUP_TAG = "infrakit.group"
REQUEST_TAG = "skep.request"
"""Idempotency key of a create call: the same request always means the same machine (ports.py)."""


class PluginRegistry:
    """Finds plugins by name, the built-in ones first. Implements ports.Plugins.

    `docker` and `instance-docker` name the same plugin. Unknown names are looked up in `elsewhere`. `shadowed`
    returns the location of an external plugin that a built-in name hides, or "".
    """

    def __init__(
        self,
        instances: Mapping[str, InstancePlugin],
        flavors: Mapping[str, FlavorPlugin],
        elsewhere: Plugins | None = None,
        shadowed: Callable[[str], str] = lambda name: "",
    ) -> None:
        self._instances = {_short(name, "instance"): plugin for name, plugin in instances.items()}
        self._flavors = {_short(name, "flavor"): plugin for name, plugin in flavors.items()}
        self._elsewhere = elsewhere
        self._shadowed = shadowed
        self._checked: set[str] = set()

    def instance(self, name: str) -> InstancePlugin:
        plugin = self._instances.get(_short(name, "instance"))
        if plugin is not None:
            self._warn_if_shadowed(name)
            return plugin
        if self._elsewhere is not None:
            return self._elsewhere.instance(name)
        raise _missing(name, "instance", self._instances)

    def flavor(self, name: str) -> FlavorPlugin:
        plugin = self._flavors.get(_short(name, "flavor"))
        if plugin is not None:
            self._warn_if_shadowed(name)
            return plugin
        if self._elsewhere is not None:
            return self._elsewhere.flavor(name)
        raise _missing(name, "flavor", self._flavors)

    def _warn_if_shadowed(self, name: str) -> None:
        """Warn once per name if it hides an external plugin."""
        if name in self._checked:
            return
        self._checked.add(name)
        if other := self._shadowed(name):
            log.warning(
                "a built-in plugin hides a running plugin of the same name; restart the latter with another --name",
                plugin=name,
                other=other,
            )


def _short(name: str, kind: str) -> str:
    return name.removeprefix(f"{kind}-")


def _missing(name: str, kind: str, plugins: Mapping[str, object]) -> NotFoundError:
    known = ", ".join(f"{kind}-{other}" for other in sorted(plugins)) or "none"
    return NotFoundError(f"there is no {kind} plugin {name!r}; there are: {known}")


class UnavailableInstances:
    """Placeholder for an instance plugin that cannot work on this host. Its errors give the reason.

    It lists no machines. With `may_have_machines`, machines may exist, so listing fails too.
    """

    def __init__(self, why: str, *, may_have_machines: bool = False) -> None:
        self._why = why
        self._may_have_machines = may_have_machines

    async def stays_on_host(self) -> bool:
        return True

    async def validate(self, properties: RawJson) -> None:
        raise InvalidError([Fault(self._why)])

    async def provision(self, spec: InstanceSpec) -> str:
        raise RejectedError(self._why)

    async def destroy(self, instance: str) -> None:
        raise RejectedError(self._why)

    async def describe(self, tags: Mapping[str, str]) -> Sequence[InstanceDescription]:
        if self._may_have_machines:
            raise UnavailableError(self._why)
        return ()


def numbered_name(prefix: str, request: str) -> str:
    """Return `PREFIX-NUMBER`. The 63 bits come from the request, so a retry finds the same machine, or are random."""
    digest = hashlib.sha256(request.encode()).digest()
    number = int.from_bytes(digest[:8], "big") >> 1 if request else secrets.randbits(63)
    return f"{prefix}-{number}"
