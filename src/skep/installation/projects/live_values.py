"""Gives a new stack's variables their values for a live site: no debug mode, and the domain in place of `localhost`.

A value goes where `skep env set` would put it. If the project has no variable for it, it goes into the user's file.
Updates change neither place.
"""

import posixpath
import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from skep.installation.projects.addresses import find_addresses
from skep.installation.projects.containers import find_containers, runs_server
from skep.installation.projects.decisions import Decisions
from skep.installation.projects.development import production_values
from skep.installation.projects.draft import PASSWORDS_ORIGIN, Draft
from skep.installation.projects.kept_secrets import env_text
from skep.installation.projects.project import Project
from skep.installation.projects.published import variables_in
from skep.installation.projects.questions import Flag, Question
from skep.installation.projects.supplied import variables_in_image
from skep.installation.projects.trial import read_draft
from skep.model.defaults import Defaults
from skep.model.folder import ENV_SECRET
from skep.model.user_text import decode
from skep.specs.compose.reader import Stack

_ENVIRONMENT = "environment"
_ARGUMENTS = ("build", "args")
_REFERENCE = re.compile(r"\$\{?(\w+)(?::?[-?][^{}]*)?\}?")

_Place = tuple[str, ...]
"""The keys of a mapping of variables below `services`."""


def address_questions(decisions: Decisions) -> Iterator[Question]:
    """A question for each variable whose `localhost` means a service without a domain."""
    if not (addresses := find_addresses(decisions)):
        return
    owners = {name: owner for _, variables in _variables(decisions) for name, owner in addresses.unreachable(variables)}
    for name in (name for name in owners if name not in decisions.answers.variables):
        text = f"{name} leads to {owners[name]} at localhost, but no domain leads there. What is its value on the site?"
        yield Question(Flag.ENV, text, ("VALUE",), name)


def take_live_values(draft: Draft, decisions: Decisions, defaults: Defaults) -> None:
    """Give each service the new values. Raises InvalidError."""
    addresses = find_addresses(decisions)
    own = decisions.answers.variables
    wanted: dict[tuple[_Place, str], str] = {}
    for place, variables in _variables(decisions):
        values = production_values(variables)
        if addresses:
            values |= addresses.values(variables) | {name: own[name] for name, _ in addresses.unreachable(variables)}
        for name, value in values.items():
            secrets, source = _source(draft, place[0], name)
            if name in own:
                wanted[place, name] = own[name]
            elif source not in own:
                wanted[place, name] = value
                draft.live_values[name] = value
                _set_in_secrets(draft, secrets if place[1] == _ENVIRONMENT else (), source, value)
    present = dict(_stack_variables(read_draft(draft, defaults))) if wanted else {}
    for (place, name), value in wanted.items():
        is_in_file = place[1] == _ENVIRONMENT and name in _mounted(draft.project, place[0])
        if present.get(place, {}).get(name, value if is_in_file else None) != value:
            draft.own_section("services", *place)[name] = f"${{{name}}}" if name in own else value


def _source(draft: Draft, service: str, name: str) -> tuple[list[str], str]:
    """The secrets from which a service's variable may come, and its name in them."""
    environment = draft.project.services.section(service, _ENVIRONMENT)
    dotenv = draft.name + ENV_SECRET
    if name in environment and environment.at(name).path:
        reference = _REFERENCE.fullmatch(environment.at(name).template.removeprefix(f"{name}="))
        return ([dotenv], reference[1]) if reference else ([], name)
    files = [dotenv, *(secret for secret, services in draft.readers.items() if service in services)]
    return [one for one in files if name in env_text(one, draft.secrets.get(one, b"")).names()], name


def _set_in_secrets(draft: Draft, secrets: Iterable[str], name: str, value: str) -> None:
    for secret in secrets:
        draft.secrets[secret] = env_text(secret, draft.secrets.get(secret, b"")).changed({name: value}).encode()
        draft.origins.setdefault(secret, PASSWORDS_ORIGIN)


def _mounted(project: Project, service: str) -> dict[str, str]:
    """The variables of the project's `.env`, if a service mounts that file or its folder. Many programs read it."""
    sources = {mount.get("source") for mount in project.services[service].get("volumes", ())}
    is_mounted = not sources.isdisjoint((project.dotenv, posixpath.dirname(project.dotenv)))
    return variables_in(decode(project.texts.get(project.dotenv, b""), "replace")) if is_mounted else {}


def _stack_variables(stack: Stack) -> Iterator[tuple[_Place, Mapping[str, str]]]:
    for name, service in stack.project.section("services").items():
        yield (name, _ENVIRONMENT), service.section(_ENVIRONMENT)
    for build in stack.builds:
        keys: Mapping[str, Any] = build.keys
        yield (build.service, *_ARGUMENTS), keys.get("args", {})


def _variables(decisions: Decisions) -> Iterator[tuple[_Place, Mapping[str, str]]]:
    """The variables of each application, and the arguments of its build."""
    project = decisions.project
    for name, container in find_containers(project, decisions.answers).items():
        if not runs_server(project, name):
            yield (
                (name, _ENVIRONMENT),
                variables_in_image(project, container) | _mounted(project, name) | container.variables,
            )
            arguments = project.builds.get(name, {}).get("args", {})
            yield (name, *_ARGUMENTS), {key: value for key, value in arguments.items() if value is not None}
