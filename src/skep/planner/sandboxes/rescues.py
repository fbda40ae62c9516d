"""Builds a rescue from the services that its original runs, for `skep stack restore shop db --as rescue`.

A rescue has no file. It runs the original's images and variables, and uses its configs and secrets as external ones.
Each of its volumes is a new, plain one.
"""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from skep.model.backup_policy import StackPolicy
from skep.model.builds.builds import is_build
from skep.model.databases.databases import SERVERS, Database
from skep.model.docker.container_variables import variables_of, with_variables
from skep.model.errors import RefusedError
from skep.model.formats.durations import time_text
from skep.model.json import Json, JsonObject, list_at, object_at, value_at, without
from skep.model.remarks import Remark
from skep.model.restic.backup_sets import BackupSet
from skep.model.sandboxes import Sandbox
from skep.model.spec import StackSpec
from skep.model.stack import Dependency, ServiceOptions, StackContents, StackService
from skep.model.stack_backups.stack_transfers import StackTransferKind, StackTransferPlanView
from skep.model.stacks.closing import closed
from skep.planner.explain.object_problems import listing
from skep.planner.render.service_spec import if_set
from skep.planner.render.stack_service import origin_of
from skep.planner.stack_backups.app_requests import is_harmless
from skep.planner.stack_backups.selection import short_name
from skep.planner.volume_backups.members import CoveredStack
from skep.planner.volume_backups.records import mounted
from skep.planner.volume_backups.reports import ID_SHOWN

_TEMPLATE = re.compile(r"\{\{.*?\}\}")


def chosen_services(
    original: CoveredStack, declared: StackContents, names: Sequence[str], jobs: Collection[str]
) -> tuple[str, ...]:
    """The short names of the services that a user means.

    Without names, the `jobs` are left out, and the services with `replicas: 0`, which are often tools for `skep run`.
    """
    services = tuple(dict.fromkeys(short_name(original, name) for name in names))
    if named_jobs := [service for service in services if service in jobs]:
        raise RefusedError(f"a rescue runs no job, which could change its data. Leave out {listing(named_jobs)}")
    idle = {one.name for one in declared.services if value_at(one.body, "Mode", "Replicated", "Replicas") == 0}
    return services or tuple(service for service in original.services if service not in {*jobs, *idle})


