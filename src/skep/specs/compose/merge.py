"""Merges validated sections. Several `-c` files merge by Docker's rules; `extends` and `include` by Compose's."""

from collections.abc import Callable, Hashable
from typing import Any

from skep.specs.compose.report import VALUES, Place, Report
from skep.specs.compose.shapes import EXTENSION, Preset, Section

OBJECT_KINDS = ("networks", "volumes", "configs", "secrets")
FILE_BACKED = {"environment": "env_file", "labels": "label_file"}
"""Mappings that also take entries from files. The position of such an entry has a line but no path."""

Path = tuple[str, ...]
"""The keys that lead to a value, starting below the service or object."""

_COMPOSE_IDENTITY: dict[Path, Callable[[Section], Hashable]] = {
    ("ports",): lambda one: (one.get("host_ip", ""), one["published"], one.get("target"), one.get("protocol", "tcp")),
    ("volumes",): lambda one: one.get("target"),
    **dict.fromkeys([("configs",), ("secrets",), ("devices",)], lambda one: one.get("target") or one["source"]),
}
"""For each keyed list: the part of an entry by which a later file replaces it in Compose."""
_DOCKER_IDENTITY = {"ports": "published", "volumes": "target", "configs": "source", "secrets": "source"}
"""For each keyed list: the field by which a later file replaces an entry in `docker stack deploy`."""
_RELEASE = (EXTENSION, "release")
_COMMANDS = (("command",), ("entrypoint",))
_HEALTH_TEST = ("healthcheck", "test")
_STRING_MAPS = (("labels",), ("deploy", "labels"), ("sysctls",), ("logging", "options"))
_ZERO_OVERRIDES = frozenset(
    {"replicas", "parallelism", "max_attempts", "retries", "scale", "cpus", "required", "soft", "hard"}
)
_HINT = "as in docker stack deploy; use !override to replace the earlier value, or --compose to merge as Compose does"


class ComposeMerger:
    """Merges sections by the rules of Docker Compose.

    Later values win, mappings merge, and lists are joined without duplicates. The arguments stay unchanged.
    """

    def __init__(self, report: Report) -> None:
        self._report = report

    def project(self, base: Section, override: Section) -> Section:
        """Merge two files."""

        def top_level(kind: str, old: Any, new: Any) -> Any:
            if not isinstance(new, Section):
                return old + new if kind == "include" else new
            if kind == EXTENSION:
                return self._section(old, new, (kind,))
            merge = self.service if kind == "services" else self._object
            return self._entries(old, new, lambda _, first, second: merge(first, second))

        return self._entries(base, override, top_level)

    def service(self, base: Section, override: Section) -> Section:
        """Merge two definitions of a service."""
        for key, files_key in FILE_BACKED.items():
            if files_key in override.replaced and key in base:
                from_files = [name for name, place in base[key].places.items() if not place.path]
                base = base.without()
                base[key] = base[key].without(*from_files)
        return self._section(base, override, ())

    def _object(self, base: Section, override: Section) -> Section:
        return self._section(base, override, ())

    def _entries(self, base: Section, override: Section, merge: Callable[[str, Any, Any], Any]) -> Section:
        """Merge two mappings. `merge` combines the values of a key that both have."""
        self._report.count(VALUES, len(base.places), override.place)
        merged = base.without(*override.replaced)
        merged.places |= override.places
        merged.replaced = dict(override.replaced)
        for key, value in override.items():
            result = merge(key, merged[key], value) if key in merged else value
            is_unchanged = key in merged and result is merged[key]
            merged.put(key, result, base.at(key) if is_unchanged else override.at(key))
        return merged

    def _section(self, base: Section, override: Section, path: Path) -> Section:
        if path == ("logging",) and len({base.get("driver"), override.get("driver")} - {None, ""}) > 1:
            return override  # the options of one log driver do not suit another
        return self._entries(
            base, override, lambda key, old, new: self._value(old, new, (*path, key), override.at(key))
        )

    def _value(self, old: Any, new: Any, path: Path, place: Place) -> Any:
        if isinstance(old, Section) and isinstance(new, Preset):
            written = old.without(new.chosen)
            written.replaced.pop(new.chosen, None)
            return self._section(new, written, path)
        if isinstance(old, Section) and isinstance(new, Section):
            return self._section(old, new, path)
        if isinstance(old, list) and isinstance(new, list) and path not in (*_COMMANDS, _HEALTH_TEST, _RELEASE):
            identity = _COMPOSE_IDENTITY.get(path, repr)
            return list({identity(item): item for item in old + new}.values())
        return new


