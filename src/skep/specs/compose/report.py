"""Collects errors and warnings with their positions, and limits the work that a stack's files can cause."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import NamedTuple, NoReturn, TypeVar

from skep.model.defaults import OLD_DEFAULTS, Defaults
from skep.model.errors import Fault, InvalidError, did_you_mean, shortened
from skep.specs.compose.encrypted_values import EncryptedValues

T = TypeVar("T")

COMPOSE_KEY = "`x-skep: {compose: true}`"
FAULTS_MAX = 200
LISTED_LINES_MAX = 8
FLOOD_LINES = 3
QUOTED_MAX = 200
SUGGESTION_WORK_MAX = 1_000_000
"""Pairs of characters to compare in search of similar names. Enough for a hundred misspelled keys."""


class Limit(NamedTuple):
    """A maximum for all files of a stack together."""

    most: int
    unit: str


FILES = Limit(1000, "files")
SERVICES = Limit(1000, "services")
YAML_CHARACTERS = Limit(512 * 1024, "characters of YAML")
YAML_LINES = Limit(20_000, "lines of YAML")
WRITTEN_VALUES = Limit(15_000, "YAML keys and values")
VALUES = Limit(50_000, "values after expanding aliases, extends, variables and port ranges")
CHARACTERS = Limit(2 * 1024 * 1024, "characters after expanding aliases, extends and variables")
DATA_BYTES = Limit(64 * 1024 * 1024, "bytes in all files")


class Place(NamedTuple):
    """The position of a value. `template` is its text as written, if variables changed it."""

    file: str = ""
    line: int = 0
    path: str = ""
    template: str = ""

    def child(self, key: str | int, line: int, template: str = "") -> "Place":
        """The position of a mapping's value or a list's item."""
        if isinstance(key, int):
            step = f"[{key}]"
        elif self.path:
            step = f".{key}"
        else:
            step = key
        return Place(self.file, line, self.path + step, template)

    def quote(self, name: str) -> str:
        """A name or path for use in a message. Never reveals the value of a variable."""
        return shortened(self.template or name, QUOTED_MAX)

    def fault(self, message: str) -> Fault:
        """A message about this position."""
        return Fault(message, shortened(self.path, QUOTED_MAX), self.file, self.line)


class Report:
    """The errors and warnings about one stack.

    as_compose: the files are read by the rules of Docker Compose, instead of those of `docker stack deploy`.
    has_compose_key: the stack has chosen those rules with `x-skep.compose`, and is adapted to a Swarm.
    is_folder: as in `Host`. Such a reading has no flags and no environment.
    reads_builds: `build` has an effect, as it does in an installation.
    is_installed: the files are a stack of an installation, even if a command with flags reads them.
    defaults: as in `Host`.
    occasional: the warnings that a deploy repeats only if it changes the value at this path. An empty path stands for
        the deploy that creates or adopts the stack.
    notes: the warnings that ask for no action, which commands print as notes. A folder's plan repeats them only
        if it sets ports, since the others are for the first deploy.
    encrypted: the values that no message may quote.
    unset: the variables that the files use and that have no value, each with whether an empty one would not do.
    """

    def __init__(
        self,
        *,
        as_compose: bool = False,
        is_folder: bool = False,
        is_installed: bool = False,
        reads_builds: bool = False,
        defaults: Defaults = OLD_DEFAULTS,
    ) -> None:
        self.as_compose = as_compose
        self.has_compose_key = False
        self.is_folder = is_folder
        self.is_installed = is_folder or is_installed
        self.reads_builds = reads_builds
        self.defaults = defaults
        self.occasional: dict[Fault, str] = {}
        self.encrypted = EncryptedValues()
        self.unset: dict[str, bool] = {}
        self._other_reading: Report | None = None
        self._errors: dict[Fault, None] = {}
        self._warnings: dict[Fault, None] = {}
        self.swarm_only: set[Fault] = set()
        self.notes: set[Fault] = set()
        self._used: Counter[Limit] = Counter()
        self._suggestion_work = 0

    @property
    def compose_switch(self) -> str:
        """The way to select Compose's rules, for messages."""
        return COMPOSE_KEY if self.is_installed else "--compose"

    @property
    def compose_defaults(self) -> Defaults:
        """The defaults for the rules of `x-skep.compose`. Without that key, they are the old ones, which add none."""
        return self.defaults if self.has_compose_key else OLD_DEFAULTS

    def error(self, place: Place, message: str) -> None:
        """Record an error. Reading continues, to find the others."""
        if len(self._errors) >= FAULTS_MAX:
            self.abort(place, f"stopped after {FAULTS_MAX} errors")
        self._errors[self._fault(place, message)] = None

    def warn(self, place: Place, message: str) -> None:
        """Record a warning."""
        self._warnings[self._fault(place, message)] = None

    def note(self, place: Place, message: str) -> None:
        """Record a warning that asks for no action."""
        self.warn(place, message)
        self.notes.add(self._fault(place, message))

    def _fault(self, place: Place, message: str) -> Fault:
        return self.encrypted.removed_from(place.fault(message))

    def warn_of_harmless(self, place: Place, message: str) -> None:
        """Record a warning about a line that can stay. A file that was written for Compose gets none."""
        if not self.has_compose_key:
            self.warn(place, message)

    def warn_on_swarm(self, place: Place, message: str) -> None:
        """Record a warning that does not apply to a plain Engine."""
        self.warn(place, message)
        self.swarm_only.add(self._fault(place, message))

    @contextmanager
    def errors_as_warnings(self) -> Iterator[None]:
        """Turn the errors that are recorded within the block into warnings."""
        earlier = self._errors
        self._errors = {}
        yield
        self._warnings |= self._errors
        self._errors = earlier

    def differs(self, place: Place, skep_does: str, docker_does: str) -> None:
        """Warn that Docker reads the same text differently."""
        if not (self.as_compose or self.is_folder):
            message = f"{skep_does}; docker stack deploy {docker_does}, so switching between them can restart tasks"
            self.warn_occasionally(place, message, "")

    def unlike_compose(self, place: Place, skep_does: str, subject: str = "") -> None:
        """Warn that Compose reads the same text differently. `subject` is the affected path, if not that of `place`."""
        if not self.as_compose:
            message = f"{skep_does}; use {self.compose_switch} to read the file as Compose does"
            self.warn_occasionally(place, message, subject or place.path)

    def warn_occasionally(self, place: Place, message: str, subject: str) -> None:
        """Record a warning that a deploy repeats only if it changes `subject`."""
        self.warn(place, message)
        self.occasional[self._fault(place, message)] = subject

    def in_compose(self, place: Place, read: Callable[..., Iterable[T]], *arguments: object) -> list[T]:
        """Call `read` with a last argument that selects Compose's rules. Its errors and warnings are dropped."""
        other = self._other_reading or Report(as_compose=True)
        self._other_reading = other
        other._errors.clear()
        try:
            return list(read(*arguments, other))
        except InvalidError:
            self.unlike_compose(place, "could not be compared with Compose's reading")
            return []

    def abort(self, place: Place, message: str) -> NoReturn:
        """Stop reading, with this error and all earlier ones."""
        raise InvalidError([*self._listed_errors(), self._fault(place, message)])

    def count(self, limit: Limit, amount: int, place: Place) -> None:
        """Count towards a limit, and abort if it is exceeded."""
        self._used[limit] += amount
        if self._used[limit] > limit.most:
            self.abort(place, f"a stack may have at most {limit.most} {limit.unit}")

    def suggest(self, name: str, known: Collection[str]) -> str:
        """The end of a message about an unknown name, such as `; did you mean web?`."""
        if self._suggestion_work <= SUGGESTION_WORK_MAX:
            self._suggestion_work += max(len(name), 10) * sum(max(len(one), 10) for one in known)
        return did_you_mean(name, known) if self._suggestion_work <= SUGGESTION_WORK_MAX else ""

    def check(self) -> None:
        """Raise InvalidError if there are errors."""
        if self._errors:
            raise InvalidError(self._listed_errors())

    def warnings(self) -> tuple[Fault, ...]:
        """The warnings, ordered by file and line. In a file that was written for Compose, equal ones are joined."""
        return _joined(_by_line(self._warnings)) if self.has_compose_key else _by_line(self._warnings)

    def _listed_errors(self) -> tuple[Fault, ...]:
        return _joined(_by_line(self._errors)) if self.has_compose_key else without_floods(self._errors)


