"""The command `image`."""

from skep.cli.connection.client import Client
from skep.cli.responses import Image
from skep.cli.terminal.output import Table, emit, show

IMAGE_S = 900.0
"""The timeout of a build. A node image takes seconds from the host's own engine, and minutes with a slow pull."""


def image(client: Client, which: str, form: str) -> None:
    """Build one of skep's images without a registry.

    The image is built on this host's engine. `node` is the image for machines and contains a Docker Engine. `example`
    is the web server that the examples use. `restic` is for the setting `backup_image`, and needs restic 0.18 or newer
    on the server's PATH.

    \b
    Example:
      skep image node
    """
    made = client.post(f"/v1/images/{which}", timeout_s=IMAGE_S, returns=Image)
    emit(made, form, lambda: show(Table(("IMAGE",), ((made["image"],),))))
