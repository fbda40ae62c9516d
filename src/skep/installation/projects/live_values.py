"""Gives a new stack's variables their values for a live site: no debug mode, and the domain in place of `localhost`.

A value goes where `skep env set` would put it. If the project has no variable for it, it goes into the user's file.
Updates change neither place.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

from skep.installation.projects.addresses import Addresses, find_addresses
from skep.installation.projects.decisions import Decisions
from skep.installation.projects.development import production_values
from skep.installation.projects.images import text_of
from skep.installation.projects.kept_secrets import env_text
from skep.installation.projects.project import Project
from skep.installation.projects.questions import Flag, Question
from skep.installation.projects.seen_variables import mounted_variables, seen_variables
from skep.installation.projects.sketch import PASSWORDS_ORIGIN, Sketch
from skep.installation.projects.trial import read_sketch
from skep.model.defaults import Defaults
from skep.model.folder import ENV_SECRET
from skep.specs.compose.reader import Stack

_ENVIRONMENT = "environment"
_ARGUMENTS = ("build", "args")
_REFERENCE = re.compile(r"\$\{?(\w+)(?::?[-?][^{}]*)?\}?")

_Place = tuple[str, ...]
"""The keys of a mapping of variables below `services`."""


def address_questions(decisions: Decisions) -> Iterator[Question]:
    """A question for each variable whose `localhost` means a service without a domain, or another site."""
    if not (addresses := find_addresses(decisions)):
        return
    owners = {name: owner for _, variables in _variables(decisions) for name, owner in addresses.unreachable(variables)}
    for name in (name for name in owners if name not in decisions.answers.variables):
        fact = (
            f"{owners[name]} at localhost, but no domain leads there"
            if owners[name]
            else "localhost, outside the stack"
        )
        text = f"{name} leads to {fact}. What is its value on the site?"
        yield Question(Flag.ENV, text, ("VALUE",), name)


def take_live_values(sketch: Sketch, decisions: Decisions, defaults: Defaults) -> None:
    """Give each service the new values. Raises InvalidError."""
    addresses = find_addresses(decisions)
    own = decisions.answers.variables
    wanted: dict[tuple[_Place, str], str] = {}
    for place, variables in _variables(decisions):
        values = production_values(variables)
        if addresses:
            values |= addresses.values(variables) | {name: own[name] for name, _ in addresses.unreachable(variables)}
        if addresses and place[1] == _ENVIRONMENT and place[0] in addresses.domains:
            offered = _offered(sketch.project, place[0], addresses)
            values |= {name: value for name, value in offered.items() if name not in variables}
        if place[1] == _ENVIRONMENT:  # an answer reaches no file in an image
            written = sketch.project.services.section(*place)
            values |= {name: own[name] for name in own if name in variables and name not in written}
        for name, value in values.items():
            secrets, source = _source(sketch, place[0], name)
            if name in own:
                wanted[place, name] = own[name]
            elif source not in own:
                wanted[place, name] = value
                sketch.live_values[name] = value
                _set_in_secrets(sketch, secrets if place[1] == _ENVIRONMENT else (), source, value)
    if addresses:
        sketch.warnings += _hidden_address_warnings(decisions, addresses)
    present = dict(_stack_variables(read_sketch(sketch, defaults))) if wanted else {}
    for (place, name), value in wanted.items():
        is_in_file = place[1] == _ENVIRONMENT and name in mounted_variables(sketch.project, place[0])
        if present.get(place, {}).get(name, value if is_in_file else None) != value:
            sketch.own_section("services", *place)[name] = f"${{{name}}}" if name in own else value


def _offered(project: Project, service: str, addresses: Addresses) -> dict[str, str]:
    """The site's address for the variables that a service's env files have only in comments."""
    text = "\n".join(text_of(project, source["path"]) for source in project.env_files.get(service, ()))
    return addresses.commented(text, project.services[service].get("image", ""))


def _hidden_address_warnings(decisions: Decisions, addresses: Addresses) -> Iterator[str]:
    """The warning about `localhost` in a program's own files. The reader of stacks sees only `environment`."""
    services = decisions.project.services
    names = {
        name
        for (service, *_), variables in _variables(decisions)
        for name in addresses.doubtful(variables)
        if name not in services.section(service, _ENVIRONMENT) and name not in decisions.answers.variables
    }
    if names:
        yield f"check whether the domain must replace localhost in {', '.join(sorted(names))}"


def _source(sketch: Sketch, service: str, name: str) -> tuple[list[str], str]:
    """The secrets from which a service's variable may come, and its name in them."""
    environment = sketch.project.services.section(service, _ENVIRONMENT)
    dotenv = sketch.name + ENV_SECRET
    if name in environment and environment.at(name).path:
        reference = _REFERENCE.fullmatch(environment.at(name).template.removeprefix(f"{name}="))
        return ([dotenv], reference[1]) if reference else ([], name)
    files = [dotenv, *(secret for secret, services in sketch.readers.items() if service in services)]
    return [one for one in files if name in env_text(one, sketch.secrets.get(one, b"")).names()], name


def _set_in_secrets(sketch: Sketch, secrets: Iterable[str], name: str, value: str) -> None:
    for secret in secrets:
        sketch.secrets[secret] = env_text(secret, sketch.secrets.get(secret, b"")).changed({name: value}).encode()
        sketch.origins.setdefault(secret, PASSWORDS_ORIGIN)


def _stack_variables(stack: Stack) -> Iterator[tuple[_Place, Mapping[str, str]]]:
    for name, service in stack.project.section("services").items():
        yield (name, _ENVIRONMENT), service.section(_ENVIRONMENT)
    for build in stack.builds:
        keys: Mapping[str, Any] = build.keys
        yield (build.service, *_ARGUMENTS), keys.get("args", {})


def _variables(decisions: Decisions) -> Iterator[tuple[_Place, Mapping[str, str]]]:
    """The variables of each application, and the arguments of its build."""
    project = decisions.project
    for name, variables in seen_variables(project, decisions.answers):
        yield (name, _ENVIRONMENT), variables
        arguments = project.builds.get(name, {}).get("args", {})
        yield (name, *_ARGUMENTS), {key: value for key, value in arguments.items() if value is not None}
