"""Follows a service's URL from probe to probe: whether it is confirmed, excused or a problem."""

import hashlib
import math
from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from skep.model.spec import WorkloadSpec
from skep.model.stack import IMAGE_LABEL
from skep.model.urls import ANSWER_S, UrlCheck, UrlRecord, UrlReply, UrlState
from skep.planner.urls.disruptions import Disruptions

PROXY_LAG_S = 20.0
"""A proxy may serve by the old labels for this long. By default, Traefik polls every 15 s and waits up to 2 s more."""

HARMLESS_S = 60.0
"""A disruption explains no failure if the URL still answered after this much of it. A stop takes a while to act."""

INTERVAL_S = 30.0
"""The pause between probes."""
RETRY_S = 5.0
"""The shorter pause while a new failure lasts."""

EXPIRY_SHARE = 0.1
"""A certificate is about to expire in this last part of its life. Proxies renew with a seventh to a third left."""
EXPIRY_MAX_S = 14 * 86_400.0
"""The most that this last part may last."""


@dataclass(frozen=True, slots=True)
class Probe:
    """A reply, and its circumstances. `at_s` is the monotonic time of its start.

    labels: the digest of the service's labels. With `is_rolled_out`, the service had them before the probe.
    is_maintained: a round has its turn in the cluster, and checks the URL itself.
    """

    check: UrlCheck
    reply: UrlReply
    at_s: float
    wall_s: float
    labels: str
    is_rolled_out: bool
    disruptions: Disruptions
    is_maintained: bool = False


@dataclass(frozen=True, slots=True)
class Watch:
    """A leader's knowledge of a URL. Times are monotonic, and infinite if they have not begun.

    rolled_out_s: since when the service has run with the labels of `last`.
    unexplained_s: since when the URL has failed without a known cause.
    disrupted_s: when each present disruption was first seen.
    """

    record: UrlRecord = field(default_factory=UrlRecord)
    state: UrlState = UrlState.UNKNOWN
    last: Probe | None = None
    rolled_out_s: float = math.inf
    unexplained_s: float = math.inf
    disrupted_s: Mapping[str, float] = field(default_factory=dict)

    @property
    def pause_s(self) -> float:
        return RETRY_S if self.unexplained_s < math.inf and not self.record.failure else INTERVAL_S


def labels_digest(spec: WorkloadSpec) -> str:
    """A hash of the service's labels, by which a proxy routes.

    Labels change without new containers, so only they can make an answer after a rollout a stale one.
    """
    labels = sorted(label for label in spec.service_labels if label[0] != IMAGE_LABEL)
    return hashlib.sha256(ascii(labels).encode()).hexdigest()[:16]


def stopped(watch: Watch) -> Watch:
    """The watch of a service that its user has stopped. It is not probed, and its problems end."""
    return Watch(UrlRecord(watch.record.labels, watch.record.harmless), UrlState.STOPPED)


def after(watch: Watch, probe: Probe) -> Watch:
    """The knowledge after a probe. Only an answer ends a problem."""
    before_s = watch.rolled_out_s if watch.last and watch.last.labels == probe.labels else math.inf
    watch = replace(
        watch,
        record=replace(watch.record, expiring_s=_expiring_s(probe)) if probe.reply.status else watch.record,
        last=probe,
        rolled_out_s=min(before_s, probe.at_s) if probe.is_rolled_out else math.inf,
        disrupted_s={id: watch.disrupted_s.get(id, probe.at_s) for id in probe.disruptions},
    )
    return _answered(watch, probe) if probe.check.accepts(probe.reply.status) else _failed(watch, probe)


def _expiring_s(probe: Probe) -> float:
    """The wall time at which the certificate expires, if that is soon; else 0."""
    start_s, end_s = probe.reply.valid_s or (0.0, 0.0)
    return end_s if end_s - probe.wall_s < min(EXPIRY_MAX_S, EXPIRY_SHARE * (end_s - start_s)) else 0.0


def _answered(watch: Watch, probe: Probe) -> Watch:
    """The watch after an answer. Disruptions that the URL has outlasted are noted as harmless."""
    before = watch.record
    harmless = (
        id for id, since_s in watch.disrupted_s.items() if id in before.harmless or probe.at_s - since_s >= HARMLESS_S
    )
    labels = probe.labels if probe.at_s - watch.rolled_out_s >= PROXY_LAG_S else before.labels
    record = UrlRecord(labels, tuple(sorted(harmless)), expiring_s=before.expiring_s)
    return replace(watch, record=record, state=UrlState.ANSWERING, unexplained_s=math.inf)


def _failed(watch: Watch, probe: Probe) -> Watch:
    """The watch after a failed probe. A failure that nothing explains becomes a problem after ANSWER_S.

    A problem is rewritten only for another status or fault, because a detail may differ with each probe.
    """
    record = watch.record
    reply = probe.reply
    causes = {state for id, state in probe.disruptions.items() if id not in record.harmless}
    if causes or probe.is_maintained:
        state = next((state for state in (UrlState.HALTED, UrlState.STOPPED) if state in causes), UrlState.FAILING)
        return replace(watch, state=state, unexplained_s=math.inf)
    since_s = min(watch.unexplained_s, probe.at_s)
    if record.failure is None and probe.at_s - since_s >= ANSWER_S:
        record = replace(record, failure=reply, failed_s=probe.wall_s - (probe.at_s - since_s))
    elif record.failure and (record.failure.status, record.failure.fault) != (reply.status, reply.fault):
        record = replace(record, failure=reply)
    return replace(watch, record=record, state=UrlState.FAILING, unexplained_s=since_s)
