"""The parts that `x-skep.domain` adds to a service: Traefik's labels, and the order of its updates.

They are part of the rendered format, and must not change.
"""

import base64
import re

from skep.model.domains.domains import PROXY_NETWORK, ROUTER_HEADER, router_mark, router_name, split_domain
from skep.model.domains.passwords import LOGIN_COOKIE, LOGIN_DAYS, LOGIN_PATH, LOGIN_USER, key_paths, login_tokens
from skep.model.domains.proxy_settings import TLS_TRANSPORT
from skep.model.json import JsonObject, list_at, value_at
from skep.model.stack import ServiceOptions

ENABLE_LABEL = "traefik.enable"

NETWORK_LABELS = ("traefik.swarm.network", "traefik.docker.network")
"""The labels that choose Traefik's network, in its present and its older spelling. It skips a service with both."""

RETRY_ATTEMPTS = 20
"""With `RETRY_INTERVAL`, this lost 1 of 3,350 requests when the host of one of two replicas died. 4 lost 12 %."""
RETRY_INTERVAL = "100ms"

RANKS_ABOVE = 3
"""The priorities above that of a domain's router which belong to it: for its cookie, its login, and their holds."""

_COOKIE = "-cookie"
_LOGIN = "-login"
_OF_CALLERS = ("-preflight", "-by-key", "-by-key-login")

_OWN_LOGIN = f"HeaderRegexp(`Authorization`, `^Basic {base64.b64encode(f'{LOGIN_USER}:'.encode()).decode()}`)"

_PREFLIGHT = {
    "accessControlAllowCredentials": "true",
    "accessControlAllowMethods": "GET,HEAD,POST,PUT,PATCH,DELETE",
    "accessControlAllowHeaders": "Authorization,Cache-Control,Content-Type,X-CSRF-Token,X-CSRFToken,X-Requested-With,"
    "X-XSRF-TOKEN",
    "accessControlMaxAge": "600",
}
"""The response to a preflight without a key. With cookies, a browser accepts no `*` in these lists."""


def routers_of(service: str, options: ServiceOptions) -> dict[str, str]:
    """The name of the router of each domain and redirect. `service` is the service's full name."""
    name = router_name(service)
    routers = {domain: f"{name}-{number}" if number > 1 else name for number, domain in enumerate(options.domains, 1)}
    return routers | {domain: f"{name}-redirect-{number}" for number, domain in enumerate(options.redirects, 1)}


def router_labels(service: str, options: ServiceOptions) -> dict[str, str]:
    """The labels that route a service's domains to it. `service` is its full name.

    Each domain has its own router, and so its own certificate: a name with a wrong DNS record blocks no other.
    The header comes first, so that a refusal by the user's middlewares carries it too. The retry comes last, so that
    those see each request once.
    """
    if not options.domains:
        return {}
    name = router_name(service)
    labels = {
        f"traefik.http.services.{name}.loadbalancer.server.port": str(options.port),
        f"traefik.http.middlewares.{name}-mark.headers.customResponseHeaders.{ROUTER_HEADER}": router_mark(service),
        f"traefik.http.middlewares.{name}-retry.retry.attempts": str(RETRY_ATTEMPTS),
        f"traefik.http.middlewares.{name}-retry.retry.initialInterval": RETRY_INTERVAL,
    }
    login = (f"{name}-password",) if options.password else ()
    middlewares = ",".join((f"{name}-mark", *options.middlewares, *login, f"{name}-retry"))
    routers = routers_of(service, options)
    for domain in options.domains:
        router = routers[domain]
        labels[f"traefik.http.routers.{router}.rule"] = _rule(domain)
        labels[f"traefik.http.routers.{router}.service"] = name
        labels[f"traefik.http.routers.{router}.middlewares"] = middlewares
    for domain in options.domains if options.password else ():
        labels |= _password_labels(name, routers[domain], domain, options)
        labels |= _caller_labels(name, routers[domain], domain, options) if options.callers else {}
    return labels | _balancer_labels(name, options) | _redirect_labels(name, routers, options)


def password_label(service: str) -> str:
    """The label with the digest of a service's password."""
    return _users_label(router_name(service))


