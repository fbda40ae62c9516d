"""`skep add` gives the domain to a service only if the project leaves no choice."""

import pytest

from skep.installation.projects.project import ProjectFiles, read_project
from skep.installation.projects.questions import Answers, Flag, Question
from skep.installation.projects.routing import Route, choose_route, find_listeners
from skep.model.defaults import OLD_DEFAULTS

LABEL = "traefik.http.services.a.loadbalancer.server.port"


@pytest.mark.parametrize(
    ("services", "expected"),
    [
        ("a: {image: app, ports: ['80:3000', 22, 7/udp]}", Route("a", 3000)),
        ("a: {image: app, healthcheck: {test: 'curl localhost:81/'}}, b: {image: app}", Route("a", 81)),
        (f"a: {{image: app, ports: [80], labels: [{LABEL}=82]}}", Route("a", 82)),
        ("a: {build: .}, b: {image: adminer, ports: [8080]}, c: {image: redis}", Route("a", 5000)),
        ("a: {build: .}, b: {build: .}", Flag.SERVICE),
        ("a: {build: .}, b: {image: unknown-tool, ports: [80]}", Flag.SERVICE),
        ("a: {build: ., expose: [8000]}, b: {image: nginx, ports: [80]}", Flag.SERVICE),
        ("a: {image: adminer, ports: [8080]}", Route("a", 8080)),
        ("a: {image: adminer, ports: [8080]}, b: {image: redis}", Flag.SERVICE),
        ("a: {image: app}", Flag.PORT),
    ],
)
def test_a_route_is_found_or_asked_for(services: str, expected: Route | Flag) -> None:
    texts = {"/shop/compose.yaml": f"services: {{{services}}}", "/shop/Dockerfile": "FROM a\nEXPOSE 5000"}
    files = ProjectFiles("/shop", (), lambda path: texts.get(path, "").encode(), lambda _: [], lambda _: False)
    project = read_project(files, ["compose.yaml"], "shop", OLD_DEFAULTS)
    route = choose_route(find_listeners(project), Answers(domain="shop.example.org"))
    assert (route.flag if isinstance(route, Question) else route) == expected
