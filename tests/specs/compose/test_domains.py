"""`domain`, `port` and `middlewares` in the `x-skep` of a service."""

import json
from typing import Any

import pytest
import trustme

from skep.model.domains.passwords import login_tokens
from skep.model.spec import StackSpec
from skep.specs.canonical import from_json, hidden_text, to_json
from skep.specs.compose.reader import Stack
from skep.specs.stack_service import workload_of
from tests.specs.compose.reading import errors, read, task, web

HEALTHY = "healthcheck: {test: [CMD, ok]}"


def file(*lines: str, **settings: object) -> str:
    return web(f"x-skep: {json.dumps({'domain': 'shop.example.org', 'port': 8080} | settings)}", *lines)


def body(stack: Stack) -> Any:
    return stack.contents.services[0].body


def test_expansion_is_frozen_as_part_of_the_rendered_format() -> None:
    """Any change here updates every service with a domain after an upgrade. Add a new key instead."""
    stack = read(file(HEALTHY, domain=["shop.example.org", "www.example.org"], middlewares=["auth", "lan@file"]))
    name = "st-web-4b469a909c64"
    middlewares = f"{name}-mark,auth,lan@file,{name}-retry"
    assert body(stack)["Labels"] == {
        "com.docker.stack.image": "nginx",
        "com.docker.stack.namespace": "st",
        "traefik.enable": "true",
        "traefik.swarm.network": "proxy",
        f"traefik.http.routers.{name}.rule": "Host(`shop.example.org`)",
        f"traefik.http.routers.{name}.service": name,
        f"traefik.http.routers.{name}.middlewares": middlewares,
        f"traefik.http.routers.{name}-2.rule": "Host(`www.example.org`)",
        f"traefik.http.routers.{name}-2.service": name,
        f"traefik.http.routers.{name}-2.middlewares": middlewares,
        f"traefik.http.services.{name}.loadbalancer.server.port": "8080",
        f"traefik.http.middlewares.{name}-mark.headers.customResponseHeaders.X-Skep-Router": "4b469a909c64",
        f"traefik.http.middlewares.{name}-retry.retry.attempts": "20",
        f"traefik.http.middlewares.{name}-retry.retry.initialInterval": "100ms",
    }
    assert task(stack)["Networks"] == [{"Target": "proxy"}, {"Target": "st_default", "Aliases": ["web"]}]
    pace = {"Parallelism": 1, "MaxFailureRatio": 0, "Order": "start-first"}
    assert body(stack)["UpdateConfig"] == pace
    assert body(stack)["RollbackConfig"] == pace
    assert [network["Name"] for network in stack.contents.networks] == ["st_default"]
    assert stack.warnings == ()


def test_a_path_changes_only_the_rule() -> None:
    stack = read(file(domain="shop.example.org/media"))
    rule = "Host(`shop.example.org`) && (Path(`/media`) || PathPrefix(`/media/`))"
    whole_name = body(read(file()))["Labels"]
    assert body(stack)["Labels"] == whole_name | {"traefik.http.routers.st-web-4b469a909c64.rule": rule}
    spec = StackSpec("st", stack.contents)
    assert from_json(to_json(spec)) == spec


def test_settings_are_stored_with_those_of_the_probe() -> None:
    pem = trustme.CA().cert_pem.bytes().decode()
    text = file(middlewares="auth", connect_to="192.0.2.1", ca_file="ca.pem", expect_status=401)
    stack = read(text, files={"ca.pem": pem})
    (service,) = stack.contents.services
    options = service.options
    assert (options.domains, options.port, options.middlewares) == (("shop.example.org",), 8080, ("auth",))
    assert (options.url, options.connect_to, options.ca, options.expect_status) == ("", "192.0.2.1", pem, 401)
    assert stack.warnings == ()
    for spec in (StackSpec("st", stack.contents), workload_of(service, "st", "")):
        assert from_json(to_json(spec)) == spec


@pytest.mark.parametrize(
    ("written", "domains"),
    [
        ("Shop.Example.ORG.", ("shop.example.org",)),
        ("Shop.test./Media/", ("shop.test/Media",)),
        (["a.test/", "a.test/.well-known/matrix"], ("a.test", "a.test/.well-known/matrix")),
        ("Bücher.example", ("xn--bcher-kva.example",)),
        ("xn--strae-oqa.example", ("xn--strae-oqa.example",)),
        (["b.test", "a.test", "B.test."], ("b.test", "a.test")),
    ],
)
def test_names_are_stored_as_browsers_send_them(written: object, domains: tuple[str, ...]) -> None:
    assert read(file(domain=written)).contents.services[0].options.domains == domains


