"""Makes secrets of a project's settings files that have a password, whether they are mounts or configs."""

import posixpath

from skep.installation.projects.project import escaped
from skep.installation.projects.sketch import Override, Sketch, as_written
from skep.model.folder import ENV_FILE, SUFFIX
from skep.model.user_text import decode
from skep.specs.compose.objects import DATA_KIB_LIMIT
from skep.specs.compose.password_texts import passwords_in_settings
from skep.specs.compose.paths import SCRIPT_MODE
from skep.specs.compose.shapes import Section


def needs_secret(sketch: Sketch, path: str, content: bytes) -> bool:
    """Whether a settings file must be encrypted for its passwords. Warns of one that no secret can hold.

    In an update, a secret stays a secret, and a copy that already has a password stays a copy.
    """
    name = sketch.project.files.relative(path)
    if sketch.previous.secrets_of(sketch.name, name):
        return True
    old_copy = sketch.previous.copies.get(posixpath.normpath(sketch.place(path)), b"")
    if _passwords(old_copy) or not _passwords(content):
        return False
    if len(content) < DATA_KIB_LIMIT["secrets"] * 1024:
        return True
    sketch.warnings.append(f"the copy of {name} has a password, and is too large for a secret: move the password out")
    return False


def secret_mounts(sketch: Sketch, service: str, path: str, content: bytes, target: str) -> list[object]:
    """Give a service a file as a secret, and return its entries for `volumes`. Only `secrets` has a script's mode."""
    if path == sketch.project.dotenv:
        return [_mount(f"./{ENV_FILE}", target)]
    file = sketch.encrypt(path, content)
    if not content.startswith(b"#!"):
        return [_mount(file, target)]
    key = posixpath.basename(file).removesuffix(SUFFIX)
    sketch.section("secrets", key)["file"] = file
    _add_secret(sketch, service, {"source": key, "target": escaped(target), "mode": SCRIPT_MODE})
    return []


def replace_config(sketch: Sketch, key: str, definition: Section, content: bytes) -> None:
    """Give the services that have a config a secret at the same path instead."""
    document = sketch.project.document
    file = sketch.encrypt(definition["file"], content)
    secret = posixpath.basename(file).removesuffix(SUFFIX)
    kept = {name: as_written(definition, name) for name in definition if name in ("labels", "template_driver")}
    sketch.section("secrets")[secret] = {**kept, "file": file}
    sketch.section("configs")[key] = Override({"content": f"replaced by the secret {secret}"})
    for name, service in (document.section("services") | document.section("disabled")).items():
        references = service.get("configs", ())
        for reference in (one for one in references if one["source"] == key):
            target = posixpath.join("/", str(as_written(reference, "target")) if reference.get("target") else key)
            _add_secret(sketch, name, {**_written(reference), "source": secret, "target": target})
            others = [_written(one) for one in references if one["source"] not in sketch.section("configs")]
            sketch.section("services", name)["configs"] = Override([*others])


def _mount(source: str, target: str) -> object:
    """A read-only entry of `volumes`. The short form cannot hold a colon."""
    if ":" in target:
        return {"type": "bind", "source": source, "target": escaped(target), "read_only": True}
    return f"{source}:{escaped(target)}:ro"


def _passwords(content: bytes) -> set[str]:
    text = decode(content, "replace")
    return set() if "\0" in text else passwords_in_settings(text)


def _written(reference: Section) -> dict[str, object]:
    return {name: as_written(reference, name) for name in reference}


def _add_secret(sketch: Sketch, service: str, reference: dict[str, object]) -> None:
    sketch.section("services", service).setdefault("secrets", []).append(reference)
