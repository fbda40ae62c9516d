"""A cloud account: runs libcloud calls in a small thread pool and translates their errors.

libcloud is imported only when an account is opened, because it is optional and takes 0.1 s to load.
"""

import asyncio
import json
import re
import stat
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import ModuleType
from typing import Any, TypeVar

from skep.logs import log
from skep.model.errors import NotFoundError, RefusedError, RejectedError, SkepError, UnavailableError
from skep.plugins.cloud.tags import DIALECTS, Dialect, Driver, Node
from skep.ports import Clock
from skep.specs.redaction import redacted

T = TypeVar("T")

CALLS_MAX = 8
"""Concurrent calls per account. More would only trigger the account's rate limit."""
CALL_TIMEOUT_S = 300.0
"""A libcloud request times out after 60 s, and creating a machine can take several requests."""
TRIES_MAX = 5
PAUSE_S = 2.0
PAUSE_MAX_S = 60.0
"""Back-off after a rate limit. It doubles with each retry, unless the cloud names a delay."""
CHOICES_S = 3600.0
"""Cache lifetime for sizes and locations, which rarely change."""
CHOICES_SHOWN_MAX = 20
TEXT_CHARS_MAX = 1000

_PREFIX = "SKEP_CLOUD_"
_DEFAULTS: Mapping[str, Mapping[str, str]] = {"openstack": {"api_version": "2.2"}}
"""libcloud defaults to OpenStack's API of 2011."""

_SECRET = re.compile("key|secret|password|token")
SECRET_CHARS_MIN = 6
"""Shorter values are not redacted, because they would match parts of ordinary words."""
_THROTTLED = re.compile("RequestLimitExceeded|Throttling|TooManyRequests|rate[ _]?limit", re.IGNORECASE)
_TRY_LATER = frozenset({408, 500, 502, 503, 504})


def credentials(environ: Mapping[str, str], file: Path | None) -> dict[str, dict[str, str]]:
    """Read driver arguments by provider, from `SKEP_CLOUD_PROVIDER_ARGUMENT` variables and a JSON file.

    Raise RefusedError if others can access the file, and NotFoundError if it is unreadable or no account is set.
    """
    found = _of_file(file) if file else {}
    for name, value in environ.items():
        for provider in DIALECTS:
            prefix = f"{_PREFIX}{provider.upper()}_"
            if name.startswith(prefix):
                found.setdefault(provider, {})[name.removeprefix(prefix).lower()] = value
    if not found:
        raise NotFoundError(
            f"found no cloud credentials: set {_PREFIX}PROVIDER_KEY and {_PREFIX}PROVIDER_SECRET (PROVIDER is one of "
            f"{', '.join(sorted(DIALECTS)).upper()}), or pass a file with --credentials"
        )
    return found


def _of_file(file: Path) -> dict[str, dict[str, str]]:
    try:
        if file.stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO):
            raise RefusedError(f"other users can access the credentials in {file}: run chmod 600 on the file")
        found = json.loads(file.read_text())
        return {provider: {name: str(text) for name, text in given.items()} for provider, given in found.items()}
    except OSError as error:
        raise NotFoundError(f"could not read the credentials in {file}: {error.strerror}") from error
    except (ValueError, AttributeError) as error:
        raise NotFoundError(f'{file} must have the form {{"provider": {{"key": "…", "secret": "…"}}}}') from error


def open_accounts(given: Mapping[str, Mapping[str, str]], clock: Clock) -> "dict[str, Account]":
    """Open an account per provider. Raise NotFoundError if libcloud is missing or a provider is unsupported."""
    libcloud = _libcloud()
    accounts = {}
    for provider, arguments in given.items():
        if provider not in DIALECTS:
            raise NotFoundError(f"unknown provider {provider}; supported providers: {', '.join(sorted(DIALECTS))}")
        make = _maker(libcloud, provider, arguments)
        accounts[provider] = Account(provider, make, DIALECTS[provider], clock, _secrets(arguments))
    return accounts


def _secrets(arguments: Mapping[str, str]) -> set[str]:
    """Return the argument values to redact from errors."""
    return {text for name, text in arguments.items() if len(text) >= SECRET_CHARS_MIN and _SECRET.search(name)}


def _libcloud() -> ModuleType:
    try:
        import libcloud.compute.providers  # noqa: PLC0415 (an extra)
    except ImportError as error:
        raise NotFoundError("apache-libcloud is not installed: pip install 'skep[clouds]'") from error
    return libcloud.compute.providers


def _maker(libcloud: ModuleType, provider: str, arguments: Mapping[str, str]) -> Callable[[], Driver]:
    def make() -> Driver:
        driver: Driver = libcloud.get_driver(provider)(**{**_DEFAULTS.get(provider, {}), **arguments})
        return driver

    return make


