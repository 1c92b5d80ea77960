"""Finds the references of a record, with the attribute names and keys that lead to them.

Wherever a pickle names a class or a function, it gets an inert placeholder.  Nothing is imported,
and none of the application's code runs.
"""
import pickle
from collections.abc import Iterable, Iterator
from io import BytesIO
from typing import Any, Literal, NamedTuple

from ..jobs.collect_every.unreadable_references import OID, Opaque, unwrapped
from .pruning import Wanted, prune

LARGE = 256 << 10               # bytes; such a record is pruned before it is unpickled
NAME_ATTRIBUTES = b'id', b'__name__'
KEY = '(key)'                   # the step to an object that is a key, or a member of a set
LONGEST_NAME = 100              # characters
# These classes keep their items in an attribute, which a path leaves out.
CONTAINERS = ('persistent.mapping.', 'persistent.list.', 'persistent.dict.', 'Persistence.')
ITEM_ATTRIBUTES = 'data', '_container'

Steps = tuple[str, ...]
Kind = Literal['strong', 'weak', 'cross-database']


class Link(NamedTuple):
    """A reference.  `steps` is empty between the nodes of a BTree, and None if it has no name."""
    oid: int
    kind: Kind
    class_name: str                 # as the reference states it; may be empty
    database: str                   # empty for the same one
    steps: Steps | None = None


class Contents(NamedTuple):
    class_name: str
    links: list[Link]               # of a large record, maybe only the wanted ones
    own_name: str | None            # by which its container knows it
    omitted: int = 0                # further links


class Placeholder:
    """An instance of any class, or the result of any call."""

    dotted_name = ''
    arguments: tuple[Any, ...]
    state: Any
    items: list[tuple[Any, Any]]
    length: int

    def __new__(cls, /, *arguments: Any, **keywords: Any) -> 'Placeholder':
        made = super().__new__(cls)
        made.arguments, made.state, made.items = arguments, None, []
        made.length = 0
        return made

    def __call__(self, *arguments: Any) -> 'Placeholder':
        return Placeholder(self, *arguments)        # a pickled method

    def __setstate__(self, state: Any) -> None:
        self.state = state

    def __setitem__(self, key: Any, value: Any) -> None:
        self.items.append((key, value))

    def append(self, value: Any) -> None:
        if value is not None:           # a pruned list consists mostly of padding
            self[self.length] = value
        self.length += 1


class Target:
    """The place of a reference in a state."""

    def __init__(self, link: Link) -> None:
        self.link = link


COMPOUND = Target, Placeholder, dict, list, tuple, set, frozenset      # may hold a reference


class InertUnpickler(pickle.Unpickler):

    def __init__(self, data: bytes) -> None:
        super().__init__(BytesIO(data), encoding='bytes')       # for the strings of Python 2
        self.targets: list[Target] = []
        self._classes: dict[str, type] = {}

    def find_class(self, module: str, name: str) -> type:
        dotted = '%s.%s' % (module, name)
        if dotted not in self._classes:
            self._classes[dotted] = type('Placeholder', (Placeholder,), {'dotted_name': dotted})
        return self._classes[dotted]

    def persistent_load(self, reference: Any) -> Target:
        self.targets.append(Target(_link(reference)))
        return self.targets[-1]


def first(count: int) -> Wanted:
    """Select the first references of a record."""
    return lambda position, oid: position < count


def class_of(data: bytes) -> str:
    """Return the class name without reading the state, or '' if it is unknown."""
    try:
        return _class_name(InertUnpickler(unwrapped(data)).load())
    except Exception:
        return ''


def contents_of(data: bytes, wanted: Wanted) -> Contents:
    """Raise Opaque if the record is not in ZODB's format."""
    data = unwrapped(data)
    pruned = prune(data, wanted, NAME_ATTRIBUTES) if len(data) >= LARGE else None
    unpickler = InertUnpickler(pruned.record if pruned else data)
    try:
        class_name, state = _class_name(unpickler.load()), unpickler.load()
    except Exception:
        raise Opaque('it does not consist of two pickles') from None
    if not unpickler.targets:
        named = {}
    elif isinstance(state, tuple) and (node := _tree_node(class_name, state)) is not None:
        named = dict(node)
    else:
        named = dict(_walk([(state, ())], finds_tree=True))
    links = [named.get(target, target.link) for target in unpickler.targets]
    if class_name.startswith(CONTAINERS):
        links = [_without_item_attribute(link) for link in links]
    omitted = pruned.reference_count - len(links) if pruned else 0
    return Contents(class_name, list(dict.fromkeys(links)), _own_name(state), omitted)


# -- references and classes, in the forms that ZODB.serialize describes --------------------------
def _link(reference: Any) -> Link:
    if isinstance(reference, tuple):
        oid, meta = reference
        return Link(_oid(oid), 'strong', _class_name(meta), '')
    if not isinstance(reference, list):
        return Link(_oid(reference), 'strong', '', '')
    if len(reference) == 1:
        return Link(_oid(reference[0]), 'weak', '', '')
    form, arguments = reference
    if _text(form) == 'w':
        oid, *database = arguments
        return Link(_oid(oid), 'weak', '', ''.join(map(_name, database)))
    database, oid, *meta = arguments
    return Link(_oid(oid), 'cross-database', ''.join(map(_class_name, meta)), _name(database))


def _oid(value: Any) -> int:
    if isinstance(value, str):
        value = value.encode('ascii')
    if not isinstance(value, bytes) or len(value) != OID:
        raise Opaque('a reference is not an oid')
    return int.from_bytes(value, 'big')


