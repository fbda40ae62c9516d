"""The sites that a simulated leader probes. `tests/contract/test_url_probes.py` compares them with real servers."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

from skep.model.urls import PROBE_S, UrlCheck, UrlFault, UrlReply


@dataclass
class FakeUrlProbes:
    """`sites` return the status of each URL, or None for no response. Other URLs refuse the connection."""

    sites: dict[str, Callable[[], int | None]] = field(default_factory=dict)
    valid_s: tuple[float, float] = (0.0, 4e9)
    is_trusted: bool = True
    timeout_s: float = PROBE_S

    async def probe(self, check: UrlCheck) -> UrlReply:
        has_tls = check.url.startswith("https://")
        if check.url not in self.sites:
            return UrlReply("cannot connect: Connection refused", fault=UrlFault.CONNECTION)
        if has_tls and not self.is_trusted:
            return UrlReply("untrusted certificate: unable to get local issuer certificate", fault=UrlFault.CERTIFICATE)
        status = self.sites[check.url]()
        await asyncio.sleep(self.timeout_s if status is None else 0.02)
        if status is None:
            return UrlReply(f"no response within {self.timeout_s:g} s", fault=UrlFault.CONNECTION)
        return UrlReply(f"HTTP {status}", status, valid_s=self.valid_s if has_tls else None)