class Account:
    """A pool of libcloud drivers. Each serves one thread at a time, because drivers hold request state."""

    def __init__(
        self,
        provider: str,
        make: Callable[[], Driver],
        dialect: Dialect,
        clock: Clock,
        secrets: Collection[str] = (),
        timeout_s: float = CALL_TIMEOUT_S,
    ) -> None:
        """`make` opens a driver. `secrets` are redacted from errors. `timeout_s` includes time in the queue."""
        self._timeout_s = timeout_s
        self.provider, self.dialect = provider, dialect
        self._make, self._clock, self._secrets = make, clock, secrets
        self._threads = ThreadPoolExecutor(CALLS_MAX, thread_name_prefix=provider)
        self._idle: list[Driver] = []
        self._listing = asyncio.Lock()
        self._next: asyncio.Task[Sequence[Node]] | None = None
        self._choices: dict[str, tuple[float, Sequence[Any]]] = {}

    async def nodes(self) -> Sequence[Node]:
        """Return all nodes from a listing that starts after this call. Concurrent callers share it."""
        if self._next is None:
            self._next = asyncio.create_task(self._list(), name=f"list {self.provider}")
        return await asyncio.shield(self._next)

    async def _list(self) -> Sequence[Node]:
        async with self._listing:
            self._next = None
            return await self.call(
                "list the machines", lambda driver: list(driver.list_nodes(**self.dialect.everywhere))
            )

    async def choice(self, kind: str, wanted: str, listed: Callable[[Driver], Sequence[Any]]) -> Any:
        """Find a size or location by ID or name. RejectedError lists valid choices."""
        until_s, choices = self._choices.get(kind, (0.0, ()))
        if self._clock.monotonic_s() >= until_s:
            choices = await self.call(f"list the {kind}s", lambda driver: list(listed(driver)))
            self._choices[kind] = self._clock.monotonic_s() + CHOICES_S, choices
        for choice in choices:
            if wanted in (str(choice.id), choice.name):
                return choice
        known = ", ".join(sorted(str(choice.id) for choice in choices)[:CHOICES_SHOWN_MAX])
        more = f" and {len(choices) - CHOICES_SHOWN_MAX} more" if len(choices) > CHOICES_SHOWN_MAX else ""
        raise RejectedError(f"{self.provider} has no {kind} {wanted}; it has {known}{more}")

    async def call(self, what: str, act: Callable[[Driver], T], init: str = "") -> T:
        """Run `act`, retrying on rate limits. `what` names the operation in errors."""
        pause_s = PAUSE_S
        for left in reversed(range(TRIES_MAX)):
            try:
                return await self._in_thread(act)
            except SkepError:
                raise
            except TimeoutError as error:
                text = f"could not {what} on {self.provider}: no response within {self._timeout_s:g} s"
                raise UnavailableError(text) from error
            except Exception as error:  # libcloud's drivers raise arbitrary exceptions
                if not (left and _is_throttled(error)):
                    raise self._translate_error(what, error, init) from None  # the original error may contain secrets
                wait_s = min(getattr(error, "retry_after", 0) or pause_s, PAUSE_MAX_S)
            log.info("rate-limited by the cloud; retrying", provider=self.provider, wait_s=wait_s)
            await self._clock.sleep(wait_s)
            pause_s *= 2
        raise AssertionError("the last try returns or raises")

    async def _in_thread(self, act: Callable[[Driver], T]) -> T:
        async with asyncio.timeout(self._timeout_s):
            return await asyncio.get_running_loop().run_in_executor(self._threads, self._with_driver, act)

    def _with_driver(self, act: Callable[[Driver], T]) -> T:
        try:
            driver = self._idle.pop()
        except IndexError:
            driver = self._open_driver()
        try:
            return act(driver)
        finally:
            self._idle.append(driver)

    def _open_driver(self) -> Driver:
        """Open a driver. Raise RejectedError, with secrets redacted, if it does not accept the arguments."""
        try:
            return self._make()
        except TypeError as error:
            text = f"libcloud's driver for {self.provider} does not accept the fields of these credentials: {error}"
            raise RejectedError(redacted(text, (), self._secrets)) from None

    def _translate_error(self, what: str, error: Exception, init: str) -> SkepError:
        words = str(getattr(error, "value", None) or getattr(error, "message", None) or error) or type(error).__name__
        text = redacted(words, [init], self._secrets)[-TEXT_CHARS_MAX:]
        told = f"could not {what} on {self.provider}: {text}"
        code = _code(error)
        away = isinstance(error, OSError) or code in _TRY_LATER or _is_throttled(error)
        return UnavailableError(told) if away else RejectedError(told)

    def close(self) -> None:
        """Cancel queued calls. Running calls finish on their own."""
        self._threads.shutdown(wait=False, cancel_futures=True)


def _code(error: Exception) -> int:
    """Return the error's HTTP status, or 0."""
    code = getattr(error, "http_code", None) or getattr(error, "code", None)
    return int(str(code)) if str(code).isdigit() else 0


def _is_throttled(error: Exception) -> bool:
    """Whether the cloud rejected the call because of a rate limit."""
    return _code(error) == 429 or _THROTTLED.search(str(error)) is not None
