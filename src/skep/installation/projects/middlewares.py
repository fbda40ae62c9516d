"""Gives a service's domain the middlewares of the project's own Traefik routers, such as a login.

A domain has one router, which replaces them all. The middlewares go into `generated.yaml`, so updates follow them.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from skep.installation.projects.project import Project, escaped
from skep.installation.projects.questions import DROP, KEEP, Answers, Flag, Question
from skep.installation.projects.sketch import RESET, Override, Sketch
from skep.model.docker.traefik_labels import Middleware, Router, is_routing_label, is_traefik, other_guards, routers_in
from skep.model.errors import RefusedError
from skep.specs.compose.password_texts import passwords_in
from skep.specs.compose.shapes import EXTENSION, Section
from skep.specs.compose.variables import PROJECT_NAME

_ENTRY_POINT = re.compile(r"entrypoints[._][^._]+[._]http[._]middlewares=(.+)", re.IGNORECASE)
_LABEL_NAME = re.compile(r"(?>\$\{[^}]*\}|[^=])*+=")
_SHORT_HOST = re.compile(r"://[^./]+(?:/|$)")


@dataclass(frozen=True, slots=True)
class _Use:
    """A middleware in front of a service.

    obstacle: the reason why its definition cannot be copied, or "". is_partial: some routers lack it.
    """

    middleware: Middleware
    obstacle: str
    is_partial: bool


def middleware_questions(project: Project, answers: Answers) -> Iterator[Question]:
    """A question for each middleware that cannot be carried over as it is. Raises RefusedError."""
    replies = answers.of(Flag.MIDDLEWARE)
    for service in _routed(project, answers):
        for name in other_guards(_labels(project.services[service])):
            if replies.get(name) != DROP:
                raise RefusedError(
                    f"guests would pass the `{name}` in the labels of {service}, which the proxy cannot read. "
                    f"Write it as a middleware of Traefik 3. To serve without it, pass {Flag.MIDDLEWARE} {name}={DROP}"
                )
        for use in _uses(project, service, answers.routes[service]):
            name = use.middleware.name
            if use.obstacle and name not in replies:
                text = (
                    f"{service} is behind the middleware {name}, {use.obstacle}. Keep it (the domain answers only "
                    "if your installation defines that name), or drop it (every visitor passes)?"
                )
                yield Question(Flag.MIDDLEWARE, text, (KEEP, DROP), name)
            elif use.is_partial and name not in replies:
                text = f"The middleware {name} guards only some routes of {service}. Keep it for all, or drop it?"
                yield Question(Flag.MIDDLEWARE, text, (KEEP, DROP), name)


def take_middlewares(sketch: Sketch, answers: Answers) -> None:
    """Replace the routers in the labels of each service with a domain."""
    known = _all_labels(sketch.project)
    for service in _routed(sketch.project, answers):
        uses = _uses(sketch.project, service, answers.routes[service])
        names = []
        definitions = []
        for use in (use for use in uses if answers.of(Flag.MIDDLEWARE).get(use.middleware.name) != DROP):
            if use.obstacle:
                names.append(escaped(use.middleware.name))
                continue
            # All stacks share the names of middlewares, and a staging stack shares this file.
            name = f"${{{PROJECT_NAME}}}-" + re.sub(r"[^\w-]", "-", f"{service}-{use.middleware.name}", flags=re.ASCII)
            names.append(name)
            for setting, label in use.middleware.labels.items():
                definitions.append(f"traefik.http.middlewares.{name}.{escaped(setting)}={_written(known, label)}")
        _replace_labels(sketch, service, definitions)
        if names:
            sketch.section("services", service, EXTENSION)["middlewares"] = names


def _replace_labels(sketch: Sketch, service: str, definitions: Sequence[str]) -> None:
    """Remove the routers that have middlewares or would compete with the domain's, and add the definitions."""
    of_containers = sketch.project.services.section(service, "labels")
    if other_guards(of_containers) or any(router.middlewares for router in routers_in(of_containers, {})):
        stale = (label for label in of_containers if is_routing_label(label) or _is_definition(label))
        sketch.section("services", service)["labels"] = dict.fromkeys(stale, RESET)
    own = sketch.project.services.section(service, "deploy", "labels")
    if any(map(is_routing_label, own)):
        kept = [f"{escaped(label)}={_written(own, label)}" for label in own if not is_routing_label(label)]
        sketch.section("services", service, "deploy")["labels"] = Override([*kept, *definitions])
    elif definitions:
        sketch.section("services", service, "deploy")["labels"] = list(definitions)


