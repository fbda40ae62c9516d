"""Adapts the merged project of a sandbox: drops what belongs to its original, and refuses what they would share.

`sandbox_key.py` finds the original, `sandbox_values.py` guards its values, and `sandbox_addresses.py` replaces its
addresses. `model/stacks/closing.py` does the rest, on the services' bodies.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from skep.model.docker import cron_labels
from skep.model.docker.tool_labels import is_for_tool
from skep.model.domains.passwords import PASSWORD_VARIABLE
from skep.specs.compose import domains, sandbox_key, scalars, urls
from skep.specs.compose.bodies import is_external
from skep.specs.compose.host import absolute
from skep.specs.compose.merge import OBJECT_KINDS
from skep.specs.compose.mounts import RELATIVE
from skep.specs.compose.report import Place, Report
from skep.specs.compose.sandbox_key import Declaration
from skep.specs.compose.sandbox_values import SandboxValues, own_secret
from skep.specs.compose.shapes import EXTENSION, Section, scalar

ON_FILE = {**sandbox_key.KEYS, "password": domains.KEYS["password"]}
ON_SERVICE = {"outside": scalar(scalars.boolean), "api": scalar(scalars.boolean)}

_ORIGINAL_ADDRESSES = ("url", "expect_status", "redirect")
_TIME_ZONE_FILES = ("/etc/localtime", "/etc/timezone")
_REFERENCE = re.compile(r"\$\{?(\w+)")


def refuse_sandbox_keys(project: Section, report: Report) -> None:
    """Report the keys of sandboxes in a stack that is none."""
    settings = project.section(EXTENSION)
    if sandbox_key.KEY in settings.places:
        report.error(settings.at(sandbox_key.KEY), "covers the whole stack; write it in the stack's first file")
        return
    services = (service.section(EXTENSION) for service in project.section("services").values())
    for own, keys in ((settings, ON_FILE), *((own, ON_SERVICE) for own in services)):
        for key in own.places.keys() & keys:
            advice = "move it to the x-skep of a service" if key == "password" else "remove it"
            report.error(own.at(key), f"applies here only in a stack with x-skep.{sandbox_key.KEY}; {advice}")


def with_way_out(project: Section) -> set[str]:
    """The services that have `outside: true`."""
    return {name for name, service in project.section("services").items() if service.section(EXTENSION).get("outside")}


@dataclass(frozen=True, slots=True)
class SandboxRules:
    """The rules for the sandbox with this `declaration`. The names of files begin in the working `directory`."""

    declaration: Declaration
    values: SandboxValues
    directory: str
    report: Report

    @property
    def _file(self) -> str:
        return self.declaration.place.file

    def _is_own(self, place: Place) -> bool:
        """Whether the sandbox's own folder has the value."""
        return self.values.is_own(absolute(self.directory, place.file))

    def apply(self, project: Section) -> None:
        """Change the project in place."""
        project.pop("name", None)
        services = project.section("services")
        for name, service in services.items():
            services[name] = self._service(name, service, project.section(EXTENSION))
        for kind in OBJECT_KINDS:
            defined = project.section(kind)
            for key, definition in defined.items():
                self._check_object(kind, key, definition, services)
                defined[key] = definition if is_external(definition) else definition.without("name")

    def warn_of_needless_names(self, project: Section) -> None:
        """Warn of the entries of `inherit` that no file has. Call this after all files were read."""
        place = project.section(EXTENSION).at("inherit")
        for name in self.declaration.inherited:
            if name not in self.values.seen:
                hint = self.report.suggest(name, self.values.seen)
                self.report.warn(place, f"ignored: {self.declaration.of} has no variable or secret {name}{hint}")

    # --- Services

    def _service(self, name: str, written: Section, settings: Section) -> Section:
        """A copy of the service. It may share its parts with one that extends it."""
        if written.get("ports") and self._is_own(written.at("ports")):
            self.report.warn(written.at("ports"), "ignored: a sandbox publishes no port. `skep forward` reaches one")
        if written.get("network_mode"):
            self._refuse(written.at("network_mode"), "leads out of a sandbox", name, "network_mode: !reset null")
        for mount in written.get("volumes", ()):
            self._check_mount(name, mount)
        service = written.without("ports")
        service["labels"] = self._inert(written.section("labels"))
        service["deploy"] = written.section("deploy").without()
        service["deploy"]["labels"] = self._inert(written.section("deploy", "labels"))
        service[EXTENSION] = self._settings(name, written.section(EXTENSION), settings)
        return service

    def _inert(self, labels: Section) -> Section:
        """The labels without those for tools. Those of a schedule stay for now: they show that the service is a job."""
        dropped = [label for label in labels if is_for_tool(label) and not label.startswith(cron_labels.PREFIX)]
        for label in (label for label in dropped if self._is_own(labels.at(label))):
            self.report.warn(labels.at(label), "ignored: a sandbox has no labels for proxies and other tools")
        return labels.without(*dropped)

    def _check_mount(self, service: str, mount: Section) -> None:
        """Refuse a path on the hosts, unless it is read-only and the sandbox's own file asks for it."""
        if mount["type"] in ("volume", "tmpfs", "image", "") or RELATIVE in mount:
            return
        source = mount.get("source", "")
        may_read = mount.get("read_only") and not source.endswith(".sock")
        if may_read and (self._is_own(mount.place) or source in _TIME_ZONE_FILES):
            return
        why = "a sandbox would share this path on the hosts"
        if source.endswith(".sock"):
            self._refuse(mount.place, why, service, "volumes: !override [ITS OTHER MOUNTS]")
            return
        key = _volume_key(mount.at("source").template or source)
        more = f", and write `volumes: {{{key}: {{}}}}` at the top level"
        otherwise = ". To read the host's files, repeat this mount there instead" if may_read else ""
        self._refuse(mount.place, why, service, f'volumes: ["{key}:{mount.get("target", "")}"]', more + otherwise)

    def _settings(self, service: str, written: Section, of_file: Section) -> Section:
        """The service's `x-skep` without the original's addresses, and with the sandbox's password."""
        own = written.without(*(key for key in _ORIGINAL_ADDRESSES if not self._is_own(written.at(key))))
        if "domain" not in own.places:
            return own.without(*(key for key in (*domains.KEYS, *urls.KEYS) if not self._is_own(own.at(key))))
        if self._has_original_value(own.at("domain")):
            why = f"is a domain of {self.declaration.of}"
            self._refuse(own.at("domain"), why, service, "x-skep: {domain: NAME}", ", or `!reset null` for none")
        has_own = "password" in own.places and self._is_own(own.at("password"))
        if not has_own and "password" in of_file.places and (of_file.get("password") or not own.get("password")):
            own.put("password", of_file.get("password", ""), of_file.at("password"))
        elif not (has_own or own.get("password")):
            self.report.error(
                self.declaration.place,
                f'everybody could open the domain of {service}. Add `password: "${{{PASSWORD_VARIABLE}}}"` beside this '
                f"key, and run `skep env set {self.values.folder} {PASSWORD_VARIABLE}`. Or add `password: false`",
            )
        return own

    def _has_original_value(self, place: Place) -> bool:
        """Whether a value is the original's own. The server compares the names of any other domain."""
        return not self._is_own(place) and self.values.own.keys().isdisjoint(_REFERENCE.findall(place.template))

    def _refuse(self, place: Place, why: str, service: str, override: str, more: str = "") -> None:
        self.report.error(place, f"{why}. In {self._file}, give the service {service} `{override}`{more}")

    # --- Objects

    def _check_object(self, kind: str, key: str, definition: Section, services: Section) -> None:
        """Refuse a volume, config or secret that lies outside the sandbox. All networks are replaced anyway."""
        has_driver = definition.get("driver") not in (None, "", "local") or definition.get("driver_opts")
        if kind == "networks" or not (is_external(definition) or has_driver) or key not in _used(kind, services):
            return
        own = {
            "volumes": "{}",
            "configs": "{file: ./FILE}",
            "secrets": f"{{file: ../../secrets/{own_secret(self.values.folder, key)}.age}}",
        }
        why = f"a sandbox would share this {kind.removesuffix('s')} with {self.declaration.of}"
        self.report.error(definition.place, f"{why}. In {self._file}, write `{kind}: {{{key}: !override {own[kind]}}}`")


def _used(kind: str, services: Section) -> Iterator[str]:
    return (entry.get("source", "") for service in services.values() for entry in service.get(kind, ()))


def _volume_key(path: str) -> str:
    """The key of a volume in place of a path on the hosts. Services that share the path then share the volume."""
    return "-".join(["host", *re.findall("[a-z0-9]+", path.lower())])