@dataclass(frozen=True)
class Rescue:
    """The stack `name`, which gets these `services` of the original.

    declared: the original's newest contents, for its networks, its defaults and the order of its services.
    images: those that run, by the services' full names.
    """

    name: str
    original: CoveredStack
    services: Sequence[str]
    declared: StackContents
    images: Mapping[str, str]

    @cached_property
    def volumes(self) -> Mapping[str, str]:
        """By the name of each of the original's volumes that the services mount, the name of its copy."""
        sources = sorted({volume for name in self.services for volume in mounted(self.original.services[name])} - {""})
        copies = {source: self._copy_name(source) for source in sources}
        if twins := [source for source, copy in copies.items() if [*copies.values()].count(copy) > 1]:
            raise RefusedError(f"the volumes {listing(twins)} would have one name in a rescue. Name fewer services")
        return copies

    def _copy_name(self, volume: str) -> str:
        """The name of a volume's copy. Swarm would fill in a template, and the removal would not find the result."""
        key = volume.removeprefix(f"{self.original.name}_")
        return f"{self.name}_{_TEMPLATE.sub('1', key)}"

    def writers(self) -> tuple[str, ...]:
        """The services that write a volume of the original's backups."""
        members = {member.volume for member in self.original.members}
        specs = self.original.services
        return tuple(name for name in self.services if members.intersection(mounted(specs[name], written=True)))

    def share_of(self, backup: BackupSet) -> BackupSet:
        """The backup with only the parts that the rescue gets. Raises RefusedError if there is none."""
        parts = tuple(part for part in backup.parts if part.volume in self.volumes)
        if not parts:
            volumes = listing([part.volume for part in backup.parts])
            raise RefusedError(
                f"backup {backup.id[:ID_SHOWN]} has no data for {listing(self.services)}. It has {volumes}"
            )
        return replace(backup, parts=parts)

    def spec(self, repository: str) -> StackSpec:
        """The closed stack. A backup by hand goes to `repository`."""
        contents = StackContents(
            services=tuple(self._service(name) for name in sorted(self.services)),
            networks=self.declared.networks,
            backup=StackPolicy(repository, while_=self.original.policy.while_),
            defaults=self.declared.defaults,
        )
        contents = closed(contents, self.name, Sandbox(self.original.name))
        return StackSpec(self.name, contents, self.original.cluster, resolve_image="never")

    def plan(self, backup: BackupSet, repository: str, remarks: Sequence[Remark]) -> StackTransferPlanView:
        """The plan for this `share_of` a backup."""
        services = ", ".join(f"{self.name}_{name}" for name in self.services)
        source = f"backup {backup.id[:ID_SHOWN]} of {time_text(backup.time_s)}"
        steps = (
            f"create stack {self.name} as a sandbox of {self.original.name}, with a closed network",
            *(f"restore {part.volume} from {source} into {self.volumes[part.volume]}" for part in backup.parts),
            f"start {services}",
        )
        return StackTransferPlanView(
            StackTransferKind.RESTORE,
            self.name,
            self.original.cluster,
            repository,
            backup.id,
            backup.time_s,
            steps=steps,
            remarks=(*remarks, *self._remarks(backup)),
        )

    def _remarks(self, backup: BackupSet) -> Iterator[Remark]:
        for source in sorted(self.volumes.keys() - {part.volume for part in backup.parts}):
            yield Remark.warning(f"volume {self.volumes[source]} starts empty, because the backup lacks {source}")
        for name in self.services:
            for mount in (mount for mount in self._mounts(name) if not _is_kept(mount)):
                yield Remark(f"{self.name}_{name} does not mount {mount.get('Source')}, which leads out of a sandbox")
        yield Remark(f"stack {self.original.name} runs on, and its data stays as it is")

    def _mounts(self, name: str) -> list[JsonObject]:
        body = origin_of(self.original.services[name]).body
        return [*map(object_at, list_at(body, "TaskTemplate", "ContainerSpec", "Mounts"))]

    def _service(self, name: str) -> StackService:
        spec = self.original.services[name]
        origin = origin_of(spec)
        task = object_at(origin.body, "TaskTemplate")
        mounts = [self._own(mount) for mount in self._mounts(name) if _is_kept(mount)]
        container = without(object_at(task, "ContainerSpec"), "Mounts") | if_set(Mounts=mounts)
        body: JsonObject = {
            **origin.body,
            "Name": f"{self.name}_{name}",
            "Mode": {"Replicated": {"Replicas": 1}},
            "TaskTemplate": {**task, "ContainerSpec": _with_superuser(container, origin.options.database)},
        }
        image = spec.image if is_build(spec.image) else self.images.get(spec.name, spec.image)
        service = StackService(name, body, self._dependencies(name), options=self._options(origin.options))
        return service.with_image(image)

    def _options(self, options: ServiceOptions) -> ServiceOptions:
        """The options about data. A rescue has no domain, so it has none of the others."""
        names = self.volumes
        return ServiceOptions(
            dump=options.dump,
            load=options.load,
            verify=options.verify,
            database=options.database,
            hidden=options.hidden,
            compose=options.compose,
            own_start_period=options.own_start_period,
            dump_of=names.get(options.dump_of, ""),
            disposable=tuple(names[volume] for volume in options.disposable if volume in names),
            whiles=tuple((names[volume], while_) for volume, while_ in options.whiles if volume in names),
        )

    def _own(self, mount: JsonObject) -> Json:
        """The mount with a volume of the rescue. A driver's options would lead to the original's data."""
        source = str(mount.get("Source"))
        if mount.get("Type") != "volume" or source not in self.volumes:
            return mount
        options = without(object_at(mount, "VolumeOptions"), "DriverConfig")
        return {**mount, "Source": self.volumes[source], "VolumeOptions": options}

    def _dependencies(self, name: str) -> tuple[Dependency, ...]:
        needs = (need for service in self.declared.services if service.name == name for need in service.depends_on)
        return tuple(need for need in needs if need.service in self.services)


def _is_kept(mount: JsonObject) -> bool:
    return mount.get("Type") == "volume" or is_harmless(mount)


def _with_superuser(container: JsonObject, database: Database) -> JsonObject:
    """The container with variables that tell the password of a database's superuser, even if the original's do not."""
    if not database:
        return container
    own = SERVERS[database].copy_variables(variables_of(container))
    return {**container, **if_set(Env=with_variables(container, own))}
