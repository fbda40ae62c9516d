"""A background worker, which writes a preview of the latest photo."""

import signal
import sys
import time
from contextlib import suppress

import django
from django.core.cache import cache
from django.core.files.base import ContentFile
from django.core.files.storage import default_storage
from redis import RedisError

PREVIEW_BYTES = 1000


def write_preview(name):
    if default_storage.exists(f"photos/{name}") and not default_storage.exists(f"previews/{name}"):
        with default_storage.open(f"photos/{name}") as photo:
            default_storage.save(f"previews/{name}", ContentFile(photo.read(PREVIEW_BYTES)))


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    django.setup()
    while True:
        with suppress(RedisError):
            if latest := cache.get("latest"):
                write_preview(latest)
        time.sleep(0.5)
