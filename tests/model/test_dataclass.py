"""A frozen dataclass with deferred methods behaves like a standard one."""

import copy
import dataclasses
import inspect
from typing import Any

import pytest

from skep.model.dataclass import dataclass


@pytest.fixture(params=[dataclass, dataclasses.dataclass], ids=["deferred", "standard"])
def classes(request: pytest.FixtureRequest) -> tuple[Any, Any]:
    class Login:
        name: str
        password: str = dataclasses.field(default="", repr=False, compare=False)
        groups: tuple[str, ...] = dataclasses.field(default_factory=tuple)

        def __post_init__(self) -> None:
            if not self.name:
                raise ValueError("no name")

    frozen = request.param(frozen=True, slots=True)
    base = frozen(Login)
    return base, frozen(type("Admin", (base,), {"__annotations__": {"level": int}, "level": 1}))


def test_fields_keep_their_defaults_and_options(classes: tuple[Any, Any]) -> None:
    login, admin = classes
    assert list(inspect.signature(admin).parameters) == ["name", "password", "groups", "level"]
    assert repr(admin("a", "secret")) == "Admin(name='a', groups=(), level=1)"
    assert login("a", "one") == login("a", "two") != login("b")
    assert login("a") != admin("a") != admin("a", level=2)
    assert hash(login("a")) == hash(("a", ()))
    with pytest.raises(ValueError, match="no name"):
        admin("")


def test_the_constructor_checks_its_arguments(classes: tuple[Any, Any]) -> None:
    login, admin = classes
    assert dataclasses.astuple(admin("a", groups=("b",), level=2)) == ("a", "", ("b",), 2)
    with pytest.raises(TypeError, match=r"Login\.__init__\(\) missing 1 required positional argument: 'name'"):
        login()
    with pytest.raises(TypeError, match="unexpected keyword argument 'level'"):
        login("a", level=2)


def test_an_instance_can_be_copied_but_not_changed(classes: tuple[Any, Any]) -> None:
    login = classes[0]("a", "secret")
    assert copy.deepcopy(login).password == dataclasses.replace(login, name="b").password == "secret"
    with pytest.raises(dataclasses.FrozenInstanceError):
        login.name = "b"
    with pytest.raises(dataclasses.FrozenInstanceError):
        del login.name
