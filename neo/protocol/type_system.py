"""How the types in types.py are declared and checked.

A type is its own check: `reader(name)` gives lines of Python that return None unless the value
called `name` may cross the border.  The codec compiles the lines of a packet into one function,
so that each value is checked once, when it arrives, and never again.  Sequences arrive as tuples.
"""
from collections import namedtuple
from collections.abc import Callable, Iterable
from copy import copy
from enum import IntEnum
from math import inf
from typing import Any, cast

from .versions import OLDER, OLDEST

# Bytes on the wire, at most: what comes before a text, bytes or an array; an integer or a float; a
# character.
HEADER = 5
INTEGER = 9
UTF8 = 4
# The compiler needs 10 kB for each line of a function, and a process keeps much of that memory.
# So a Struct whose check has more lines gets a function of its own.
MOST_INLINED = 20

ByVersion = dict[int, str]      # an expression for each older protocol version


class Type:
    """A named check of one value; `expression` uses `{0}` for the value, and says nothing of what
    is in it.

    `kind` and `detail` say the same to tools: 'int' and its maximum, 'bytes' or 'str' and the
    longest, 'Optional' or 'List' and the type of what is in it, 'Struct' and its class.

    What crosses the border as nested arrays is made of named tuples once it has been checked:
    `conversion` is the Python expression for that (None: the value is as it should be), which may
    use the classes of `classes`.

    `largest` is how many bytes it takes at most on the wire, and `most` how many items its
    longest array has; infinite if nothing but the frame bounds them.

    `to_older` maps each protocol version in which the type has fewer fields to the expression that
    converts a value to that version.  `from_older` has the way back, for a value that is not
    checked yet.  A field that exists only `since` some version is `New`, and has a `default`."""

    default: Any
    declared: 'Type'            # of a `New` field

    def __init__(self, name: str, expression: str, kind: str | None = None, detail: Any = None,
                 conversion: str | None = None, classes: Iterable[type] = (),
                 largest: float = INTEGER, most: float = 0, to_older: ByVersion | None = None,
                 from_older: ByVersion | None = None) -> None:
        self.name = name
        self.expression = expression
        self.kind = kind
        self.detail = detail
        self.conversion = conversion
        self.classes = frozenset(classes)
        self.largest = largest
        self.most = most
        self.to_older, self.from_older = to_older or {}, from_older or {}
        self.since, self.is_new, self.default = OLDEST, False, None

    def reader(self, name: str) -> list[str]:
        """Lines that check the value called `name`, and give that name to what it is converted to.
        They have loops, as each comprehension would be a call."""
        if self.kind == 'Optional':
            return ['if %s is not None:' % name, *_indented(self.detail.reader(name))]
        lines = ['if not %s: return None' % self.expression.format(name)]
        if self.kind == 'List':
            lines += _read_items(self.detail, name)
        elif self.kind == 'Struct':
            lines += _read_struct(self.detail, name)
        return lines

    def convert(self, value: str) -> str:
        return value if self.conversion is None else self.conversion.format(value)

    def __repr__(self) -> str:
        return self.name


def _indented(lines: list[str]) -> list[str]:
    return ['    ' + line for line in lines]


def _read_items(inner: Type, name: str) -> list[str]:
    item, items = name + '_', name + '_all'
    loop = ['for %s in %s:' % (item, name), *_indented(inner.reader(item))]
    if inner.conversion is None:
        return loop
    return ['if %s:' % name, *_indented([
        '%s = []' % items, *loop, '    %s.append(%s)' % (items, item),
        '%s = _tuple(%s)' % (name, items)])]


def _read_struct(cls: Any, name: str) -> list[str]:
    lines = _read_fields(cls, name)
    if len(lines) <= MOST_INLINED:
        return lines
    if not hasattr(cls, '_checked'):
        body = [*_read_fields(cls, 'value'), 'return value']
        cls._checked = Method('_checked(value)', body, cls.TYPE.classes)
    return ['%s = %s._checked(%s)' % (name, cls.__name__, name),
            'if %s is None: return None' % name]


def _read_fields(cls: Any, name: str) -> list[str]:
    types = cls.FIELDS.values()
    names = ['%s_%d' % (name, place) for place in range(len(types))]
    fields = '(%s,)' % ', '.join(names)
    return ['%s = %s' % (fields, name),
            *[line for t, field in zip(types, names) for line in t.reader(field)],
            '%s = _new(%s, %s)' % (
                name, cls.__name__, fields if any(t.conversion for t in types) else name)]


def type_of(declared: Any) -> Type:
    """The Type of an annotation: itself, or that of a class made by `Struct`."""
    return getattr(declared, 'TYPE', declared)


def New(declared: Any, default: Any, since: int) -> Type:
    """Declare a field that exists only `since` a protocol version: one of the last in its packet or
    Struct.  `default`, a plain value, stands in for it where an older version is spoken."""
    new = copy(type_of(declared))
    new.since, new.is_new, new.default, new.declared = since, True, default, type_of(declared)
    return new


def Default(declared: Any, default: Any) -> Type:
    """Declare one of the last fields of a packet or Struct, which its creator may leave out."""
    return New(declared, default, OLDEST)


def shortened(types: list[Type], names: list[str], version: int) -> list[str]:
    """Return expressions for the fields called `names`, as an older protocol version has them."""
    return [t.to_older.get(version, '{0}').replace('{0}', name)
            for t, name in zip(types, names) if t.since <= version]