def _users_label(name: str) -> str:
    return f"traefik.http.middlewares.{name}-password.basicAuth.users"


def login_routers(router: str) -> tuple[str, str]:
    """The further routers of a domain with a password: for requests with the cookie, and for the one that sets it."""
    return router + _COOKIE, router + _LOGIN


def is_login_router(service: str, router: str) -> bool:
    """Whether the router only serves the password of the service with this full name."""
    return router.startswith(router_name(service)) and router.endswith((_COOKIE, _LOGIN, *_OF_CALLERS))


def _password_labels(name: str, router: str, domain: str, options: ServiceOptions) -> dict[str, str]:
    """The password's middleware, and the `login_routers` of one domain. All have the user's middlewares too.

    A browser goes on sending the password beside the cookie. Such a request takes the domain's own router, which
    removes that header. Only the login sets the cookie, because that would replace the application's cookies.
    """
    host, path = split_domain(domain)
    rule = _rule(domain)
    cookie = f"{LOGIN_COOKIE}={login_tokens(options)[host]}"
    with_cookie = f"HeaderRegexp(`Cookie`, `(^|; ){cookie}(;|$)`) && !{_OWN_LOGIN}"
    attributes = f"Path=/; Max-Age={LOGIN_DAYS * 86_400}; Secure; HttpOnly; SameSite=Lax"
    by_cookie, login = login_routers(router)
    own = (f"{name}-mark", *options.middlewares)
    labels = {
        _users_label(name): f"{LOGIN_USER}:{options.password}",
        f"traefik.http.middlewares.{name}-password.basicAuth.removeHeader": "true",
        f"traefik.http.middlewares.{login}.headers.customResponseHeaders.Set-Cookie": f"{cookie}; {attributes}",
        f"traefik.http.middlewares.{login}.headers.customResponseHeaders.Cache-Control": "no-store",
        f"traefik.http.middlewares.{login}-end.redirectRegex.regex": ".+",
        f"traefik.http.middlewares.{login}-end.redirectRegex.replacement": f"https://{domain}/",
    }
    routers = (
        (by_cookie, f"{rule} && {with_cookie}", (*own, f"{name}-retry")),
        (login, f"Host(`{host}`) && Path(`{path}{LOGIN_PATH}`)", (*own, f"{name}-password", login, f"{login}-end")),
    )
    for rank, (further, its_rule, middlewares) in enumerate(routers, 1):
        labels |= _router(further, its_rule, len(rule) + rank, name, middlewares)
    return labels


def _caller_labels(name: str, router: str, domain: str, options: ServiceOptions) -> dict[str, str]:
    """The routers for the scripts of a sandbox's other names: for their preflights, and for requests with the key.

    A preflight has no login, and an application may answer any method with data. So Traefik answers it, unless it has
    the key. A browser may send the password beside the key, and the last router removes that header.
    """
    host, path = split_domain(domain)
    rule = _rule(domain)
    key = key_paths(options)[host]
    preflight, by_key, by_both = (router + ending for ending in _OF_CALLERS)
    origins = ",".join(f"https://{caller}" for caller in options.callers)
    headers = {**_PREFLIGHT, "accessControlAllowOriginList": origins}
    labels = {f"traefik.http.middlewares.{preflight}.headers.{setting}": value for setting, value in headers.items()}
    labels[f"traefik.http.middlewares.{by_key}.stripPrefix.prefixes"] = key
    is_preflight = f"{rule} && Method(`OPTIONS`) && HeaderRegexp(`Access-Control-Request-Method`, `.`)"
    has_key = f"Host(`{host}`) && PathRegexp(`^{re.escape(key + path)}(/|$)`)"
    keyed = (f"{name}-mark", by_key, *options.middlewares)
    routers = (
        (preflight, is_preflight, (f"{name}-mark", preflight, *options.middlewares, f"{name}-password")),
        (by_key, has_key, (*keyed, f"{name}-retry")),
        (by_both, f"{has_key} && {_OWN_LOGIN}", (*keyed, f"{name}-password", f"{name}-retry")),
    )
    for rank, (further, its_rule, middlewares) in enumerate(routers, RANKS_ABOVE):  # a sandbox holds no requests
        labels |= _router(further, its_rule, len(rule) + rank, name, middlewares)
    return labels


