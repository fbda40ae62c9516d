"""The key `x-skep`, which holds skep's own settings. Docker ignores it."""

import posixpath
from typing import get_args

from skep.model.json import JsonObject
from skep.model.stack import LeftField, Overlap, ServiceOptions
from skep.specs.compose import backups, domains, dumps, release_jobs, sandboxes, scalars, schedules, urls
from skep.specs.compose.bodies import Namespace
from skep.specs.compose.host import Files
from skep.specs.compose.sample_values import KEEP_SAMPLES
from skep.specs.compose.shapes import EXTENSION, Section, choice, either, list_of, record, scalar, text
from skep.specs.compose.swarm_defaults import OWN_START_PERIOD


def _labels(word: str) -> str:
    if word != "labels":
        raise ValueError("must be labels; a schedule belongs in the x-skep of a service")
    return word


def _container_path(written: str) -> str:
    if not written.startswith("/"):
        raise ValueError("must be an absolute path in the container, such as the target of a mount")
    return posixpath.normpath(written)


_UNSAVED = choice("block", "ignore", "warn")
"""Folders of 0.8 may have `warn`, which a rebuild must still read."""

ON_FILE = {
    EXTENSION: record(
        {
            "schedule": scalar(_labels),
            "backup": backups.STACK_BACKUP,
            "compose": scalar(scalars.boolean),
            "unsaved": _UNSAVED,
            KEEP_SAMPLES: list_of(text),
            **sandboxes.ON_FILE,
        }
    )
}
ON_SERVICE = {
    EXTENSION: record(
        {
            "leave": list_of(choice(*get_args(LeftField)), or_single=True),
            "rollback": choice("restore", "keep"),
            "schedule": text,
            "timezone": scalar(schedules.zone),
            "overlap": choice(*get_args(Overlap)),
            "timeout": scalar(schedules.timeout_s),
            "replicas_per_run": scalar(schedules.replicas_per_run),
            "unsaved": either(_UNSAVED, list_of(scalar(_container_path))),
            **release_jobs.KEYS,
            **domains.KEYS,
            **urls.KEYS,
            **dumps.KEYS,
            **sandboxes.ON_SERVICE,
        }
    )
}
ON_VOLUME = {EXTENSION: record({"disposable": scalar(scalars.boolean), "backup": backups.BACKUP})}
ON_DATA = {EXTENSION: record({"encrypted": scalar(scalars.boolean)})}


def service_options(service: Section, body: JsonObject, namespace: Namespace, files: Files) -> ServiceOptions:
    """The settings of a service, and of the volumes that it mounts. `body` is its service spec."""
    own = service.section(EXTENSION)
    volumes = namespace.project.section("volumes")
    mounted = {one.get("source", "") for one in service.get("volumes", ()) if one["type"] in ("volume", "")}
    disposable = (key for key in mounted if volumes.section(key, EXTENSION).get("disposable"))
    unsaved = own.get("unsaved")
    unsaved_word, unsaved_paths = (None, unsaved) if isinstance(unsaved, list) else (unsaved, [])
    unsaved_word = unsaved_word or namespace.project.section(EXTENSION).get("unsaved")
    if unsaved_word == "warn":
        namespace.report.warn(service.place, "remove `unsaved: warn`, which now means `block`")
    options = ServiceOptions(
        leave=tuple(sorted(set(filter(None, own.get("leave", ()))))),
        rollback="keep" if own.get("rollback") == "keep" else "",
        disposable=tuple(sorted({namespace.name(key, volumes[key]) for key in disposable})),
        backups=backups.policies(mounted, namespace),
        whiles=backups.whiles(mounted, namespace),
        compose=namespace.report.has_compose_key,
        own_start_period=OWN_START_PERIOD in service,
        unsaved="" if unsaved_word == "warn" else unsaved_word or "",
        unsaved_paths=tuple(sorted(set(filter(None, unsaved_paths)))),
    )
    options = dumps.with_commands(options, service, mounted, namespace)
    options = dumps.with_database(options, service, body, namespace)
    options = schedules.with_schedule(options, service, namespace.report)
    schedules.warn_of_zone(options, service, body, namespace.report)
    options = domains.with_domains(options, service, body, namespace.report)
    return urls.with_url(options, service, files, namespace.report)
