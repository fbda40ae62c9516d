"""Renders Jinja2 templates of scripts and files in a sandbox with resource limits.

The sandbox protects this process: a template cannot read files, call unlisted functions or run forever. It does not
protect the machine, where the template's author can run any script.
"""

import json
import re
import shlex
from collections.abc import Callable, Iterable, Iterator, Mapping, Sized
from functools import wraps
from itertools import chain
from types import TracebackType
from typing import Any, TypeVar, cast

from jinja2 import StrictUndefined, TemplateSyntaxError, nodes
from jinja2.exceptions import SecurityError
from jinja2.filters import FILTERS
from jinja2.sandbox import SandboxedEnvironment

from skep.model.errors import Fault, InvalidError

TEXT_MAX = 1024 * 1024
"""Maximum characters of a result or intermediate string. Clouds limit user data to between 16 and 256 KiB."""

STEPS_MAX = 100_000
"""Maximum loop iterations and calls per rendering: about 0.1 s."""

WORK_MAX = 16 * TEXT_MAX
"""Maximum characters and list items passed to methods and operators per rendering: a few seconds at worst."""
FILTER_WORK = 8
"""Cost factor for filter arguments, because sorting takes longer than comparing."""

BITS_MAX = 4096
"""Maximum size of an integer in arithmetic."""

METHODS = frozenset(
    {"endswith", "get", "items", "keys", "lower", "lstrip", "rstrip", "split", "splitlines", "startswith"}
    | {"strip", "title", "upper", "values"}
)
"""String and map methods that templates may call. None returns much more than its input."""

_FILTERS = frozenset(
    {"abs", "capitalize", "d", "default", "dictsort", "first", "float", "int", "items", "last", "length", "list"}
    | {"lower", "map", "max", "min", "reject", "rejectattr", "reverse", "select", "selectattr", "sort", "string"}
    | {"title", "trim", "unique", "upper"}
)
"""Jinja2 filters whose output is no larger than their input."""

Value = TypeVar("Value")

_TOKEN = re.compile(r"SWMTKN-[\w-]+")
_FILENAME = "<template>"


def render(text: str, name: str, values: Mapping[str, object]) -> str:
    """Render `text` with `values`. `name` is the file or URL shown in errors.

    Undefined names are errors. All line breaks are kept, including the last. InvalidError names file and line.
    """
    environment = _Environment()
    try:
        return "".join(environment.from_string(text).generate(**values))
    except TemplateSyntaxError as error:
        raise _invalid(error.message or "invalid template syntax", name, error.lineno) from error
    except RecursionError as error:
        raise _invalid("the template recurses too deeply", name, _line(error.__traceback__)) from None
    except Exception as error:
        # A bad template can raise any exception, from a filter, an operator or the sandbox.
        raise _invalid(str(error) or type(error).__name__, name, _line(error.__traceback__)) from None


def _invalid(message: str, name: str, line: int) -> InvalidError:
    return InvalidError([Fault(_TOKEN.sub("SWMTKN-…", message), file=name, line=line)])


def _line(traceback: TracebackType | None) -> int:
    """Return the template line that Jinja2 recorded in the traceback."""
    line = 0
    while traceback is not None:
        if traceback.tb_frame.f_code.co_filename == _FILENAME:
            line = traceback.tb_lineno
        traceback = traceback.tb_next
    return line


