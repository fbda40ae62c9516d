"""Flavor `vanilla`: adds Init, tags and attachments as written (infrakit-compat.md 4.2)."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

import msgspec

from skep.model.errors import Fault, InvalidError
from skep.model.json import RawJson
from skep.model.machine import InstanceDescription, InstanceSpec, MemberHealth
from skep.model.spec import Allocation
from skep.model.state import Health
from skep.model.text_cache import cache_recent
from skep.plugins.flavors.attachments import AttachmentProperties, attachment_faults, attachments_of
from skep.plugins.init_scripts import FIELD, after, check_template, sample_values, script_of, template_values
from skep.ports import Advance, DrainRequest, Fetch
from skep.specs.go_json import Decode, check_types, text_map, texts, without_nulls
from skep.specs.schema import Properties
from skep.specs.validation import read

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