@pytest.mark.parametrize(
    ("key", "value", "part"),
    [
        ("domain", "https://ann:hunter2@shop.example.org/", "without https://"),
        ("domain", "shop.example.org:8080", "without https://"),
        ("domain", "a.test/media/*", "a plain path"),
        ("domain", "a.test/a?token=hunter2", "a plain path"),
        ("domain", "a.test/a`)||Host(`b.test", "a plain path"),
        ("domain", "a.test/a/../b", "a plain path"),
        ("domain", "a.test//", "a plain path"),
        ("domain", f"a.test/{'a' * 200}", "at most 200"),
        ("domain", "${EMPTY}/media", "is empty; check the variables"),
        ("redirect", "a.test/media", "without a path"),
        ("domain", "*.example.org", "wildcard"),
        ("domain", "192.0.2.1", "not an IP address"),
        ("domain", "[2001:db8::1]", "not an IP address"),
        ("domain", "192.0.2.01", "letters, digits"),
        ("domain", "a.test`)||Host(`b.test", "letters, digits"),
        ("domain", "a.test\n", "letters, digits"),
        ("domain", "my_shop.test", "letters, digits"),
        ("domain", f"{'a' * 64}.test", "letters, digits"),
        ("domain", "a.test, b.test", "as a list"),
        ("domain", "straße.example", "with xn--"),
        ("domain", "${EMPTY}", "is empty; check the variables"),
        ("domain", "shop.${EMPTY}", "with a dot, such as shop.example.org; check the variables"),
        ("domain", "${EMPTY}.example.org", "check the variables"),
        ("domain", [], "at least one name"),
        ("domain", {"name": "a.test"}, "must be a string or a list"),
        ("redirect", "https://www.example.org", "without https://"),
        ("redirect", "Shop.example.org", "repeats a name of `domain`"),
        ("port", 0, "must be"),
        ("port", "80:8080", "must be"),
        ("middlewares", "auth,lan", "one Traefik middleware"),
        ("middlewares", "${EMPTY}", "one Traefik middleware"),
    ],
)
def test_mistake_is_one_error_with_its_place(key: str, value: object, part: str) -> None:
    (error,) = errors(file(**{key: value}), env={"EMPTY": ""})
    assert error.startswith(f"1.yml:4: services.web.x-skep.{key}: ")
    assert part in error
    assert "hunter2" not in error


@pytest.mark.parametrize(
    ("text", "part"),
    [
        (web("x-skep: {domain: a.test}"), "domain: needs `port`"),
        (web("x-skep: {port: 80}"), "port: has no effect without a domain"),
        (web("x-skep: {middlewares: auth, url: 'https://a.test'}"), "middlewares: has no effect without a domain"),
        (web("x-skep: {redirect: a.test}"), "redirect: has no effect without a domain"),
        (file(domain="a.test/media", redirect="b.test"), "redirect: can't be used together with a path"),
        (file("network_mode: host"), "together with network_mode"),
        (file("networks: [host]") + "networks: {host: {external: true}}", "with the network host"),
        (file("deploy: {replicas: 0}", schedule="@daily", url="https://a.test"), "has a schedule"),
        (file("deploy: {mode: replicated-job}"), "is a job"),
        (file("deploy: {labels: [traefik.http.routers.a.rule=x, traefik.http.routers.a.tls]}"), "could outrank"),
        (file("deploy: {labels: [Traefik.HTTP.Services.a.loadbalancer.server.port=1]}"), "could outrank"),
        (file("deploy: {labels: [traefik.http.services.a.loadbalancer.sticky.cookie=true]}"), "x-skep.sticky and"),
        (file("deploy: {labels: [traefik.swarm.lbswarm=true]}", sticky=True), "x-skep.sticky has no effect"),
        (file(scheme="grpc"), "scheme: must be http, h2c or https"),
        (web("x-skep: {sticky: true}"), "sticky: has no effect without a domain"),
        (file("deploy: {labels: [traefik.enable=false]}"), "hides the service"),
    ],
)
def test_service_that_cannot_have_the_router_is_refused(text: str, part: str) -> None:
    (error,) = errors(text)
    assert part in error


def test_own_middlewares_tcp_routers_and_network_label_are_kept() -> None:
    own = {
        "traefik.http.middlewares.lan.ipAllowList.sourceRange": "10.0.0.0/8",
        "traefik.tcp.routers.ssh.rule": "HostSNI(`*`)",
        "traefik.docker.network": "proxy",
    }
    labels = body(read(file(f"deploy: {json.dumps({'labels': own})}")))["Labels"]
    assert own.items() <= labels.items()
    assert "traefik.swarm.network" not in labels


@pytest.mark.parametrize(
    ("attached", "defined", "aliases", "created"),
    [
        ("[back]", "{back: {}}", {"proxy": None, "st_back": ["web"]}, ["st_back"]),
        ("[proxy]", "{proxy: {}}", {"proxy": None, "st_proxy": ["web"]}, ["st_proxy"]),
        ("[proxy]", "{proxy: {external: true}}", {"proxy": ["web"]}, []),
        ("[default]", "{proxy: {external: true}}", {"proxy": None, "st_default": ["web"]}, ["st_default"]),
        ("[default]", "{edge: {name: proxy}}", {"proxy": None, "st_default": ["web"]}, ["proxy", "st_default"]),
    ],
)
def test_proxy_network_joins_the_services_own(attached: str, defined: str, aliases: object, created: object) -> None:
    stack = read(file(f"networks: {attached}") + f"networks: {defined}")
    assert {network["Target"]: network.get("Aliases") for network in task(stack)["Networks"]} == aliases
    assert [network["Name"] for network in stack.contents.networks] == created
    assert stack.warnings == ()