def _class_name(meta: Any) -> str:
    if isinstance(meta, type) and issubclass(meta, Placeholder):
        return meta.dotted_name
    if not isinstance(meta, tuple) or len(meta) != 2:
        return ''
    module, name = map(_text, meta)
    return _class_name(meta[0]) if module is None else '%s.%s' % (module, name)


# -- names ----------------------------------------------------------------------------------------
def _text(value: Any) -> str | None:
    if isinstance(value, bytes):
        return value.decode(errors='backslashreplace')
    if isinstance(value, str):
        return value.encode(errors='backslashreplace').decode()     # without lone surrogates
    return None


def _name(key: Any, is_nested: bool = False) -> str:
    """Return a key as a step of a path."""
    if (text := _text(key)) is not None:
        name = text or "''"
    elif isinstance(key, int) and key.bit_length() > LONGEST_NAME:
        name = hex(key)
    elif key is None or isinstance(key, (int, float)):
        name = str(key)
    elif isinstance(key, tuple) and not is_nested:
        name = '(%s)' % ', '.join([_name(part, True) for part in key[:LONGEST_NAME]])
    elif isinstance(key, Target):
        name = '<%#x>' % key.link.oid
    else:
        name = '<%s>' % getattr(key, 'dotted_name', type(key).__name__).rpartition('.')[2]
    return name if len(name) <= LONGEST_NAME else name[:LONGEST_NAME - 1] + '…'


def _own_name(state: Any) -> str | None:
    if not isinstance(state, dict):
        return None
    names = [_text(state.get(key)) for key in ('id', b'id', '__name__', b'__name__')]
    return next(filter(None, names), None)


def _without_item_attribute(link: Link) -> Link:
    if link.steps and len(link.steps) > 1 and link.steps[0] in ITEM_ATTRIBUTES:
        return link._replace(steps=link.steps[1:])
    return link


def _walk(values: list[tuple[Any, Steps]],
          finds_tree: bool = False) -> Iterator[tuple[Target, Link]]:
    """Yield the references within these values, each with the steps that reach it first.  With
    `finds_tree`, recognize the state of a BTree that a subclass has combined with attributes."""
    seen = set()
    for value, steps in values:         # the list grows
        if isinstance(value, COMPOUND) and id(value) not in seen:
            seen.add(id(value))
            if isinstance(value, Target):
                yield value, value.link._replace(steps=steps or None)
            elif finds_tree and (node := _wrapped_tree_node(value)):
                yield from node
            else:
                values += _parts(value, steps)


def _parts(value: Any, steps: Steps) -> list[tuple[Any, Steps]]:
    if len(steps) > LONGEST_NAME:
        return []                       # what lies deeper gets no name
    if isinstance(value, Placeholder):
        own = [(part, steps) for part in (value.state, *value.arguments)]
        return own + _items(value.items, steps)
    if isinstance(value, dict):
        return _items(value.items(), steps)
    if isinstance(value, (set, frozenset)):
        return [(member, (*steps, KEY)) for member in value if isinstance(member, COMPOUND)]
    if isinstance(value, tuple) and _has_slots(value):
        return [(part, steps) for part in value]
    return _items(enumerate(value), steps)


def _has_slots(state: tuple[Any, ...]) -> bool:
    """Return whether this looks like the state of an object with `__slots__`."""
    return len(state) == 2 and isinstance(state[1], dict) and isinstance(state[0], dict | None)


def _items(items: Iterable[tuple[Any, Any]], steps: Steps) -> list[tuple[Any, Steps]]:
    parts = []
    for key, value in items:
        if isinstance(key, COMPOUND):
            parts.append((key, (*steps, KEY)))
        if isinstance(value, COMPOUND):
            parts.append((value, (*steps, _name(key))))
    return parts


# -- BTrees ---------------------------------------------------------------------------------------
def _tree_node(class_name: str, state: tuple[Any, ...]) -> list[tuple[Target, Link]] | None:
    """Name the references of a BTree's node, or return None if the state is something else.  A
    subclass of a BTree is recognized by the shape of its state."""
    match state:
        case (((tuple(items), *_),),) if not is_leaf(class_name):        # with its only bucket
            return _leaf(items, _is_set(class_name, items))
        case (tuple(items), *following) if is_leaf(class_name):
            return _leaf(items, _is_set(class_name, items)) + _inner(following)
        case (tuple(items), Target() as bucket) if len(items) % 2 and all(
                isinstance(child, Target) for child in items[::2]):
            return _inner([*items[::2], bucket]) + _leaf(items[1::2], True)
    return None


def _wrapped_tree_node(value: Any) -> list[tuple[Target, Link]] | None:
    if not isinstance(value, tuple):
        return None
    match value:
        case ((Target() as child, *_), Target() as bucket) if is_leaf(bucket.link.class_name):
            if child.link.oid == bucket.link.oid or not is_leaf(child.link.class_name):
                return _tree_node('', value)
    return None


def is_leaf(class_name: str) -> bool:
    return class_name.startswith('BTrees.') and 'Tree' not in class_name.rpartition('.')[2]


def _is_set(class_name: str, items: tuple[Any, ...]) -> bool:
    if class_name.startswith('BTrees.'):
        return class_name.endswith('Set')
    return len(items) % 2 == 1 or any(isinstance(key, Target) for key in items[::2])


def _leaf(items: tuple[Any, ...], is_set: bool) -> list[tuple[Target, Link]]:
    if is_set:
        return list(_walk([(key, (KEY,)) for key in items]))
    return list(_walk(_items(zip(items[::2], items[1::2]), ())))


def _inner(nodes: list[Any]) -> list[tuple[Target, Link]]:
    return [(node, node.link._replace(steps=())) for node in nodes if isinstance(node, Target)]
