"""How a packet is declared: a class with annotations becomes a small class with slots.

There is no base class and no introspection at run time.  `__init__`, `values`, `frame` and
`from_frame` are compiled once from the annotations, and so are its sizes: `largest`, in bytes
(infinite if nothing but MAX_FRAME bounds it), `longest`, the items that its longest array may have,
and `plain`, the bytes up to which a frame can be decoded without further care.
"""
from inspect import get_annotations
from math import inf

from . import limits
from .type_system import (HEADER, INTEGER, Method, compiled, completed, differing, scope_of,
                          shortened, type_of)
from .versions import OLDEST

BY_CODE = {}                    # code -> packet class
ANSWER = 0x80                   # the code of an answer is that of its request, with this bit
POINTER = 8                     # bytes of memory for one item of an array
DEPTH = 1024                    # levels of arrays that msgpack follows


def packet(code, route, since=OLDEST, writes=False):
    """Declare a packet that expects no answer.  `route` says who may send it to whom: for
    example `'client -> storage, storage -> storage'`; `any` stands for each kind.  It exists
    `since` that version of the protocol; what `writes` is not taken from clients
    that may only read."""
    assert not code & ANSWER, 'this code is that of an answer'
    return lambda cls: _declare(cls, code, _parse(route), since, writes)


def request(code, route, since=OLDEST, writes=False):
    """Declare a packet that expects an answer, which is its inner class `Answer`, or an `Error`."""
    def declare(cls):
        routes = _parse(route)
        answer = _declare(cls.Answer, code | ANSWER, {(b, a) for a, b in routes}, since)
        answer.__qualname__ = answer.__name__ = cls.__name__ + '.Answer'
        declared = _declare(cls, code, routes, since, writes)
        declared.Answer = answer
        return declared
    return declare


def requests_on(route):
    """Return the requests for each step of this route, except those that go both ways."""
    steps = _parse(route)
    return [cls for cls in BY_CODE.values() if hasattr(cls, 'Answer')
            and steps <= cls.routes - cls.Answer.routes]


def _parse(route):
    kinds = ['master', 'storage', 'admin', 'client', 'ctl']
    routes = set()
    for arrow in route.split(','):
        sender, receiver = (kinds if side.strip() == 'any' else [side.strip()]
                            for side in arrow.split('->'))
        routes |= {(kinds.index(a), kinds.index(b)) for a in sender for b in receiver}
    return routes


def _declare(cls, code, routes, since, writes=False):
    annotations = get_annotations(cls)
    fields = tuple(annotations)
    types = [type_of(declared) for declared in annotations.values()]
    body = {
        '__slots__': fields, '__doc__': cls.__doc__, '__module__': cls.__module__,
        '__qualname__': cls.__qualname__, '__repr__': _repr, '__eq__': _eq, '__hash__': None,
        'code': code, 'routes': frozenset(routes), 'fields': fields, 'types': types,
        'is_answer': bool(code & ANSWER), 'introduced': since, 'writes': writes,
        **_sizes(types), **_older(types),
        '__init__': Method('__init__(self, %s)' % ', '.join(
            field + ('=%r' % (t.default,) if t.is_new else '') for field, t in zip(fields, types)),
                           ['self.%s = %s' % (field, field) for field in fields] or ['pass']),
        'values': Method('values(self)', ['return (%s)' % ''.join(
            'self.%s, ' % field for field in fields)]),
        'frame': Method('frame(self, request_id)', ['return (%d, request_id, %s)' % (
            code, ', '.join('self.' + field for field in fields))]),
    }
    declared = type(cls.__name__, (), body)
    declared.from_frame = staticmethod(_from_frame(declared, types))
    if BY_CODE.setdefault(code, declared) is not declared:
        raise ValueError('%s and %s have the same code' % (declared, BY_CODE[code]))
    return declared


def _older(types):
    """Make converters for each protocol version in which the packet has other fields.

    `older_values` return the fields of that version.  `from_older` complete one of its frames,
    which is not checked yet.
    """
    names = ['v%d' % i for i in range(len(types))]
    older_values, from_older = {}, {}
    for version in differing(types):
        there = ''.join(', ' + name for name, t in zip(names, types) if t.since <= version)
        _add_converter(older_values, version, 'older_values(self)', [
            '%s = self.values()' % ''.join(name + ', ' for name in names),
            'return (%s)' % ''.join(it + ', ' for it in shortened(types, names, version))])
        _add_converter(from_older, version, 'from_older(frame)', [
            '_code, _id%s = frame' % there,
            'return (_code, _id, %s)' % ', '.join(completed(types, names, version))])
    return {'older_values': older_values, 'from_older': from_older}


def _add_converter(converters, version, signature, lines):
    """It is compiled at its first use: most processes never meet an older release."""
    def convert_first(value):
        converters[version] = compiled(signature, lines, scope_of(()))
        return converters[version](value)
    converters[version] = convert_first


def _sizes(types):
    largest = HEADER + 2 * INTEGER + sum(t.largest for t in types)
    most = max([2 + len(types), *(t.most for t in types)])
    longest = min(most, limits.MAX_VALUES)
    plain = largest
    if announced(limits.MAX_FRAME, longest) > limits.UNPACK_SPARE:
        plain = 3 * int((limits.UNPACK_SPARE / 3 / POINTER) ** .5)
        assert announced(plain, inf) <= limits.UNPACK_SPARE
    return {'largest': largest, 'longest': longest, 'plain': min(plain, largest, limits.FEW_VALUES)}


def announced(size, longest):
    """Bytes of memory that msgpack may take for arrays of which only the beginnings are in a frame
    of that size: one within the other, each as long as it may be."""
    return POINTER * min(size, longest) * min(DEPTH, size // 3)


def _from_frame(cls, types):
    """A function that makes the packet of `(code, request id, field, field…)`; None: these do not
    fit.  It is compiled when the first one comes: a process sees few of all kinds."""
    def from_first_frame(frame):
        scope = {'_cls': cls, '_object': object.__new__,
                 **scope_of(set().union(*(t.classes for t in types)))}
        names = ['v%d' % i for i in range(len(types))]
        from_frame = compiled('from_frame(frame)', [
            'if len(frame) != %d: return None' % (2 + len(types)),
            '_code, _id%s = frame' % ''.join(', ' + name for name in names),
            *[line for t, name in zip(types, names) for line in t.reader(name)],
            'packet = _object(_cls)',
            *['packet.%s = %s' % pair for pair in zip(cls.fields, names)],
            'return packet'], scope)
        cls.from_frame = staticmethod(from_frame)
        return from_frame(frame)
    return from_first_frame


def _repr(self):
    return '%s(%s)' % (type(self).__name__, ', '.join(
        '%s=%s' % (field, _short(value)) for field, value in zip(self.fields, self.values())))


def _short(value):
    text = ''.join(_pieces(value, 80))
    return text if len(text) <= 80 else text[:60] + '…'


def _pieces(value, room):
    """Parts of what `repr` gives, until there is no room: it may be of a value of many MiB."""
    if isinstance(value, (bytes, str)) and len(value) > room:
        yield '%r…(%d)' % (value[:room // 2], len(value))
    elif isinstance(value, (tuple, list)):
        yield '('
        for place, item in enumerate(value):
            if room <= 0:
                yield '…(%d)' % len(value)
                return
            for piece in (', ' if place else '', *_pieces(item, room)):
                yield piece
                room -= len(piece)
        yield ')'
    else:
        yield repr(value)


def _eq(self, other):
    return type(self) is type(other) and self.values() == other.values()
