"""A `dataclass` decorator that generates the methods of a frozen class when they are first used.

The standard decorator compiles six methods for each class at import, which took half of a program's start-up time. A
program calls few of them. Except for `__init__`, they are those of the standard library.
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


_OPTIONS = {"__repr__": "repr", "__eq__": "eq", "__hash__": "eq"}
"""The option that makes the standard decorator generate each method."""


def _deferred(cls: type) -> type:
    made: type = dataclasses.dataclass(init=False, repr=False, eq=False, slots=True)(cls)
    methods = {name: _Method(made, name) for name in ("__init__", *_OPTIONS)}
    for name, method in (methods | {"__setattr__": _refuse, "__delattr__": _refuse, "__setstate__": _restore}).items():
        if vars(cls).get(name) is None:
            setattr(made, name, method)
    return made


class _Method:
    """Replaces itself with the generated method."""

    def __init__(self, owner: Any, name: str) -> None:
        self._owner, self._name = owner, name

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        if instance is None and self._name == "__hash__":  # the standard decorator checks this for each default value
            return lambda one: self.__get__(one)()
        method = _init(self._owner) if self._name == "__init__" else _of_twin(self._owner, self._name)
        setattr(self._owner, self._name, method)
        return method.__get__(instance, owner)


def _of_twin(cls: Any, name: str) -> Any:
    """The method of a standard dataclass that has the same fields."""
    fields = [(field.name, field.type, copy.copy(field)) for field in dataclasses.fields(cls)]
    namespace = {"__doc__": "A twin.", "__module__": cls.__module__}
    options: dict[str, Any] = {option: option == _OPTIONS[name] for option in _OPTIONS.values()}
    twin = dataclasses.make_dataclass(cls.__name__, fields, namespace=namespace, init=False, frozen=True, **options)
    return vars(twin)[name]


def _init(cls: Any) -> Any:
    """Compiles `__init__` alone. A twin would also compile two unused methods, for dozens of classes at start-up."""
    scope: dict[str, Any] = {"_UNSET": object()}
    parameters, lines = ["self"], []
    for field in dataclasses.fields(cls):
        if field.kw_only or not field.init:
            raise TypeError(f"{cls.__name__}.{field.name} needs the standard decorator")
        name = value = field.name
        scope |= {f"_set_{name}": getattr(cls, name).__set__, f"_default_{name}": field.default}
        if field.default_factory is not dataclasses.MISSING:
            scope |= {f"_default_{name}": scope["_UNSET"], f"_new_{name}": field.default_factory}
            value = f"_new_{name}() if {name} is _UNSET else {name}"
        parameters.append(name if scope[f"_default_{name}"] is dataclasses.MISSING else f"{name}=_default_{name}")
        lines.append(f"_set_{name}(self, {value})")
    lines.append("self.__post_init__()" if hasattr(cls, "__post_init__") else "pass")
    exec(f"def __init__({', '.join(parameters)}): {'; '.join(lines)}", scope)
    scope["__init__"].__qualname__ = f"{cls.__qualname__}.__init__"
    return scope["__init__"]


def _refuse(self: object, name: str, *value: object) -> NoReturn:
    raise dataclasses.FrozenInstanceError(f"cannot change field {name!r}")


def _restore(self: object, state: tuple[None, dict[str, object]]) -> None:
    """Sets the fields of a copy."""
    for name, value in state[1].items():
        object.__setattr__(self, name, value)
