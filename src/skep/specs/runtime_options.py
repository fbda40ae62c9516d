"""The schemas of a container's runtime options: capabilities, ulimits, logging, name resolution and credentials."""

import ipaddress
import re
from collections.abc import Iterator, Mapping
from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from skep.model.errors import Fault
from skep.model.json import Json
from skep.model.spec import Capabilities, CredentialSpec, Dns, ExtraHost, Logging, Ulimit
from skep.specs import short_forms
from skep.specs.schema import After, Properties, Short
from skep.specs.validation import INT64_MAX, validated_by

HOSTNAME_MAX = 64
"""The kernel's limit in bytes."""

UNLIMITED = -1

_CAPABILITY = re.compile(
    "ALL|AUDIT_(CONTROL|READ|WRITE)|BLOCK_SUSPEND|BPF|CHECKPOINT_RESTORE|CHOWN|DAC_(OVERRIDE|READ_SEARCH)|FOWNER|FSETID"
    "|IPC_(LOCK|OWNER)|KILL|LEASE|LINUX_IMMUTABLE|MAC_(ADMIN|OVERRIDE)|MKNOD|NET_(ADMIN|BIND_SERVICE|BROADCAST|RAW)"
    "|PERFMON|SET(FCAP|GID|PCAP|UID)|SYS_(ADMIN|BOOT|CHROOT|MODULE|NICE|PACCT|PTRACE|RAWIO|RESOURCE|TIME|TTY_CONFIG)"
    "|SYSLOG|WAKE_ALARM"
)
_SIGNAL = re.compile(
    "[1-9][0-9]?|(SIG)?(ABRT|ALRM|BUS|CH?LD|CONT|FPE|HUP|ILL|INT|IOT?|KILL|PIPE|POLL|PROF|PWR|QUIT|SEGV|STKFLT|STOP|SYS"
    "|TERM|TRAP|TSTP|TTIN|TTOU|URG|USR[12]|VTALRM|WINCH|XCPU|XFSZ|RTMIN([+][0-9]+)?|RTMAX(-[0-9]+)?)"
)
_UlimitName = Literal[
    "core",
    "cpu",
    "data",
    "fsize",
    "locks",
    "memlock",
    "msgqueue",
    "nice",
    "nofile",
    "nproc",
    "rss",
    "rtprio",
    "rttime",
    "sigpending",
    "stack",
    "as",
]


def _word_fault(text: str) -> str:
    return "" if text and text.isprintable() and " " not in text else "must be one word without spaces"


def _hostname_fault(name: str) -> str:
    """Validate a host name. The value of a placeholder is not known yet, so it counts as one character."""
    shortest = re.sub(r"{{[^{}]*}}", "x", name)
    if len(shortest.encode()) > HOSTNAME_MAX:
        return f"must have at most {HOSTNAME_MAX} characters"
    return _word_fault(shortest)


def _signal_fault(name: str) -> str:
    return "" if _SIGNAL.fullmatch(name.upper()) else "must be a signal such as SIGINT"


def _address_fault(text: str) -> str:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return "must be an IP address"
    return ""


def _host_address_fault(text: str) -> str:
    return "must be an IP address or host-gateway" if text != "host-gateway" and _address_fault(text) else ""


def _security_option_fault(option: str) -> str:
    is_valid = re.fullmatch(r"no-new-privileges|[a-z-]+[=:].+", option, re.DOTALL)
    return "" if is_valid else "must look like no-new-privileges or apparmor=unconfined"


def _capability(given: str) -> str:
    """Normalise a name as Docker does, so that `net_admin` matches a service with `CAP_NET_ADMIN`."""
    name = given.upper().removeprefix("CAP_")
    if not _CAPABILITY.fullmatch(name):
        raise ValueError("must be a Linux capability such as NET_ADMIN, or ALL")
    return name if name == "ALL" else f"CAP_{name}"


Word = Annotated[str, validated_by(_word_fault)]
Address = Annotated[str, validated_by(_address_fault)]
SecurityOption = Annotated[str, validated_by(_security_option_fault)]
Hostname = Annotated[str, validated_by(_hostname_fault)]
Signal = Annotated[str, validated_by(_signal_fault)]
Options = Annotated[dict[Word, str], Short(short_forms.env)]
_Capability = Annotated[str, After(_capability)]
_Limit = Annotated[int, Meta(ge=UNLIMITED, le=INT64_MAX)]


class CapabilitiesPart(Properties):
    """The Linux capabilities that `Capabilities` adds to each container, and those that it drops."""

    add: tuple[_Capability, ...] = ()
    drop: tuple[_Capability, ...] = ()

    def spec(self) -> Capabilities:
        return Capabilities(self.add, self.drop)


class UlimitPart(Properties):
    """A value of `Ulimits`."""

    soft: _Limit
    hard: _Limit

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        soft = given.get("Soft")
        hard = given.get("Hard")
        if isinstance(soft, int) and isinstance(hard, int) and hard >= 0 and not 0 <= soft <= hard:
            yield Fault("must not be more than Hard", "Soft")

    def spec(self) -> Ulimit:
        return Ulimit(self.soft, self.hard)


def _expand_ulimit(given: Json) -> object:
    if isinstance(given, bool) or not isinstance(given, int) or given < UNLIMITED:
        raise ValueError("must be a number, -1 for unlimited, or an object with Soft and Hard")
    return {"Soft": given, "Hard": given}


Ulimits = dict[_UlimitName, Annotated[UlimitPart, Short(_expand_ulimit)]]


class LoggingPart(Properties):
    """The log driver and its options, in `Logging`."""

    driver: Word = ""
    options: Options = msgspec.field(default_factory=dict)

    def spec(self) -> Logging:
        return Logging(self.driver, tuple(self.options.items()))


def expand_logging(given: Json) -> object:
    """Expand the short form of `Logging`: the name of a log driver."""
    return {"Driver": given} if isinstance(given, str) else given


class DnsPart(Properties):
    """The resolver settings of each container, in `DNS`."""

    servers: tuple[Address, ...] = ()
    search: tuple[Word, ...] = ()
    options: tuple[Word, ...] = ()

    def spec(self) -> Dns:
        return Dns(self.servers, self.search, self.options)


def expand_dns(given: Json) -> object:
    """Expand the short form of `DNS`: one server, or a list of servers."""
    return {"Servers": tuple(given) if isinstance(given, list | tuple) else (given,)}


class ExtraHostPart(Properties):
    """An entry of `ExtraHosts`."""

    name: Word
    ip: Annotated[str, validated_by(_host_address_fault)]

    def spec(self) -> ExtraHost:
        return ExtraHost(self.name, self.ip)


def _expand_extra_host(given: Json) -> object:
    match = re.fullmatch(r"([^=:]+)[=:](.+)", given) if isinstance(given, str) else None
    if match is None:
        raise ValueError("must look like db=10.0.0.5")
    return {"Name": match[1], "IP": match[2].strip("[]")}


ExtraHosts = tuple[Annotated[ExtraHostPart, Short(_expand_extra_host)], ...]


class CredentialSpecPart(Properties):
    """The service account of a Windows container, in `CredentialSpec`."""

    config: str = ""
    file: str = ""
    registry: str = ""

    @classmethod
    def check(cls, given: Mapping[str, object]) -> Iterator[Fault]:
        if sum(map(bool, given.values())) != 1:
            yield Fault("needs exactly one of Config, File and Registry")

    def spec(self) -> CredentialSpec:
        return CredentialSpec(self.config, self.file, self.registry)