def _router(router: str, rule: str, priority: int, service: str, middlewares: tuple[str, ...]) -> dict[str, str]:
    settings = {"rule": rule, "priority": str(priority), "service": service, "middlewares": ",".join(middlewares)}
    return {f"traefik.http.routers.{router}.{setting}": value for setting, value in settings.items()}


def _balancer_labels(name: str, options: ServiceOptions) -> dict[str, str]:
    """The labels for `sticky` and `scheme`.

    The cookie is named after the service, because two services may share a host under different paths.
    """
    settings = {}
    if options.sticky:
        settings["sticky.cookie.name"] = f"skep-{name}"
        settings["sticky.cookie.secure"] = "true"
        settings["sticky.cookie.httpOnly"] = "true"
    if options.scheme != "http":
        settings["server.scheme"] = options.scheme
    if options.scheme == "https":
        settings["serversTransport"] = f"{TLS_TRANSPORT}@file"
    return {f"traefik.http.services.{name}.loadbalancer.{setting}": value for setting, value in settings.items()}


def _rule(domain: str) -> str:
    """The rule of a domain's router. Traefik prefers the longest rule, and so the longest path.

    A prefix alone would give `/mediator` to the service of `/media`.
    """
    name, path = split_domain(domain)
    host = f"Host(`{name}`)"
    return f"{host} && (Path(`{path}`) || PathPrefix(`{path}/`))" if path else host


def _redirect_labels(name: str, routers: dict[str, str], options: ServiceOptions) -> dict[str, str]:
    """The routers that redirect to the first domain. Only the origin is replaced, so the path and the query stay.

    The user's middlewares are left out, or a visitor would have to log in under both names.
    """
    if not options.redirects:
        return {}
    middleware = f"traefik.http.middlewares.{name}-redirect.redirectRegex"
    labels = {
        f"{middleware}.regex": "^https?://[^/?]+",
        f"{middleware}.replacement": f"https://{options.domains[0]}",
        f"{middleware}.permanent": "true",
    }
    for domain in options.redirects:
        router = f"traefik.http.routers.{routers[domain]}"
        labels[f"{router}.rule"] = f"Host(`{domain}`)"
        labels[f"{router}.service"] = name
        labels[f"{router}.middlewares"] = f"{name}-mark,{name}-redirect"
    return labels


DEFAULT_LABELS = {ENABLE_LABEL: "true", NETWORK_LABELS[0]: PROXY_NETWORK}
"""The labels that a service with a domain gets, unless the file sets them."""


def implied_labels(service: str, options: ServiceOptions) -> dict[str, str]:
    """All labels that a service's domains can add. Plans and histories show the settings in their place."""
    return DEFAULT_LABELS | router_labels(service, options) if options.domains else {}


def has_health_check(body: JsonObject) -> bool:
    """Whether a service spec has a health check of its own. The image may have another."""
    test = list_at(body, "TaskTemplate", "ContainerSpec", "Healthcheck", "Test")
    return bool(test) and test[0] != "NONE"


WRITABLE_VOLUME = "a writable volume"
"""The obstacle that also keeps skep from rolling a failed release back unasked."""


def start_first_obstacle(body: JsonObject) -> str:
    """The part of a service spec that forbids a new container beside the old one, such as a volume, or ""."""
    task = value_at(body, "TaskTemplate")
    mounts = list_at(task, "ContainerSpec", "Mounts")
    if any(value_at(mount, "Type") != "tmpfs" and not value_at(mount, "ReadOnly") for mount in mounts):
        return WRITABLE_VOLUME
    ports = list_at(body, "EndpointSpec", "Ports")
    if any(str(value_at(port, "PublishMode")).lower() == "host" and value_at(port, "PublishedPort") for port in ports):
        return "a port in host mode"
    if value_at(task, "Placement", "MaxReplicas"):
        return "max_replicas_per_node"
    if value_at(task, "Resources", "Reservations", "GenericResources"):
        return "a reserved device"
    return ""
