"""The album's pages. An upload writes a file, a row in PostgreSQL and a key in Redis."""

import os
from pathlib import Path

from django.core.cache import cache
from django.core.files.base import ContentFile
from django.db.migrations.recorder import MigrationRecorder
from django.http import HttpResponse, JsonResponse
from django.urls import path
from django.views.decorators.http import require_POST

from album.models import Photo

RELEASE = int(Path(__file__).with_name("release").read_text())


def release(request):
    return HttpResponse(str(RELEASE))


def state(request):
    return JsonResponse(
        {
            "release": RELEASE,
            "user": os.getuid(),
            "migrations": MigrationRecorder.Migration.objects.filter(app="album").count(),
            "photos": {Path(row.file.name).name: content(row) for row in Photo.objects.all()},
            "latest": cache.get("latest"),
        }
    )


def content(photo):
    """None for a row that is newer than the restored files."""
    file = Path(photo.file.path)
    return file.read_text() if file.exists() else None


@require_POST
def upload(request, name):
    Photo.objects.create(file=ContentFile(request.body, name))
    cache.set("latest", name, timeout=None)
    return release(request)


urlpatterns = [path("", state), path("release", release), path("photos/<slug:name>", upload)]
