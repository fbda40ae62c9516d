"""What a release makes of specs: the content of its `specs.jsonl`."""

import hashlib
import hmac
import json
from collections.abc import Mapping
from functools import partial

from skep.controller.clusters.machine_identity import fingerprint as machines_fingerprint
from skep.model.spec import GroupSpec, StackSpec, WorkloadSpec
from skep.planner.render import container_spec, service_spec
from skep.specs.canonical import to_json
from skep.specs.compose.host import Host
from skep.specs.compose.reader import read_stack
from skep.specs.parse import SourceFile, parse
from tests.upgrades.written import GROUPS, STACK_FILES, WORKLOADS

DIGEST = "sha256:" + "b" * 64


def keyed_hash(value: str) -> str:
    """As a state directory with this key hashes."""
    return hmac.new(bytes(range(32)), value.encode(), hashlib.sha256).hexdigest()


def names_of(spec: WorkloadSpec) -> service_spec.Names:
    """A cluster that has all that is named."""
    secrets, configs = ({r.source: f"{r.source}-id" for r in refs} for refs in (spec.secrets, spec.configs))
    return service_spec.Names(secrets, configs, {n: f"{n}-id" for n in spec.networks})


def image_of(spec: WorkloadSpec) -> str:
    """As a registry fixes it."""
    return spec.image if "@" in spec.image else f"{spec.image}@{DIGEST}"


def _stack_of(file: Mapping[str, object]) -> StackSpec:
    host = Host({"/p/.env": b"", "/p/stack.yml": json.dumps(file).encode()}.__getitem__, {}, "/p")
    return StackSpec("shop", read_stack(["stack.yml"], "shop", host).contents)


def made_of(written: Mapping[str, object]) -> Mapping[str, object]:
    """The canonical text of a spec, what is sent for it, and the fingerprints that members bear."""
    if "services" in written:
        return {"written": written, "canonical": to_json(_stack_of(written)).decode()}
    (parsed,) = parse([SourceFile("spec.json", json.dumps(written))])
    spec = parsed.spec
    told = {"written": written, "canonical": to_json(spec).decode()}
    if isinstance(spec, GroupSpec):
        return {**told, "fingerprint": machines_fingerprint(spec)}
    on_swarm = partial(service_spec.render, spec, image_of(spec), "skep", names_of(spec))
    on_engines = partial(container_spec.render, spec, image_of(spec), "skep")
    fingerprint = service_spec.fingerprint(on_swarm(service_spec.FIRST_FORMAT), keyed_hash)
    return {
        **told,
        "service": on_swarm(),
        "service_fingerprint": fingerprint,
        "service_sent": service_spec.labelled(on_swarm(), "u1", fingerprint),
        "container": on_engines(),
        "container_fingerprint": service_spec.fingerprint(on_engines(service_spec.FIRST_FORMAT), keyed_hash),
    }


def lines() -> str:
    """One line of JSON for each spec."""
    made = map(made_of, (*WORKLOADS, *GROUPS, *STACK_FILES))
    return "".join(json.dumps(one, ensure_ascii=False, separators=(",", ":")) + "\n" for one in made)
