"""Flavor `vanilla`: adds Init, tags and attachments as written (infrakit-compat.md 4.2).

Attachments, such as disks, outlive their machine. They are keyed by logical ID, or by `*` for every machine.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

import msgspec

from skep.model.errors import Fault, InvalidError
from skep.model.json import RawJson
from skep.model.machine import Attachment, InstanceDescription, InstanceSpec, MemberHealth
from skep.model.spec import Allocation
from skep.model.state import Health
from skep.model.text_cache import cache_recent
from skep.plugins.init_scripts import FIELD, after, check_template, sample_values, script_of, template_values
from skep.ports import Advance, DrainRequest, Fetch
from skep.specs.go_json import Decode, check_types, text_map, texts, without_nulls
from skep.specs.schema import Properties
from skep.specs.validation import read

# --- Attachments, also used by the flavor `swarm`

EVERY = "*"


class AttachmentProperties(Properties):
    """A resource to attach to a machine. Any type is accepted: the instance plugin knows which it can attach."""

    id: str
    type: str


Attachments = Mapping[str, Sequence[AttachmentProperties]]


def attachment_faults(attachments: Attachments, logical_ids: Sequence[str], lenient: bool = False) -> Iterator[Fault]:
    """Validate attachments against the group's logical IDs (infrakit-compat.md 4.1).

    `lenient` reports InfraKit's error texts without a path, as InfraKit does.
    """
    for logical_id, items in attachments.items():
        path = f"Attachments.{logical_id}"
        if logical_id not in (EVERY, *logical_ids):
            yield Fault(
                f"LogicalID {logical_id} used for an attachment but is not in group LogicalIDs", "" if lenient else path
            )
        for index, item in enumerate(items):
            for name, text in (("ID", item.id), ("Type", item.type)):
                if not text:
                    yield Fault("must not be empty", f"{path}[{index}].{name}")
    for id, count in Counter(item.id for items in attachments.values() for item in items if item.id).items():
        if count > 1:
            yield Fault(f"Attachment {id} specified more than once", "" if lenient else "Attachments")


def attachments_of(attachments: Attachments, logical_id: str | None) -> tuple[Attachment, ...]:
    """Return the attachments for `*`, followed by the member's own."""
    items = [*attachments.get(EVERY, ()), *attachments.get(logical_id or "", ())]
    return tuple(Attachment(item.id, item.type) for item in items)


# --- Plugin

_TYPES: Mapping[str, Decode] = {"Init": texts, "Tags": text_map}
_ZEROS = {"Init": RawJson(b'""'), "Tags": RawJson(b'""'), "Attachments": RawJson(b"[]")}


class VanillaProperties(Properties):
    """Properties of the flavor `vanilla`.

    `Init` lists script lines that run after the spec's existing Init. A template can replace them.
    """

    init: tuple[str, ...] = ()
    init_script_template_url: str = ""
    tags: dict[str, str] = msgspec.field(default_factory=dict)
    attachments: dict[str, tuple[AttachmentProperties, ...]] = msgspec.field(default_factory=dict)

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        if given.get("Init") and given.get(FIELD):
            yield Fault("cannot be used together with Init", FIELD)


class VanillaFlavor:
    """A flavor that adds its properties to each machine's spec.

    It reports every existing machine as healthy. Draining does nothing.
    `lenient` ignores unknown fields and uses InfraKit's error texts.
    """

    def __init__(self, fetch: Fetch | None = None, *, lenient: bool = False) -> None:
        self._fetch = fetch
        self._lenient = lenient

    async def validate(self, properties: RawJson, allocation: Allocation) -> None:
        wanted = _parse(properties, self._lenient)
        faults = list(attachment_faults(wanted.attachments, allocation.logical_ids, self._lenient))
        if faults:
            raise InvalidError(faults)
        if wanted.init_script_template_url:
            sample = sample_values(properties, allocation)
            await check_template(self._fetch, wanted.init_script_template_url, sample)

    async def prepare(self, properties: RawJson, spec: InstanceSpec, allocation: Allocation) -> InstanceSpec:
        """Append Init, tags and attachments to the spec. The flavor's tags win.

        Lines are joined without a shebang and without a last line break.
        """
        wanted = _parse(properties, self._lenient)
        existing = [spec.init] if spec.init else []
        init = "\n".join([*existing, *wanted.init])
        if wanted.init_script_template_url:
            values = template_values(properties, spec, allocation)
            init = after(spec.init, await script_of(self._fetch, wanted.init_script_template_url, values))
        return replace(
            spec,
            init=init,
            tags={**spec.tags, **wanted.tags},
            attachments=spec.attachments + attachments_of(wanted.attachments, spec.logical_id),
        )

    async def healthy(self, properties: RawJson, instances: Sequence[InstanceDescription]) -> Sequence[MemberHealth]:
        return [MemberHealth(Health.HEALTHY)] * len(instances)

    async def drain(
        self, properties: RawJson, instance: InstanceDescription, request: DrainRequest, advance: Advance
    ) -> None:
        return None


@cache_recent
def _parse(properties: RawJson, lenient: bool) -> VanillaProperties:
    """Parse once for all machines of a group."""
    if lenient:
        check_types(properties, "Spec", _TYPES)
        properties = without_nulls(properties, _ZEROS)
    return read(properties, VanillaProperties, lenient=lenient)