class DockerMerger(ComposeMerger):
    """Reproduces `docker stack deploy`, and warns wherever it drops a value that the user probably wanted."""

    def service(self, base: Section, override: Section) -> Section:
        """Merge two definitions of a service. Docker sorts the keyed lists even if only `base` has them."""
        empty_lists = [key for key, value in override.items() if value == [] and key not in base]
        merged = super().service(base, override.without(*empty_lists))
        self._compare_variables(base, override)
        for key, identity in _DOCKER_IDENTITY.items():
            if key in base and key not in override.replaced:
                entries = self._index_by(identity, base[key]) | self._index_by(identity, override.get(key, []))
                merged[key] = [entries[entry_key] for entry_key in sorted(entries)]
                self._compare_entries(key, base[key], override.get(key, []))
        return merged

    def _compare_variables(self, base: Section, override: Section) -> None:
        """Warn where a later `env_file` or `label_file` overrides a value that an earlier stack file sets itself."""
        for key, files_key in FILE_BACKED.items():
            old = base.section(key)
            new = override.section(key)
            for name in (one for one in new if one in old and old[one] != new[one]):
                if old.at(name).path and not new.at(name).path:
                    message = f"{name} of this {files_key} overrides the {key} of an earlier stack file"
                    self._report.unlike_compose(new.at(name), message, f"{override.place.path}.{key}.{name}")

    def _compare_entries(self, key: str, old: list[Section], new: list[Section]) -> None:
        """Warn about the earlier entries that Compose keeps beside those that replace them here."""
        identity = _DOCKER_IDENTITY[key]
        by_compose = _COMPOSE_IDENTITY[key,]
        replacements = {replacement.get(identity, ""): replacement for replacement in new}
        same = set(map(by_compose, new))
        for entry in old:
            if (later := replacements.get(entry.get(identity, ""))) and by_compose(entry) not in same:
                earlier = f"{entry.place.file}:{entry.place.line}"
                self._report.unlike_compose(
                    later.place, f"replaces the entry at {earlier}, which has the same {identity}"
                )

    def _index_by(self, identity: str, entries: list[Section]) -> dict[Any, Section]:
        """Index entries by the field `identity`. The last one wins, with a warning for the others."""
        found: dict[Any, Section] = {}
        for entry in entries:
            if earlier := found.get(entry.get(identity, "")):
                message = f"ignored: merging files keeps one entry for each value of {identity}, {_HINT}"
                self._report.warn(earlier.place, message)
            found[entry.get(identity, "")] = entry
        return found

    def _object(self, base: Section, override: Section) -> Section:
        """Replace the whole definition of a network, volume, config or secret, and warn about the lost keys."""
        for key in base:
            if key not in override:
                self._report.warn(base.at(key), f"ignored: {override.place.file} replaces the whole definition")
                continue
            old = base[key]
            new = override[key]
            if isinstance(old, Section) and isinstance(new, Section) and old.keys() - new:
                self._report.unlike_compose(override.at(key), "replaces the earlier mapping")
        return override

    def _entries(self, base: Section, override: Section, merge: Callable[[str, Any, Any], Any]) -> Section:
        for key, place in override.replaced.items():
            if key in base:
                self._report.differs(place, "the tag discards the earlier value", "ignores !reset and !override")
        return super()._entries(base, override, merge)

    def _section(self, base: Section, override: Section, path: Path) -> Section:
        merged = super()._section(base, override, path)
        if path == ("logging",) and merged is not override and "options" not in {*base, *override.replaced}:
            return self._keep(base, merged, "options")
        if len(path) == 2 and path[0] == "networks" and base and override:
            return merged if "driver_opts" in override.replaced else self._keep(base, merged, "driver_opts")
        return merged

    def _keep(self, base: Section, merged: Section, key: str) -> Section:
        """Undo the merge of one key."""
        if merged.section(key) != base.section(key):
            self._report.warn(merged.at(key), f"ignored when merging files, {_HINT}")
            merged = merged.without(key)
            if key in base:
                merged.put(key, base[key], base.at(key))
        return merged

    def _value(self, old: Any, new: Any, path: Path, place: Place) -> Any:
        if isinstance(new, Section) or path[0] in ("devices", "links", EXTENSION):
            return super()._value(old, new, path, place)
        if path[0] == "networks":
            if old and new == []:
                self._report.warn(place, "drops the earlier aliases, as in docker stack deploy; repeat them here")
            elif isinstance(new, list) and not set(old) <= set(new):
                self._report.unlike_compose(place, "replaces the earlier aliases")
            return new
        may_be_empty = path[:-1] in _STRING_MAPS or (isinstance(new, int) and path[-1] in _ZERO_OVERRIDES)
        if old and not new and not may_be_empty:
            self._report.warn(place, f"ignored: an empty, zero or false value does not override, {_HINT}")
            return old
        if path == _HEALTH_TEST and old:
            self._report.warn(place, f"is appended to the earlier test, {_HINT}")
        return old + new if isinstance(new, list) and path not in _COMMANDS else new
