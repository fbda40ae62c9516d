"""A `dataclass` decorator that generates the methods of a frozen class when they are first used.

The standard decorator compiles six methods for each class at import, which took half of a program's start-up time. A
program calls few of them. The methods are still those of the standard library.
"""

import copy
import dataclasses
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NoReturn

__all__ = ["dataclass"]

if TYPE_CHECKING:
    from dataclasses import dataclass
else:

    def dataclass(cls: type | None = None, /, **options: bool) -> type | Callable[[type], type]:
        """As `dataclasses.dataclass`. Only `frozen=True, slots=True` is deferred, also for its subclasses."""
        if cls is None and options == {"frozen": True, "slots": True}:
            return _deferred
        return dataclasses.dataclass(cls, **options)


_OPTIONS = {"__init__": "init", "__repr__": "repr", "__eq__": "eq", "__hash__": "eq"}
"""The option that makes the standard decorator generate each method."""


def _deferred(cls: type) -> type:
    made: type = dataclasses.dataclass(init=False, repr=False, eq=False, slots=True)(cls)
    methods = {name: _Method(made, name) for name in _OPTIONS}
    for name, method in (methods | {"__setattr__": _refuse, "__delattr__": _refuse, "__setstate__": _restore}).items():
        if vars(cls).get(name) is None:
            setattr(made, name, method)
    return made


class _Method:
    """Replaces itself with the method of a standard dataclass that has the same fields."""

    def __init__(self, owner: Any, name: str) -> None:
        self._owner, self._name = owner, name

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        if instance is None and self._name == "__hash__":  # the standard decorator checks this for each default value
            return lambda one: self.__get__(one)()
        fields = [(field.name, field.type, copy.copy(field)) for field in dataclasses.fields(self._owner)]
        namespace = {"__doc__": "A twin.", "__module__": self._owner.__module__}
        if hasattr(self._owner, "__post_init__"):
            namespace["__post_init__"] = self._owner.__post_init__
        options: dict[str, Any] = {option: option == _OPTIONS[self._name] for option in _OPTIONS.values()}
        twin = dataclasses.make_dataclass(self._owner.__name__, fields, namespace=namespace, frozen=True, **options)
        method = vars(twin)[self._name]
        setattr(self._owner, self._name, method)
        return method.__get__(instance, owner)


def _refuse(self: object, name: str, *value: object) -> NoReturn:
    raise dataclasses.FrozenInstanceError(f"cannot change field {name!r}")


def _restore(self: object, state: tuple[None, dict[str, object]]) -> None:
    """Sets the fields of a copy."""
    for name, value in state[1].items():
        object.__setattr__(self, name, value)
