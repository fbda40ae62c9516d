"""The login that `x-skep.password` puts before a service's domains. Its names are part of the rendered format.

A visitor passes with basic auth, or with the cookie that `LOGIN_PATH` sets. The cookie leaves the header
`Authorization` to the application. Only the password's *digest* leaves the user's computer. In a sandbox with several
names, a request also passes with a *key* at the start of its path.
"""

import base64
import hashlib

from skep.model.domains.domains import split_domain
from skep.model.stack import ServiceOptions

LOGIN_USER = "guest"
"""With its colon, it fills whole groups of Base64. So a router can tell its logins from the application's own."""

LOGIN_PATH = "/.login"
LOGIN_COOKIE = "__Host-skep-login"
LOGIN_DAYS = 30

KEY_PATH = "/.key/"

PASSWORD_VARIABLE = "SANDBOX_PASSWORD"
"""The variable in which `skep add` keeps the password of a sandbox."""

PASSWORD_CHARS_MIN = 16
"""The digest has no salt, and Traefik limits no attempts."""

PORT_BESIDE_PASSWORD = "would not guard the service's published ports; remove them from `ports`"


def password_digest(password: str) -> str:
    """The password in htpasswd's form. A random salt would change each plan, and bcrypt would slow each request."""
    digest = hashlib.sha1(password.encode(errors="surrogateescape"))
    return f"{{SHA}}{base64.b64encode(digest.digest()).decode()}"


def key_paths(options: ServiceOptions) -> dict[str, str]:
    """The start of a path that takes the place of a login, for each host name of a service."""
    return {host: KEY_PATH + token for host, token in login_tokens(options).items()}


def login_tokens(options: ServiceOptions) -> dict[str, str]:
    """The cookie's value for each host name of a service. All services of that name accept it."""
    hosts = (split_domain(domain)[0] for domain in options.domains if options.password)
    return {host: hashlib.sha256(f"{host} {options.password}".encode()).hexdigest()[:32] for host in hosts}
