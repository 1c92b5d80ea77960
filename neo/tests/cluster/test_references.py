"""References are found in what ZODB really writes."""
import zlib

import persistent
import pytest
import ZODB
from BTrees.OOBTree import OOBTree
from hypothesis import given, strategies as st
from persistent.mapping import PersistentMapping
from persistent.wref import WeakRef
from ZODB.MappingStorage import MappingStorage
from ZODB.serialize import referencesf
from ZODB.utils import u64

from ...cluster.records import usage, zstd
from ...cluster.records.references import class_name, references
from ...protocol.limits import AROUND_LOOKED
from ...protocol.types import CHUNKS, Encoding, StoredRecord


class Item(persistent.Persistent):
    pass


def stored() -> list[bytes]:
    """The records of a small tree."""
    storage = MappingStorage()
    db = ZODB.DB(storage)
    with db.transaction() as connection:
        root = connection.root()
        root['folder'] = folder = PersistentMapping({'a%d' % i: Item() for i in range(40)})
        root['tree'] = OOBTree({'b%d' % i: Item() for i in range(200)})
        for item in folder.values():
            item.parent = folder
        folder['text'] = 'x' * 8 + '\0' * 8
        root['weak'] = WeakRef(folder['a1'])
    records = [record.data for txn in storage.iterator() for record in txn]
    db.close()
    return records


def test_as_zodb_finds_them() -> None:
    found = 0
    for data in stored():
        expected = dict.fromkeys(map(u64, referencesf(data)))
        # A weak reference is none for ZODB; who reads follows it as well.
        ours = references(Encoding.PLAIN, data)
        assert [oid for oid in ours if oid in expected] == list(expected)
        assert len(ours) <= len(expected) + 1
        found += len(expected)
    assert found > 280


def test_the_class_is_told() -> None:
    assert {class_name(Encoding.PLAIN, data) for data in stored()} == {
        'persistent.mapping.PersistentMapping', 'BTrees.OOBTree.OOBTree', 'BTrees.OOBTree.OOBucket',
        Item.__module__ + '.Item'}
    assert class_name(Encoding.ZLIB, zlib.compress(b'(capp.page\nPage\nNt.')) == 'app.page.Page'
    assert class_name(Encoding.PLAIN, b'nothing') == class_name(Encoding.ZLIB, b'nothing') == ''


def test_the_class_of_what_others_have_wrapped() -> None:
    assert class_name(Encoding.PLAIN, b'.z' + zlib.compress(b'capp\nPage\n.')) == 'app.Page'
    assert class_name(Encoding.PLAIN, b'.z nothing') == ''
    assert class_name(Encoding.BLOB, b'') == 'ZODB.blob.Blob'
    assert class_name(Encoding.PLAIN, b'c%s\nPage\n.' % (b'a' * 300)) == 'a' * 255


def test_of_python_2() -> None:
    # (U\x08oid, class)
    data = b'\x80\x02cpersistent.mapping\nPersistentMapping\nq\x01.\x80\x02}U\x04dataU\x08' + (
        b'\0\0\0\0\0\0\x01\x02' + b'q\x02cm\nC\nq\x03\x86Qs.')
    assert references(Encoding.PLAIN, data) == [0x102]


@pytest.mark.parametrize('encoding, compress', [(Encoding.ZLIB, zlib.compress)] + [
    (Encoding.ZSTD, lambda data: zstd.compress(data, 3))])
def test_compressed(encoding: int, compress: object) -> None:
    assert callable(compress)
    for data in stored():
        assert references(encoding, compress(data)) == references(Encoding.PLAIN, data)
    bomb = compress(b'C\x08' + b'\0' * 7 + b'\x05' + bytes(10_000_000))
    assert references(encoding, bomb) == [5, 0] or references(encoding, bomb) == [5]


@pytest.mark.parametrize('encoding', Encoding)
def test_what_is_no_record(encoding: int) -> None:
    assert references(encoding, b'\x01\x02 nothing') == []


def test_a_long_record_is_not_looked_through() -> None:
    reference = b'C\x08' + b'\0' * 7 + b'\x05'
    assert references(Encoding.PLAIN, bytes(AROUND_LOOKED) + reference) == []
    assert references(Encoding.PLAIN, bytes(AROUND_LOOKED - 10) + reference) == [5]


PIECES = st.sampled_from([b'\x80\3', b'(', b'c', b'a.b', b'\n', b'C\x08\0\0', b'\x28\xb5\x2f\xfd'])


@given(st.sampled_from(Encoding), st.lists(PIECES | st.binary(max_size=8)), st.booleans())
def test_any_record(encoding: int, pieces: list[bytes], is_compressed: bool) -> None:
    data = zlib.compress(b''.join(pieces)) if is_compressed else b''.join(pieces)
    assert all([0 <= oid < 1 << 48 for oid in references(encoding, data)])
    assert class_name(encoding, data).isascii()


def test_the_chunks_of_a_blob_are_not_counted_as_objects() -> None:
    root = StoredRecord(0, 5, 0, bytes(20), stored()[0], None)
    names, (subtotal,), left = usage.of_objects([root, root._replace(oid=CHUNKS)])
    assert names == ('persistent.mapping.PersistentMapping',)
    assert subtotal.records == 1 and not left
