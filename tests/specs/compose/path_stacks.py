"""A stack with `./paths`, read from a folder in memory."""

import json
import posixpath
from typing import Any

from skep.model.spec import StackSpec
from skep.specs.compose.host import Host, StackFolder
from skep.specs.compose.reader import read_stack


def shop(*mounts: str, image: str = "web:1", has_file: bool = True, **top: Any) -> StackSpec:
    """A stack whose folder has the file `settings`, if `has_file`."""
    text = json.dumps({"services": {"web": {"image": image, "volumes": mounts}}, **top})
    files = {"/shop/s.yml": text.encode(), "/shop/.env": b""} | ({"/shop/settings": b"a=1"} if has_file else {})

    def entries(path: str) -> list[str]:
        if path != "/shop":
            raise NotADirectoryError if path in files else FileNotFoundError
        return list(map(posixpath.basename, files))

    host = Host(files.__getitem__, {}, "/", stack_folder=StackFolder("/shop", entries))
    return StackSpec("shop", read_stack(["/shop/s.yml"], "shop", host).contents, resolve_image="changed")
