"""The command `notify test`."""

from skep.cli.connection.api_requests import quoted
from skep.cli.connection.client import Client
from skep.cli.responses import ReceiverAnswer
from skep.cli.terminal.errors import CommandError
from skep.cli.terminal.output import emit, flush, plain

SEND_S = 60.0
"""The timeout of the test. The server waits up to 45 s for a receiver."""


def test(client: Client, name: str, form: str) -> None:
    """Send a test to a receiver of alerts, and show its answer.

    NAME is that of a table [notify.NAME] in the server's settings. Exits 1 unless the receiver accepts the test.

    \b
    Example:
      skep notify test ops
    """
    if not name.strip(".") or "/" in name:
        raise CommandError(f"{name!r} is not a receiver's name. List the receivers with `skep config check`")
    answer = client.post(f"/v1/receivers/{quoted(name)}/test", None, SEND_S, returns=ReceiverAnswer)
    status = plain(answer["status"])
    detail = [] if answer["detail"] in ("", "{}") else [plain(answer["detail"])]
    if answer["accepted"]:
        emit(answer, form, lambda: [f"Receiver {name} accepted the test: {status}", *detail])
        return
    emit(answer, form, lambda: detail)
    flush()
    raise CommandError(f"the test did not reach receiver {name}: {status}")