def without_floods(faults: Iterable[Fault]) -> tuple[Fault, ...]:
    """The faults by file and line, with one for all equal ones of a file that is wrong in many of its lines."""
    ordered = _by_line(faults)
    counts = Counter((fault.file, fault.message) for fault in ordered if not fault.path)
    flood = {fault: None for fault in ordered if not fault.path and counts[fault.file, fault.message] > FLOOD_LINES}
    return _by_line([*_joined(flood), *(fault for fault in ordered if fault not in flood)])


def _joined(faults: Iterable[Fault]) -> tuple[Fault, ...]:
    """The first fault with each message in each file. It names the lines of the others."""
    groups: dict[tuple[str, str], list[Fault]] = {}
    for fault in faults:
        groups.setdefault((fault.file, fault.message), []).append(fault)
    return tuple(_with_others(first, others) for first, *others in groups.values())


def _with_others(first: Fault, others: Collection[Fault]) -> Fault:
    if not others:
        return first
    lines = sorted({other.line for other in others} - {first.line})
    if not lines:  # an anchor gives several services one line
        also = ", ".join(other.path for other in others)
    elif len(lines) > LISTED_LINES_MAX:
        also = f"{len(lines)} more lines, up to line {lines[-1]}"
    else:
        also = f"line{'s' if len(lines) > 1 else ''} {', '.join(map(str, lines))}"
    return replace(first, message=f"{first.message} (also {also})")


def _by_line(faults: Iterable[Fault]) -> tuple[Fault, ...]:
    return tuple(sorted(faults, key=lambda fault: (fault.file, fault.line)))