def _is_definition(label: str) -> bool:
    return label.lower().startswith("traefik.http.middlewares.")


def _routed(project: Project, answers: Answers) -> list[str]:
    """The services with a domain."""
    return [name for name in answers.routes if name in project.services]


def _uses(project: Project, service: str, port: int) -> list[_Use]:
    """The middlewares for a service's domain: those of its main router, and the guards of all others."""
    known = _all_labels(project)
    routers = sorted(_routers(project.services[service], port, known), key=lambda router: "Path" in router.rule)
    shared = routers_in({"traefik.http.routers.all.middlewares": _of_entry_points(project)}, known)[0].middlewares
    uses = {one.name: _Use(one, _obstacle(one, known), is_partial=False) for one in shared}
    for router in routers:
        for one in router.middlewares:
            if one.may_guard or router is routers[0]:
                is_partial = one.may_guard and any(one not in other.middlewares for other in routers)
                uses.setdefault(one.name, _Use(one, _obstacle(one, known), is_partial))
    return [use for use in uses.values() if not _only_redirects(use.middleware)]


def _routers(service: Section, port: int, known: Section) -> list[Router]:
    """The routers that lead to this port, without those that only send visitors to HTTPS."""
    labels = _labels(service)
    lower = {label.lower(): value for label, value in labels.items()}

    def reaches_port(router: Router) -> bool:
        name = router.service.lower().partition("@")[0]
        return lower.get(f"traefik.http.services.{name}.loadbalancer.server.port") in (None, str(port))

    routers = routers_in(labels, known)
    routers = list(filter(reaches_port, routers)) or routers
    return [
        router
        for router in routers
        if any(one.may_guard for one in router.middlewares) or not any(map(_only_redirects, router.middlewares))
    ]


def _only_redirects(middleware: Middleware) -> bool:
    return middleware.kind == "redirectscheme"


def _of_entry_points(project: Project) -> str:
    """The middlewares that the flags and variables of the project's own Traefik put before every router."""
    names: list[str] = []
    for service in _all_services(project):
        if is_traefik(service.get("image", "")):
            variables = (f"{name}={value}" for name, value in service.section("environment").items())
            found = map(_ENTRY_POINT.search, (*service.get("command", ()), *variables))
            names += (match[1] for match in found if match)
    return ",".join(names)


def _obstacle(middleware: Middleware, known: Section) -> str:
    settings = {setting.lower(): known[label] for setting, label in middleware.labels.items()}
    if not settings:
        return "which no label of the project defines"
    if middleware.kind == "plugin" or any(name.endswith(("usersfile", ".ca", ".cert", ".key")) for name in settings):
        return "which needs a plugin or a file in the proxy"
    if middleware.kind == "errors" or _SHORT_HOST.search(settings.get("forwardauth.address", "")):
        return "which calls a service by a name that the proxy does not know"
    return ""


def _labels(service: Section) -> Section:
    labels = service.section("labels").without()
    own = service.section("deploy", "labels")
    for label, value in own.items():
        labels.put(label, value, own.at(label))
    return labels


def _all_services(project: Project) -> list[Section]:
    return [*project.document.section("disabled").values(), *project.services.values()]


def _all_labels(project: Project) -> Section:
    """The labels of all services. A project often defines its middlewares on its own proxy."""
    known = Section(project.document.place)
    for labels in map(_labels, _all_services(project)):
        for label, value in labels.items():
            known.put(label, value, labels.at(label))
    return known


def _written(labels: Section, label: str) -> str:
    """A label's value with its variables. Raises RefusedError if `generated.yaml` would get a password."""
    place = labels.at(label)
    text = place.template or escaped(labels[label])
    if place.template and place.path.endswith("]"):  # an entry of a list begins with its name
        text = _LABEL_NAME.sub("", text, count=1)
    if passwords_in("", text):
        raise RefusedError(f"the label {label} has a password: move that to a variable of the project's .env")
    return text