def completed(types: list[Type], names: list[str], version: int) -> list[str]:
    """Return expressions for all fields, from those that an older protocol version has."""
    return [repr(t.default) if t.since > version else
            t.from_older.get(version, '{0}').replace('{0}', name) for t, name in zip(types, names)]


def differing(types: list[Type]) -> list[int]:
    """Return the older protocol versions that have other fields."""
    return [version for version in OLDER
            if any(t.since > version or version in t.to_older for t in types)]


def Integer(name: str, maximum: int) -> Type:
    return Type(name, '(type({0}) is int and 0 <= {0} <= %d)' % maximum, 'int', maximum)


def Sized(name: str, kind: str, maximum: int) -> Type:
    largest = HEADER + maximum * (UTF8 if kind == 'str' else 1)
    return Type(name, '(type({0}) is %s and len({0}) <= %d)' % (kind, maximum),
                kind, maximum, largest=largest)


def Optional(inner: Any) -> Type:
    inner = type_of(inner)
    return Type('Optional(%s)' % inner, '({0} is None or %s)' % inner.expression,
                'Optional', inner, _unless_none(inner.conversion), inner.classes, inner.largest,
                inner.most, *_wrapped(inner, _unless_none))


def _wrapped(inner: Type, wrap: Callable[[str], Any]) -> list[ByVersion]:
    """Return `to_older` and `from_older` for a container of `inner`."""
    return [{version: wrap(expression) for version, expression in expressions.items()}
            for expressions in (inner.to_older, inner.from_older)]


def _unless_none(expression: str | None) -> str | None:
    return expression and '(None if {0} is None else %s)' % expression


def _for_each(expression: str | None) -> str | None:
    """One comprehension per level; the level shows in the name, which grows with each."""
    return expression and '_tuple([%s for {0}_ in {0}])' % expression.replace('{0}', '{0}_')


def List(inner: Any, limit: int | None = None) -> Type:
    """A sequence of values of one type, and of `limit` of them at most (None: of what fits in a
    frame)."""
    inner = type_of(inner)
    bound = '' if limit is None else ' and len({0}) <= %d' % limit
    most = inf if limit is None else limit
    return Type('List(%s)' % inner, '(type({0}) is tuple%s)' % bound,
                'List', inner, _for_each(inner.conversion), inner.classes,
                HEADER + most * inner.largest, max(most, inner.most),
                *_wrapped(inner, _for_each))


def scope_of(classes: Iterable[type]) -> dict[str, Any]:
    """The names that a `conversion` uses."""
    return {'_new': tuple.__new__, '_tuple': tuple, **{cls.__name__: cls for cls in classes}}


def compiled(signature: str, lines: list[str], scope: dict[str, Any]) -> Any:
    exec('def %s:\n    %s' % (signature, '\n    '.join(lines)), scope)
    return scope[signature.partition('(')[0]]


class Method:
    """Is compiled at its first use, and then replaces itself: every process starts sooner."""

    def __init__(self, signature: str, lines: list[str], classes: Iterable[type] = ()) -> None:
        self._signature = signature
        self._lines = lines
        self._classes = classes

    def __get__(self, instance: object, cls: type) -> Any:
        function = compiled(self._signature, self._lines, scope_of(self._classes))
        setattr(cls, function.__name__, function)
        return function.__get__(instance, cls)


def Struct(name: str, doc: str = '', /, **fields: Any) -> Any:
    """A class of named tuples, which cross the border as arrays with a type for each place.  `of`
    makes one of nested tuples that were one before."""
    types = [type_of(field) for field in fields.values()]
    defaults = [t.default for t in types if t.is_new]
    # Pickle finds the class by its module.
    cls = cast(Any, namedtuple(name, fields, defaults=defaults, module='neo.protocol.types'))
    cls.__doc__ = doc
    names = ['{0}_%d' % i for i in range(len(fields))]
    expression = '(type({0}) is tuple and len({0}) == %d)' % len(fields)
    conversion = '_new(%s, {0})' % name
    if any(t.conversion for t in types):
        converted = ', '.join((t.conversion or '{0}').replace('{0}', n)
                              for t, n in zip(types, names))
        conversion = '[_new(%s, (%s,)) for %s in ({0},)][0]' % (name, converted, ', '.join(names))
    to_older, from_older = {}, {}
    for version in differing(types):
        rewrite = '[(%%s,) for %s, in ({0},)][0]'
        there = ', '.join(n for t, n in zip(types, names) if t.since <= version)
        to_older[version] = rewrite % ', '.join(names) % ', '.join(shortened(types, names, version))
        from_older[version] = rewrite % there % ', '.join(completed(types, names, version))
    cls.TYPE = Type(name, expression, 'Struct', cls, conversion,
                    {cls}.union(*(t.classes for t in types)),
                    HEADER + sum(t.largest for t in types),
                    max(len(types), *(t.most for t in types)), to_older, from_older)
    cls.FIELDS = dict(zip(fields, types))
    cls.of = Method('of(value)', ['return ' + cls.TYPE.convert('value')], cls.TYPE.classes)
    return cls


def Enum(cls: type[IntEnum]) -> Type:
    return Integer(cls.__name__, max(cls))
