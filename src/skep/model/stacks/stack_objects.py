"""The networks, configs and secrets of stacks, as they exist on a cluster."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

from skep.model.json import JsonObject

DataKind = Literal["config", "secret"]
ObjectKind = Literal["network", DataKind]

ObjectRef = tuple[ObjectKind, str]
"""An object's kind and name."""

VERSION_LABEL = "skep.version-of"
"""The plain name of a config or secret that is deployed under a name with a hash."""


@dataclass(frozen=True, slots=True)
class ClusterObject:
    """A network, config or secret on a cluster.

    spec: the fields of its create request, except for a secret's `Data`.
    fixed_labels: its labels cannot be changed, as on a plain Engine, where a volume holds the content.
    """

    kind: ObjectKind
    name: str
    id: str
    labels: Mapping[str, str]
    spec: JsonObject = field(default_factory=dict, repr=False)
    version: int = 0
    fixed_labels: bool = False

    @property
    def ref(self) -> ObjectRef:
        return self.kind, self.name


@dataclass(frozen=True, slots=True)
class ObjectProblem:
    """The reason why a stack's object is unusable. `needs_deploy`: only a new deploy can supply its content."""

    kind: ObjectKind
    name: str
    message: str
    needs_deploy: bool = False
