"""The program `swarm-cluster-state-manager`, which runs the skep daemon with the original's flags and log lines.

The flags name one Swarm manager or engine, and one certificate for both that endpoint and clients. All other
settings come from the environment and STATE/skep.toml, as for `skep serve`.
"""

import os
import signal
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any

import click

from skep import __version__
from skep.model.docker.engine import TlsFiles
from skep.model.errors import Fault, InvalidError, SkepError, leaf_errors
from skep.model.phrases import CONTAINER_CREATED, CONTAINER_REMOVED, CREATING_MEMBERS, REMOVING_MEMBERS, SPEC_ACCEPTED
from skep.model.spec import Kind
from skep.server.daemon import serve
from skep.settings import ClusterTls, Settings, load
from skep.settings.load import address_fault
from skep.specs.endpoints import endpoint_fault, listen_address, without_password
from skep.system.logs import Line, configure, log

# --- Log lines

STARTING = "Starting Swarm cluster state manager..."

_CHANGES = ("created", "configured")
_COUNTED = {CREATING_MEMBERS: "creating", REMOVING_MEMBERS: "removing"}
_SINGLE = {CONTAINER_CREATED: "created", CONTAINER_REMOVED: "removed"}


def reference_words(line: Line) -> Line:
    """Use the original program's wording for the lines it had."""
    kind, _, name = str(line.get("key", "")).partition("/")
    if kind == Kind.WORKLOAD and (words := _words(line, name)):
        line["event"] = words
        line.pop("key")
    return line


def _words(line: Line, name: str) -> str:
    """The original wording; empty if there is none."""
    event = str(line["event"])
    if event == SPEC_ACCEPTED and line.get("change") in _CHANGES:
        return f"updating {name} cluster state"
    if event in _COUNTED:
        return f"{_COUNTED[event]} {line.pop('count')} {name} containers"
    if event in _SINGLE:
        return f"{_SINGLE[event]} {name} container: {line.pop('container')}"
    return ""


# --- Command line


CLUSTER = "swarm"
"""The cluster name for --swarm-manager."""

_FILES = ("--tlscacert", "--tlscert", "--tlskey")


@dataclass(frozen=True, slots=True)
class Flags:
    """The original program's flags."""

    addr: str
    swarm_manager: str
    tls: TlsFiles


def settings_of(flags: Flags, env: Mapping[str, str]) -> Settings:
    """The settings of the daemon. InvalidError names every fault with its flag."""
    if faults := _faults(flags):
        raise InvalidError(faults)
    given = {"clusters": f"{CLUSTER}={flags.swarm_manager}", "tls_listen": flags.addr}
    served = {"tls_cert": flags.tls.cert, "tls_key": flags.tls.key, "tls_client_ca": flags.tls.ca}
    settings = load(given | served, env)
    settings = replace(settings, web_listen=settings.web_listen or "off")  # the original opens only --addr
    if not flags.swarm_manager.startswith(("tcp://", "https://")):
        return settings
    files = TlsFiles(settings.tls_client_ca, settings.tls_cert, settings.tls_key, flags.tls.verify)
    others = tuple(tls for tls in settings.cluster_tls if tls.cluster != CLUSTER)
    return replace(settings, cluster_tls=(*others, ClusterTls(CLUSTER, files, (flags.swarm_manager,))))


def _faults(flags: Flags) -> list[Fault]:
    missing = [
        name for name, path in zip(_FILES, (flags.tls.ca, flags.tls.cert, flags.tls.key), strict=True) if not path
    ]
    faults = [
        Fault("is missing: clients must authenticate with TLS. Create the certificates with `skep certs`", flag)
        for flag in missing
    ]
    if "," in flags.swarm_manager:
        faults.append(Fault("takes one endpoint; for several, use `skep serve` with SKEP_CLUSTER", "--swarm-manager"))
    elif message := endpoint_fault(flags.swarm_manager):
        faults.append(Fault(f'"{without_password(flags.swarm_manager)}": {message}', "--swarm-manager"))
    if message := address_fault(flags.addr, listen_address):
        faults.append(Fault(message, "--addr"))
    return faults


def _option(name: str, **rest: Any) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """An option that takes one dash or two, as in Go."""
    return click.option(f"--{name}", f"-{name}", **rest)


class _GoCommand(click.Command):
    """Treats a word after a single dash as one flag, as Go does."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Reports an unknown flag in full. Click would report only its first letter."""
        given = list(args)
        try:
            return super().parse_args(ctx, args)
        except click.NoSuchOption as error:
            words = (word.partition("=")[0] for word in given if word[:2] == error.option_name[:2])
            known = [flag for parameter in self.get_params(ctx) for flag in parameter.opts]
            word = next((word for word in words if word not in known), error.option_name)
            alike = [flag for flag in known if flag.startswith("--") == word.startswith("--")]
            raise click.NoSuchOption(word, possibilities=alike, ctx=ctx) from error


@click.command(
    cls=_GoCommand,
    name="swarm-cluster-state-manager",
    help="Keep the submitted containers running on a Docker Swarm or engine. Flags take one dash or two.",
    context_settings={"max_content_width": 100, "help_option_names": ["-h", "-help", "--help"]},
)
@_option("addr", default="127.0.0.1:2476", show_default=True, metavar="HOST:PORT", help="HTTPS listen address.")
@_option(
    "swarm-manager",
    default="tcp://127.0.0.1:2376",
    show_default=True,
    metavar="URL",
    help="Docker Swarm manager or engine: tcp:// with TLS, unix:// and http:// without.",
)
@_option("tlscacert", default="", metavar="PATH", help="CA that signed the manager's and the clients' certificates.")
@_option("tlscert", default="", metavar="PATH", help="Certificate presented to the manager and to clients.")
@_option("tlskey", default="", metavar="PATH", help="Private key for --tlscert.")
@_option(
    "insecure-skip-verify",
    type=bool,
    is_flag=False,
    flag_value=True,
    default=False,
    show_default="false",
    help="Skip verification of the manager's certificate.",
)
@click.version_option(__version__, "-version", "--version", message="%(version)s")
def main(addr: str, swarm_manager: str, tlscacert: str, tlscert: str, tlskey: str, insecure_skip_verify: bool) -> None:
    """Serve until stopped."""
    files = TlsFiles(tlscacert, tlscert, tlskey, verify=not insecure_skip_verify)
    try:
        settings = settings_of(Flags(addr, swarm_manager, files), os.environ)
        signal.signal(signal.SIGHUP, signal.SIG_IGN)  # until the server handles it
        configure(settings.log_level, settings.log_format, reference_words)
        log.info(STARTING, version=__version__)
        serve(settings, reference_words, "SKEP_STATE_DIR")
    except* SkepError as group:
        for text in (line for error in leaf_errors(group) for line in str(error).splitlines()):
            click.echo(f"swarm-cluster-state-manager: {text}", err=True)
        raise SystemExit(1) from None


if __name__ == "__main__":
    main()
