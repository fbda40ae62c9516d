"""Keeps an install from deploying until the networks follow the setting `encrypt`, and encrypted traffic has passed.

If a firewall drops it, all services become ready, and none reaches another host.
"""

import time
from collections.abc import Iterator, Sequence
from itertools import chain

from skep.cli.connection.client import NOTICE_S, Client
from skep.cli.connection.polling import poll
from skep.cli.responses import EncryptionView, Finding
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import plain, say
from skep.model.suggest import INSTALL

PATH = "/v1/installation/encryption"

WAIT_S = 900.0
"""The limit of the wait. The hosts may have to pull the test's image, and a test may be under way already."""


def await_encryption(client: Client) -> None:
    """Have the hosts tested that have not passed yet. Raises CommandError if one fails, or the test does not end."""
    began_s = time.monotonic()
    first = next(poll(client, lambda: client.post(PATH, returns=EncryptionView), say))
    later = poll(client, lambda: client.get(PATH, returns=EncryptionView), say, deadline_s=began_s + WAIT_S)
    is_told = False
    for view in chain([first], later):
        if not view["isPending"]:
            _judge(view["findings"])
            return
        if not is_told and time.monotonic() - began_s > NOTICE_S:
            is_told = True
            say("Preparing and testing the networks between the hosts.")
    raise CommandError("no stack was deployed, because the test of the networks has not ended. See `skep status`")


def unfinished_encryption(client: Client) -> list[str]:
    """The plan's line for a test that is under way, or has failed."""
    view = client.get(PATH, returns=EncryptionView)
    return ["test the networks between the hosts"] if view["isPending"] or _failed(view["findings"]) else []


def _failed(findings: Sequence[Finding]) -> list[Finding]:
    return [finding for finding in findings if finding["result"] == "failed"]


def _judge(findings: Sequence[Finding]) -> None:
    if failed := _failed(findings):
        raise CommandError("\n".join(_failure_lines(failed)))
    for finding in findings:
        untested = plain(f"{finding['node']}: {finding['detail']}")
        say(f"Warning: encrypted traffic is untested on {untested}. Run `skep doctor`.")


def _failure_lines(failed: Sequence[Finding]) -> Iterator[str]:
    yield "no stack was deployed, because encrypted traffic does not pass between the hosts:"
    yield from (plain(f"  {finding['node']}: {finding['detail']}") for finding in failed)
    yield f"Choose a way out, and run `{INSTALL}` again:"
    advice = "; ".join(dict.fromkeys(plain(finding["advice"]) for finding in failed))
    yield f"  1. {advice[:1].upper()}{advice[1:]}."
    yield "  2. Write `encrypt = false` into skep.toml. That is safe only between private addresses."
    yield "  3. Move the hosts to your provider's private network, as in docs/hosts.md, and then do 2."
