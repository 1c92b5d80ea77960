"""References get their names from real pickles, and none of the application's code runs."""
import pickle
import sys
import zlib
from collections import OrderedDict, deque
from collections.abc import Iterator
from contextlib import closing
from datetime import date
from io import BytesIO
from typing import Any

import pytest
import ZODB
from BTrees.IOBTree import IOBTree
from BTrees.OOBTree import OOBTree, OOTreeSet
from persistent import Persistent
from persistent.list import PersistentList
from persistent.mapping import PersistentMapping
from persistent.wref import WeakRef
from ZODB.utils import load_current, p64, u64

from ...inspection.pickles import Link, contents_of, first
from ...jobs.collect_every.unreadable_references import Opaque

ALL = first(10 ** 9)


class Item(Persistent):

    def __init__(self, **attributes: Any) -> None:
        self.__dict__.update(attributes)

    def __lt__(self, other: Any) -> bool:
        return id(self) < id(other)


class Plain:

    def __init__(self, **attributes: Any) -> None:
        self.__dict__.update(attributes)


class Slotted(Persistent):
    __slots__ = 'child',


class OwnTree(OOBTree):
    pass


class ChangeSet(OOBTree):
    pass


class Members(OOTreeSet):
    pass


@pytest.fixture
def connection() -> Iterator[Any]:
    databases: dict[str, Any] = {}
    with closing(ZODB.DB(None, databases=databases, database_name='main')) as db:
        with closing(ZODB.DB(None, databases=databases, database_name='other')):
            with db.transaction() as opened:
                yield opened


def links(connection: Any, stored: Any) -> list[Link]:
    connection.root()['stored'] = stored
    connection.transaction_manager.commit()
    return contents_of(load_current(connection.db().storage, stored._p_oid)[0], ALL).links


def slotted(child: Any) -> Slotted:
    made = Slotted()
    made.child = child
    return made


@pytest.mark.parametrize('holder, steps', [
    (lambda it: Item(child=it), 'child'),
    (lambda it: Item(when=date.today(), data={'a': [0, it]}), 'data a 1'),
    (lambda it: Item(plain=Plain(inner=it)), 'plain inner'),
    (lambda it: Item(ordered=OrderedDict(first=it)), 'ordered first'),
    (lambda it: Item(queue=deque([0, it])), 'queue 1'),
    (lambda it: Item(by={it: 1}), 'by (key)'),
    (lambda it: Item(by={('a', 7): it}), 'by (a,_7)'),
    (lambda it: Item(by={date.today(): it}), 'by <date>'),
    (lambda it: Item(by={'\ud800é': it}), 'by \\ud800é'),
    (lambda it: Item(by={10 ** 5000: it}), 'by ' + hex(10 ** 5000)[:99] + '…'),
    (lambda it: PersistentMapping(key=it), 'key'),
    (lambda it: PersistentMapping(data=it), 'data'),
    (lambda it: PersistentList([0, 0, it]), '2'),
    (lambda it: OOBTree({'a': 0, 'key': it}), 'key'),
    (lambda it: OOBTree({'key': (0, it)}), 'key 1'),
    (lambda it: OwnTree({'key': it}), 'key'),
    (lambda it: IOBTree({-5: it}), '-5'),
    (lambda it: OOTreeSet([it]), '(key)'),
    (lambda it: ChangeSet({'key': it}), 'key'),
    (lambda it: Members([it]), '(key)'),
    (slotted, 'child'),
])
def test_names(connection: Any, holder: Any, steps: str) -> None:
    child = Item()
    link, = links(connection, holder(child))
    assert link == Link(u64(child._p_oid), 'strong', __name__ + '.Item', '',
                        tuple([step.replace('_', ' ') for step in steps.split()]))


@pytest.mark.parametrize('tree', [OOBTree, OwnTree])
def test_the_nodes_of_a_btree_have_no_name(connection: Any, tree: Any) -> None:
    stored = tree({'%03d' % number: Item() for number in range(100)})
    buckets = links(connection, stored)
    assert len(buckets) > 1 and {link.steps for link in buckets} == {()}
    found = [link for bucket in buckets for link in contents_of(
        load_current(connection.db().storage, p64(bucket.oid))[0], ALL).links]
    assert [link.oid for link in found if link.steps == ()] == [link.oid for link in buckets[1:]]
    assert {link.steps: link.oid for link in found if link.steps} == {
        (key,): u64(item._p_oid) for key, item in stored.items()}


def test_weak_and_cross_database_references(connection: Any) -> None:
    near, far = Item(), Item()
    connection.add(near)
    connection.get_connection('other').add(far)
    found = links(connection, Item(weak=WeakRef(near), far=far, weak_far=WeakRef(far)))
    assert [(link.oid, link.kind, link.database, link.steps) for link in found] == [
        (u64(near._p_oid), 'weak', '', ('weak',)),
        (u64(far._p_oid), 'cross-database', 'other', ('far',)),
        (u64(far._p_oid), 'weak', 'other', ('weak_far',))]


def test_a_record_of_python_2() -> None:
    data = (b'((U\x07OFS.FooU\x06FoldertNt.}q\x01(U\x02idU\x04caf\xe9U\x03sub(U\x08'
            + p64(0xf0d) + b'cOFS.Image\nImage\ntQU\x03old]U\x08' + p64(7) + b'aQU\x03ins'
            b'(cold\nStyle\no}U\x01xU\x08' + p64(8) + b'Qsbu.')
    assert contents_of(data, ALL) == ('OFS.Foo.Folder', [
        Link(0xf0d, 'strong', 'OFS.Image.Image', '', ('sub',)), Link(7, 'weak', '', '', ('old',)),
        Link(8, 'strong', '', '', ('ins', 'x'))], 'caf\\xe9', 0)
    assert contents_of(b'.z' + zlib.compress(data), ALL) == contents_of(data, ALL)


def test_nothing_is_imported_or_called(tmp_path: Any) -> None:
    made = tmp_path / 'made'
    data = b'cwave\nWave_read\n.cos\nmkdir\n(V%b\ntR.' % bytes(made)
    assert contents_of(data, ALL).class_name == 'wave.Wave_read'
    assert not made.exists() and 'wave' not in sys.modules


def test_a_cycle_ends_and_a_deep_reference_has_no_name() -> None:
    state: Any = [p64(5)]
    state.append(state)
    for _ in range(120):
        state = [state]
    file = BytesIO()
    pickler: Any = pickle.Pickler(file, 3)
    pickler.persistent_id = lambda it: it if isinstance(it, bytes) else None
    pickler.dump(Item)
    pickler.dump(state)
    assert contents_of(file.getvalue(), ALL).links == [Link(5, 'strong', '', '', None)]


@pytest.mark.parametrize('data', [b'', b'.egAAAA', b'.zno', b'N.', b'N.C\x03abcQ.'])
def test_other_formats_are_refused(data: bytes) -> None:
    with pytest.raises(Opaque):
        contents_of(data, ALL)