def test_later_file_replaces_the_domains_and_keeps_the_middlewares() -> None:
    later = "services: {web: {x-skep: {domain: staging.example.org, middlewares: lan}}}"
    for compose in (False, True):
        options = read(file(middlewares="auth"), later, compose=compose).contents.services[0].options
        assert options.domains == ("staging.example.org",)
        assert set(options.middlewares) == {"auth", "lan"}


@pytest.mark.parametrize(
    ("lines", "update", "rollback"),
    [
        ([], None, None),
        (["healthcheck: {disable: true}"], None, None),
        (["healthcheck: {interval: 5s}"], None, None),
        ([HEALTHY, "volumes: ['/srv:/srv:ro', {type: tmpfs, target: /tmp}]"], "start-first", "start-first"),
        ([HEALTHY, "ports: ['2222:22']"], "start-first", "start-first"),
        ([HEALTHY, "volumes: ['/srv:/srv']"], None, None),
        ([HEALTHY, "volumes: [/data]"], None, None),
        ([HEALTHY, "ports: [{target: 22, published: 22, mode: host}]"], None, None),
        ([HEALTHY, "deploy: {placement: {max_replicas_per_node: 1}}"], None, None),
        ([HEALTHY, "gpus: all"], None, None),
        ([HEALTHY, "deploy: {update_config: {order: stop-first}}"], "stop-first", None),
        ([HEALTHY, "deploy: {update_config: {delay: 5s}}"], "start-first", "start-first"),
        ([HEALTHY, "deploy: {rollback_config: {order: stop-first}}"], "start-first", "stop-first"),
    ],
)
def test_health_check_implies_start_first_unless_forbidden(lines: list[str], update: str, rollback: str) -> None:
    spec = body(read(file(*lines)))
    assert spec.get("UpdateConfig", {}).get("Order") == update
    assert spec.get("RollbackConfig", {}).get("Order") == rollback


def test_redirect_only_adds_its_frozen_labels() -> None:
    stack = read(file(redirect=["WWW.example.org"], middlewares="auth"))
    before = body(read(file(middlewares="auth")))
    name = "st-web-4b469a909c64"
    added = {
        f"traefik.http.middlewares.{name}-redirect.redirectRegex.regex": "^https?://[^/?]+",
        f"traefik.http.middlewares.{name}-redirect.redirectRegex.replacement": "https://shop.example.org",
        f"traefik.http.middlewares.{name}-redirect.redirectRegex.permanent": "true",
        f"traefik.http.routers.{name}-redirect-1.rule": "Host(`www.example.org`)",
        f"traefik.http.routers.{name}-redirect-1.service": name,
        f"traefik.http.routers.{name}-redirect-1.middlewares": f"{name}-mark,{name}-redirect",
    }
    assert body(stack) == before | {"Labels": before["Labels"] | added}
    spec = StackSpec("st", stack.contents)
    assert from_json(to_json(spec)) == spec


def test_empty_settings_undo_a_merged_domain() -> None:
    text = "services:\n  web: &app {image: a, x-skep: {domain: a.test, port: 80}}\n  worker: {<<: *app, x-skep: {}}\n"
    assert [service.options.domains for service in read(text).contents.services] == [("a.test",), ()]


@pytest.mark.parametrize(
    ("label", "advice"),
    [
        ("traefik.http.routers.a.rule=x", "ignored: x-skep.domain replaces"),
        ("traefik.http.middlewares.a.compress=true", "move Traefik's middlewares"),
    ],
)
def test_only_the_container_labels_that_a_domain_allows_are_to_be_moved(label: str, advice: str) -> None:
    [warning] = read(file(HEALTHY, f"labels: [{label}]")).warnings
    assert warning.message.startswith(advice)


def test_a_password_leaves_only_its_digest_and_viewers_see_none_of_that() -> None:
    stack = read(file(password="correct horse battery"))
    spec = StackSpec("st", stack.contents)
    options = stack.contents.services[0].options
    assert to_json(spec) == to_json(StackSpec("st", read(file(password="correct horse battery")).contents))
    assert (from_json(to_json(spec)), b"correct horse" in to_json(spec)) == (spec, False)
    for shown in (spec, workload_of(stack.contents.services[0], "st", "")):
        text = hidden_text(shown, lambda value: "0" * 12)
        assert [secret for secret in (options.password, *login_tokens(options).values()) if secret in text] == []


@pytest.mark.parametrize(
    ("lines", "password", "message"),
    [
        ((), "short", "must have at least 16 characters"),
        ((), "${UNSET}", "must have at least 16 characters"),
        ((), None, "would leave the site open"),
        ((), "correct horse\nbattery", "must not contain line breaks"),
        (("ports: ['8080:8080']",), "correct horse battery", "would not guard the service's published ports"),
    ],
)
def test_a_password_that_would_not_guard_is_refused(lines: tuple[str, ...], password: object, message: str) -> None:
    assert message in errors(file(*lines, password=password))[0]
