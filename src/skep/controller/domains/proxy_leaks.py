"""Reports each proxy whose file lacks a line that closes a leak."""

from skep.controller.state.specs import SpecCatalog
from skep.controller.state.stack_history import stack_of
from skep.controller.status.overview.monitor import Monitor
from skep.model.spec import Key, Kind, StackSpec
from skep.planner.domains.proxies import is_proxy_spec
from skep.planner.domains.proxy_leaks import leak_problems
from skep.store.documents import SpecDocument

PROXY_LEAKS = "the files of proxies"
"""The name of this work in problems."""


class ProxyLeaks:
    """Follows the stored stacks that have a proxy."""

    def __init__(self, catalog: SpecCatalog, monitor: Monitor) -> None:
        self._catalog = catalog
        self._monitor = monitor
        self._stacks: dict[Key, StackSpec] = {}
        self._is_running = False
        catalog.listeners.append(self._follow)

    async def run(self) -> None:
        self._is_running = True
        self._publish()

    def _follow(self, key: Key, document: SpecDocument | None) -> None:
        if key.kind is not Kind.STACK:
            return
        self._stacks.pop(key, None)
        stack = stack_of(document.spec) if document and not (document.removed or document.fault) else None
        if stack and any(is_proxy_spec(service.body) for service in stack.contents.services):
            self._stacks[key] = stack
        if self._is_running:
            self._publish()

    def _publish(self) -> None:
        found = (leak_problems(stack, self._catalog.site()) for _, stack in sorted(self._stacks.items()))
        self._monitor.set_problems(PROXY_LEAKS, [problem for problems in found for problem in problems])
