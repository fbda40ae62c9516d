"""Tests whether a proxy can connect to a service's port, for the cases in which no request can show that.

- A login answers 401 by itself, although the container behind it does not listen.
- A hold connects to the service's virtual IP. On a host without IPVS that fails, while the domain's own router works.
"""

from dataclasses import replace
from http import HTTPStatus

from skep.model.domains.urls import UrlReply
from skep.model.stack import ServiceOptions
from skep.planner.domains.targets import Result

_OPEN = "open"
_CLOSED = "closed"
_SCRIPT = f'command -v nc >/dev/null || exit; nc -w 1 "$1" "$2" </dev/null >/dev/null && echo {_OPEN} || echo {_CLOSED}'


def containers_name(service: str) -> str:
    """The name under which Docker's DNS has the addresses of a service's containers, and not its virtual IP."""
    return f"tasks.{service}"


def connect_command(name: str, port: int) -> tuple[str, ...]:
    """The command for a proxy's container. It opens a connection to a name in Docker's DNS, and sends nothing."""
    return ("sh", "-c", _SCRIPT, "sh", f"{name}.", str(port))


def has_connected(output: str) -> bool | None:
    """The result in the command's output. None if there is none, as in an image without `nc`."""
    return {_OPEN: True, _CLOSED: False}.get(output.strip())


def may_be_middlewares(result: Result, options: ServiceOptions) -> bool:
    """Whether the result's answer may have come from one of the user's middlewares, and not from the container."""
    is_guarded = bool(options.middlewares) and result.target.name in options.domains
    witness = result.witness
    reply = witness.unverified if witness and witness.unverified else result.reply
    return is_guarded and result.target.check.is_answer(reply) and reply.status >= HTTPStatus.MULTIPLE_CHOICES


def without_listener(result: Result, port: int) -> Result:
    """The result as it is for a visitor who passes the middlewares, if no container listens: Traefik's 502."""

    def behind(reply: UrlReply) -> UrlReply:
        if not result.target.check.is_answer(reply):
            return reply
        detail = f"HTTP {reply.status} from a middleware, but the container behind it does not listen on port {port}"
        return replace(reply, detail=detail, status=HTTPStatus.BAD_GATEWAY.value)

    inside = result.inside and tuple(
        replace(one, reply=behind(one.reply), unverified=one.unverified and behind(one.unverified))
        for one in result.inside
    )
    return replace(result, outside=behind(result.outside), inside=inside)
