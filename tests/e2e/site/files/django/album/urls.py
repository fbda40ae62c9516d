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
            "migrations": migrations(),
            "photos": {Path(row.file.name).name: Path(row.file.path).read_text() for row in Photo.objects.all()},
            "latest": cache.get("latest"),
        }
    )


def rows(request):
    names = [Path(row.file.name).name for row in Photo.objects.all()]
    return JsonResponse({"release": RELEASE, "migrations": migrations(), "rows": names})


def migrations():
    return MigrationRecorder.Migration.objects.filter(app="album").count()


@require_POST
def upload(request, name):
    Photo.objects.create(file=ContentFile(request.body, name))
    cache.set("latest", name, timeout=None)
    return release(request)


urlpatterns = [path("", state), path("release", release), path("rows", rows), path("photos/<slug:name>", upload)]
