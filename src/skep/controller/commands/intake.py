"""Reads and admits the files of a request. `apply`, `plan` and `check` all begin here."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from skep.controller.admission.checks import Checks
from skep.controller.admission.volume_checks import DataRequest
from skep.controller.builds.builds import Builds
from skep.controller.groups.hosts.backend import HostGroups
from skep.controller.groups.hosts.checks import HostChecks
from skep.controller.kinds.handler import Candidate, KindHandler
from skep.model.errors import Fault, InvalidError
from skep.model.remarks import Remark
from skep.model.spec import GroupSpec, Key, Kind, Spec
from skep.model.unsaved import Settlement
from skep.model.views.views import ApplyOptions
from skep.specs.canonical import hidden_faults
from skep.specs.parse import ParsedSpec, SourceFile, read

Notes = Mapping[Key, tuple[Remark, ...]]


@dataclass(frozen=True, slots=True)
class Admitted:
    """The checked specs of a request, in the order of its files. `notes` explain replaced cluster names."""

    parsed: Sequence[ParsedSpec]
    candidates: Mapping[Key, Candidate]
    notes: Notes

    @property
    def specs(self) -> list[Spec]:
        return [one.spec for one in self.parsed]

    def data(self) -> list[DataRequest]:
        """Return the inputs of the checks of volumes and networks, ordered by the objects' kinds."""
        ordered = (candidate for kind in Kind for key, candidate in self.candidates.items() if key.kind is kind)
        return [request for candidate in ordered for request in candidate.data()]


@dataclass(frozen=True, slots=True)
class Intake:
    """Turns the files of a request into checked specs.

    It stores nothing, and raises InvalidError or RefusedError with all faults found. `second_names` maps the other
    names of a Swarm to the name that skep uses for it.
    """

    kinds: Mapping[Kind, KindHandler]
    checks: Checks
    hosts: HostGroups
    second_names: Callable[[], Mapping[str, str]]
    builds: Builds

    async def admit(self, files: Sequence[SourceFile], options: ApplyOptions) -> Admitted:
        """Parse and validate the files, and check them against existing objects."""
        written, faults = read(files, options.kind)
        parsed, notes = _under_first_names(written, self.second_names())
        hidden = [(one, hidden_faults(one)) for one in parsed]
        readable = [one for one, its_faults in hidden if not its_faults]
        found = [*faults, *(fault for _, its_faults in hidden for fault in its_faults)]
        specs = [one.spec for one in readable]
        candidates = {}
        for one in readable:
            try:
                candidates[one.spec.key] = await self.kinds[one.spec.key.kind].admit(one, specs, options)
            except InvalidError as error:
                found += [replace(fault, file=one.file) for fault in error.faults]
        admitted = Admitted(parsed, candidates, notes)
        of_data = await self.checks.volumes.faults(
            admitted.data(), is_new=True, new_repositories=options.new_repositories
        )
        for one in readable:
            for fault in of_data.get(one.spec.key, ()):
                found.append(replace(fault, file=one.file, line=candidates[one.spec.key].line_of(fault.path)))
        await self.checks.validator.check(readable, found)
        if not parsed:
            raise InvalidError([Fault("contains no group or workload", file=f.name) for f in files])
        await self.checks.refuse_owned("apply", [spec.key for spec in specs])
        await self.checks.refuse_harm(specs)
        return admitted

    async def check_images_and_hosts(self, admitted: Admitted, options: ApplyOptions) -> Notes:
        """Look up images and log in to hosts. Returns the notes of each group of hosts."""
        parsed = admitted.parsed
        found = await asyncio.gather(*(admitted.candidates[source.spec.key].image_faults() for source in parsed))
        faults = [replace(fault, file=source.file) for source, own in zip(parsed, found, strict=True) for fault in own]
        if faults:
            raise InvalidError(faults)
        return await HostChecks(self.hosts).check(parsed, adopt=options.adopt)

    async def require_builds(self, admitted: Admitted) -> None:
        """Refuse the builds that no node has. A plan does not call this, because it comes before the build."""
        faults = [
            replace(fault, file=source.file, line=admitted.candidates[source.spec.key].line_of(fault.path))
            for source in admitted.parsed
            for fault in await self.builds.faults(source.spec)
        ]
        if faults:
            raise InvalidError(faults)

    async def judge(self, admitted: Admitted) -> tuple[Notes, list[Fault], list[Settlement | None]]:
        """The remarks about risks, data and networks, the risks that block the request, and its settlements.

        Call this before the specs are stored.
        """
        found, judgements = await asyncio.gather(
            self.checks.notes(admitted.data()),
            asyncio.gather(*(admitted.candidates[spec.key].risks() for spec in admitted.specs)),
        )
        notes = {}
        blocks: list[Fault] = []
        for source, judgement in zip(admitted.parsed, judgements, strict=True):
            key = source.spec.key
            notes[key] = (*admitted.notes.get(key, ()), *judgement.remarks, *found.get(key, ()))
            blocks += (replace(fault, file=source.file) for fault in judgement.blocks)
        return notes, blocks, [judgement.settlement for judgement in judgements]


def _under_first_names(parsed: Sequence[ParsedSpec], names: Mapping[str, str]) -> tuple[list[ParsedSpec], Notes]:
    """Replace the second names of Swarms. A group's is among its flavor's properties, which are stored as written."""
    placed = []
    notes = {}
    for source in parsed:
        spec = source.spec
        if not isinstance(spec, GroupSpec) and (first := names.get(spec.cluster)):
            notes[spec.key] = (
                Remark(f"{spec.cluster} is a second name of cluster {first}; backups go by the name {first}"),
            )
            spec = replace(spec, cluster=first)
        placed.append(replace(source, spec=spec))
    return placed, notes
