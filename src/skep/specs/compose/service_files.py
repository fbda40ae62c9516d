"""Fills in a service's `environment` and `labels` from `env_file`, `label_file` and the project's variables."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from skep.specs.compose import ciphertext, plain_passwords, sops
from skep.specs.compose.env_files import (
    Entry,
    check_literal_names,
    differences,
    note_values,
    parse_dotenv,
    parse_literal,
    parse_secret,
)
from skep.specs.compose.host import Files
from skep.specs.compose.merge import FILE_BACKED
from skep.specs.compose.report import Report
from skep.specs.compose.shapes import Section
from skep.specs.compose.variables import Variables

_CHOICES = {
    "environment": "to read it as Compose does, or give the file `format: raw` to keep it",
    "labels": "to read it as Compose does",
}


@dataclass(frozen=True, slots=True)
class ServiceFiles:
    """Reads the files of services. `shell` holds the variables that `docker stack deploy` would see."""

    files: Files
    shell: Mapping[str, str]
    report: Report

    def filled(self, service: Section, variables: Variables, *, is_enabled: bool) -> Section:
        """A copy of the service with its `environment` and `labels` filled in.

        A service that no active profile includes may lack its files.
        """
        environment = self._with_defaults(service, "environment", variables.values, is_enabled)
        for name, value in list(environment.items()):
            place = environment.at(name)
            if value is None:
                environment.put(name, variables.get(name, place), place._replace(template=f"${{{name}}}"))
                if environment[name] is None and name not in service.section("environment"):
                    del environment[name]
                elif environment[name] is None and self.report.is_folder and not self.report.has_compose_key:
                    self.report.warn(place, "has no value, because the stack's .env does not set it")
            elif not value and self.shell.get(name):
                self.report.differs(place, "the empty value stays empty", "takes the value from your environment")
        labels = self._with_defaults(service, "labels", {}, is_enabled)
        labels.update({name: "" for name, value in labels.items() if value is None})
        self.report.encrypted.used.update(environment.items(), labels.items())
        service = service.without(*FILE_BACKED.values()) if self.report.as_compose else service.without()
        service.update(environment=environment, labels=labels)
        return service

    def _with_defaults(self, service: Section, key: str, variables: Mapping[str, str], is_enabled: bool) -> Section:
        """A copy of a mapping, with the entries of its files as defaults."""
        written = service.section(key)
        found: dict[str, str] = {}
        result = written.without()
        sources = service.get(FILE_BACKED[key], ())
        own = {name: value for name, value in written.items() if value is not None and key == "environment"}
        known = {**own, **variables} if sources else {}
        for source in sources:
            file = self.files.name(source["path"])
            place = source.at("path")
            required = source.get("required", True) and is_enabled
            is_raw = source.get("format") == "raw"
            text = self.files.text(source["path"], place, required=required, decrypt=key == "environment") or ""
            entries: Iterable[Entry] = ()
            if source["path"] in self.files.decrypted and not sops.encrypted_type(text):
                entries = parse_secret(text, file, self.report, is_raw=is_raw)
            elif is_raw:
                entries = list(parse_literal(text, file, self.report))
                found |= {name: value for name, value, _ in entries if value is not None}
            elif is_enabled and (kind := sops.encrypted_type(text)):
                advice = sops.file_advice(place.quote(file), kind, FILE_BACKED[key])
                self.report.error(place, f"is encrypted by SOPS; {advice}. To pass ciphertext on, add `format: raw`")
            elif self.report.as_compose:
                entries = parse_dotenv(text, file, known, found, self.report)
            else:
                entries = list(parse_literal(text, file, self.report))
                theirs = self.report.in_compose(place, parse_dotenv, text, file, known, found)
                if is_enabled:
                    self._warn_of_differences(entries, theirs, written, key)
            entries = list(entries)
            note_values(entries, file, self.report)
            if key == "environment":
                plain_passwords.warn_of_env_file(entries, file, place, self.report)
            if is_enabled and not is_raw:
                self._refuse_ciphertext(entries, written)
            if is_raw or not self.report.as_compose:
                check_literal_names(text, entries, file, self.report)
            of_sandbox = self.files.sandbox.overrides(source["path"]) if self.files.sandbox else {}
            for name, value, line in entries:
                if name not in written or not written.at(name).path:  # without a path, it is from an earlier file
                    result.put(name, of_sandbox.get(name, value), line)
        return result

    def _warn_of_differences(self, ours: Iterable[Entry], theirs: Iterable[Entry], written: Section, key: str) -> None:
        """Warn of each value that Compose reads differently, unless the service overrides it."""
        choice = f"use {self.report.compose_switch} {_CHOICES[key]}"
        for name, reason, line in differences(ours, theirs):
            if name not in written:
                self.report.warn(line, f"{reason}, as in docker stack deploy; {choice}")

    def _refuse_ciphertext(self, entries: Iterable[Entry], written: Section) -> None:
        """Report a file's first encrypted value, unless the service overrides it or has the key."""
        if any(name.startswith(ciphertext.DOTENVX_KEY) for name in written):
            return
        for name, value, place in entries:
            if name not in written and (tool := ciphertext.tool_of_value(value or "")):
                self.report.error(place, f"{ciphertext.refusal(name, tool)}. To pass ciphertext on, add `format: raw`")
                return
