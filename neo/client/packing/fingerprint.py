"""Identifies a `referencesf`, so that a pack uses only index blocks that an equal one has written.

A wrapper such as zc.zlibstorage passes a new closure to each pack, so neither identity nor name
will do.  The fingerprint covers the function's code and the values that the code names: closure
variables, defaults, globals and attributes, recursively.  It stops at the standard library and at
compiled code.
"""
import sys
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from hashlib import blake2b
from inspect import getattr_static
from re import Pattern
from types import (BuiltinFunctionType, CodeType, FunctionType, MemberDescriptorType, MethodType,
                   MethodWrapperType, ModuleType)
from typing import Any

from ZODB.serialize import referencesf

STANDARD = b'ZODB'              # the fingerprint of ZODB's own function
MOST_VALUES = 5000
SCALARS = type(None), bool, int, float, complex, str, bytes, bytearray, range
ABSENT = object()


class TooComplex(Exception):
    pass


def fingerprint(function: Callable[..., Any]) -> bytes | None:
    """Return the same bytes in every process, or None if the function depends on too much."""
    if function is referencesf:
        return STANDARD
    try:
        description = Describer().describe(function, ('__call__',))
    except (TooComplex, RuntimeError):      # too deep, or changed by another thread
        return None
    return blake2b(ascii(description).encode(), digest_size=16).digest()


def _is_standard(module: object) -> bool:
    return str(module).partition('.')[0] in sys.stdlib_module_names


def _names(code: CodeType) -> tuple[str, ...]:
    """Return the globals and attributes that this code, or a function within it, mentions."""
    inner = [name for constant in code.co_consts if isinstance(constant, CodeType)
             for name in _names(constant)]
    return tuple(sorted({*code.co_names, *inner, '__call__'}))


class Describer:

    def __init__(self) -> None:
        self._left = MOST_VALUES
        self._path: list[tuple[int, tuple[str, ...]]] = []      # values being described

    def describe(self, value: Any, names: tuple[str, ...]) -> Any:
        """Return nested lists of scalars; `names` are the attributes that may be used."""
        self._left -= 1
        if self._left < 0:
            raise TooComplex
        if isinstance(value, SCALARS):
            return repr(value)
        if value is referencesf:
            return STANDARD
        if (id(value), names) in self._path:
            return self._path.index((id(value), names))
        self._path.append((id(value), names))
        found = [type(value).__module__, type(value).__qualname__, self._contents(value, names)]
        self._path.pop()
        return found

    def _all(self, values: Iterable[Any], names: tuple[str, ...]) -> list[Any]:
        return [self.describe(value, names) for value in values]

    def _contents(self, value: Any, names: tuple[str, ...]) -> Any:
        if isinstance(value, (tuple, list, deque)):
            return self._all(value, names)
        if isinstance(value, (set, frozenset, dict)):
            return sorted(map(ascii, self._all(
                value.items() if isinstance(value, dict) else value, names)))
        if isinstance(value, slice):        # a constant of code since Python 3.14
            return self._all((value.start, value.stop, value.step), names)
        if isinstance(value, Pattern):
            return value.pattern, value.flags
        if isinstance(value, CodeType):
            return value.co_code, value.co_names, self._all(value.co_consts, ())
        if isinstance(value, FunctionType):
            return self._function(value, names)
        if isinstance(value, partial):
            return self._call(value.func, value.args, value.keywords)
        if isinstance(value, MethodType):
            return self._call(value.__func__, value.__self__)
        if isinstance(value, (BuiltinFunctionType, MethodWrapperType)):
            return value.__qualname__, self.describe(value.__self__, ())
        return self._attributes(value, names)

    def _call(self, function: Any, *arguments: Any) -> list[Any]:
        code = getattr(function, '__code__', None)
        return self._all((function, *arguments), _names(code) if code else ('__call__',))

    def _function(self, function: FunctionType, outer: tuple[str, ...]) -> list[Any]:
        code, scope, cells = function.__code__, function.__globals__, []
        for cell in function.__closure__ or ():
            with suppress(ValueError):      # not assigned yet
                cells.append(cell.cell_contents)
        if _is_standard(scope.get('__name__')):
            return [scope['__name__'], code.co_name, self._all(cells, ('__call__',))]
        names = _names(code)
        return self._all([code, function.__defaults__, function.__kwdefaults__, cells,
                          [(name, scope[name]) for name in names if name in scope],
                          [vars(function)[name] for name in outer if name in vars(function)]],
                         names)

    def _attributes(self, value: Any, names: tuple[str, ...]) -> list[Any]:
        """Describe a module, a class or an instance, without running any of its code."""
        found: list[Any] = []
        if isinstance(value, (ModuleType, type)):
            found.append(value.__name__)
            if _is_standard(value.__module__ if isinstance(value, type) else value.__name__):
                return found
        is_instance = not found
        for name in names:
            attribute = getattr_static(value, name, ABSENT)
            if isinstance(attribute, (staticmethod, classmethod)):
                attribute = attribute.__func__
            elif isinstance(attribute, property):
                attribute = attribute.fget
            elif is_instance and isinstance(attribute, MemberDescriptorType):
                attribute = getattr(value, name, ABSENT)
            if isinstance(attribute, FunctionType) and not isinstance(value, ModuleType):
                if _is_standard(attribute.__globals__.get('__name__')):
                    continue
                attribute = MethodType(attribute, value)
            if attribute is not ABSENT:
                found.append((name, self.describe(attribute, names)))
        return found