class _Environment(SandboxedEnvironment):
    """Sandbox for a single rendering. Counts its steps and characters."""

    intercepted_binops = frozenset({"+", "-", "*", "/", "//", "**", "%"})

    def __init__(self) -> None:
        super().__init__(undefined=StrictUndefined, keep_trailing_newline=True, finalize=self._written)
        self._steps = 0
        self._characters = 0
        self._work = 0
        filters = {name: FILTERS[name] for name in _FILTERS} | {
            "join": _join,
            "replace": _replace,
            "quote": lambda value: shlex.quote(str(value)),
            "tojson": lambda value: json.dumps(value, ensure_ascii=False),
        }
        own = {"counted": self._counted, "concatenated": self._concatenated, "compared": self._compared}
        self.filters = {name: self._bounded(filter) for name, filter in filters.items()} | own
        self.globals = {"range": self._range}

    def _parse(self, source: str, name: str | None, filename: str | None) -> nodes.Template:
        """Route loops, `~`, comparisons, tests and slices through counting filters."""
        tree = super()._parse(source, name, filename)
        for loop in list(tree.find_all(nodes.For)):
            loop.iter = _filtered(loop.iter, "counted")
        for concat in list(tree.find_all(nodes.Concat)):
            concat.nodes = [_filtered(nodes.List(concat.nodes, lineno=concat.lineno), "concatenated")]
        for compare in list(tree.find_all(nodes.Compare)):
            compare.expr = _filtered(compare.expr, "compared")
        for operand in list(tree.find_all(nodes.Operand)):
            operand.expr = _filtered(operand.expr, "compared")
        for test in list(tree.find_all(nodes.Test)):
            test.node = _filtered(test.node, "compared")
        for item in list(tree.find_all(nodes.Getitem)):
            if isinstance(item.arg, nodes.Slice):
                item.node = _filtered(item.node, "compared")
        return tree

    def call(self, context: Any, obj: Any, *args: Any, **kwargs: Any) -> Any:
        self._step()
        for item in (getattr(obj, "__self__", None), *args, *kwargs.values()):
            self._charge(item)
        return super().call(context, obj, *args, **kwargs)

    def is_safe_attribute(self, obj: Any, attr: str, value: Any) -> bool:
        if callable(value) and isinstance(obj, str | bytes | int | float | list | tuple | dict):
            return attr in METHODS
        return super().is_safe_attribute(obj, attr, value)

    def wrap_str_format(self, value: Any) -> None:
        """Disable str.format. Jinja2 allows it, but it can build huge strings."""

    def call_binop(self, context: Any, operator: str, left: Any, right: Any) -> Any:
        self._add_work(_size_of(operator, left, right))
        return super().call_binop(context, operator, left, right)

    def _step(self) -> None:
        self._steps += 1
        if self._steps > STEPS_MAX:
            raise SecurityError(f"the template takes more than {STEPS_MAX} steps")

    def _add_work(self, characters: int) -> None:
        self._work += characters
        if self._work > WORK_MAX:
            raise SecurityError(f"the template processes more than {WORK_MAX} characters")

    def _charge(self, value: Value, work: int = 1) -> Value:
        """Count the value's full size as work, and return it. A list may repeat one long string many times."""
        weight = _weight(value)
        if weight > TEXT_MAX:
            raise SecurityError(f"a value may have at most {TEXT_MAX} characters")
        self._add_work(work * weight)
        return value

    def _compared(self, value: object) -> object:
        """Count an operand of a comparison, test or slice.

        Templates can call this filter, so it must not accept a cost factor.
        """
        return self._charge(value)

    def _bounded(self, filter: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap a filter to count its arguments, which it may convert to strings, and the items it yields."""

        @wraps(filter)
        def bounded(*args: Any, **kwargs: Any) -> Any:
            for arg in (*args, *kwargs.values()):
                self._charge(arg, FILTER_WORK)
            result = filter(*args, **kwargs)
            return self._counted(result) if isinstance(result, Iterator) else result

        return bounded

    def _counted(self, items: Iterable[object]) -> Iterator[object]:
        for item in items:
            self._step()
            yield item

    def _range(self, *bounds: int) -> range:
        numbers = range(*bounds)
        if len(numbers) > STEPS_MAX:
            raise SecurityError(f"a range may have at most {STEPS_MAX} numbers")
        return numbers

    def _concatenated(self, parts: Iterable[object]) -> str:
        return _limited([str(self._charge(part)) for part in parts])

    def _written(self, value: object) -> object:
        """Count every output value, including the output of macros and `set` blocks."""
        self._characters += len(value if isinstance(value, str) else str(self._charge(value)))
        if self._characters > TEXT_MAX:
            raise SecurityError(f"the template produces more than {TEXT_MAX} characters")
        return value


def _filtered(node: nodes.Node, name: str) -> nodes.Filter:
    return nodes.Filter(cast("nodes.Expr", node), name, [], [], None, None, lineno=node.lineno)


def _weight(value: object) -> int:
    """Estimate the value's length as a string. Counting stops at TEXT_MAX."""
    if isinstance(value, str | range):
        return len(value)
    parts: Iterable[object] = ()
    if isinstance(value, dict):
        parts = chain.from_iterable(value.items())
    elif isinstance(value, list | tuple | set | frozenset):
        parts = value
    weight = 1
    for part in parts:
        weight += _weight(part)
        if weight > TEXT_MAX:
            break
    return weight


def _limited(parts: list[str]) -> str:
    if sum(map(len, parts)) > TEXT_MAX:
        raise SecurityError(f"a string may have at most {TEXT_MAX} characters")
    return "".join(parts)


def _join(items: Iterable[object], separator: str = "") -> str:
    texts = [str(item) for item in items]
    return _limited([*chain.from_iterable((separator, text) for text in texts)][1:])


def _replace(text: str, old: str, new: str) -> str:
    if len(text) + text.count(old) * len(new) > TEXT_MAX:
        raise SecurityError(f"a string may have at most {TEXT_MAX} characters")
    return text.replace(old, new)


def _size_of(operator: str, left: object, right: object) -> int:
    """Return the cost of an operation. Reject oversized strings, lists and numbers."""
    if operator == "%" and isinstance(left, str):
        raise SecurityError("string formatting with % is not supported; concatenate with ~")
    if isinstance(left, int) and isinstance(right, int):
        return _size_of_numbers(operator, left, right)
    sized = [item for item in (left, right) if isinstance(item, Sized)]
    count = next((item for item in (left, right) if isinstance(item, int)), 0)
    is_repetition = operator == "*" and bool(sized)
    size = count * _weight(sized[0]) if is_repetition else _weight(left) + _weight(right)
    if size > TEXT_MAX:
        raise SecurityError(f"the result of {operator} has more than {TEXT_MAX} elements")
    return max(size, 0)


def _size_of_numbers(operator: str, left: int, right: int) -> int:
    left_bits = left.bit_length()
    size = left_bits * abs(right) if operator == "**" else left_bits + right.bit_length()
    if size > BITS_MAX:
        raise SecurityError(f"the result of {operator} has more than {BITS_MAX} bits")
    return 1
