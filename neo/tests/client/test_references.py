"""What records refer to."""
import pytest
from persistent import Persistent
from persistent.mapping import PersistentMapping
from persistent.wref import WeakRef
from ZODB.MappingStorage import DB
from ZODB.serialize import referencesf

from neo.client.packing.references import of_record


def test_the_same_as_zodb():
    db = DB()
    with db.transaction() as connection:
        root = connection.root()
        for number in range(300):               # oids with all kinds of bytes
            root[number] = PersistentMapping(text='P and Q' * (number % 2), number=number)
        root['weakly'] = PersistentMapping(to=WeakRef(root[7]))
        root['plain'] = Persistent()
        root['more'] = PersistentMapping({number: root[number] for number in range(0, 300, 3)})
    records = [record.data for transaction in db.storage.iterator() for record in transaction]
    found = [list(of_record(data)) for data in records]
    assert found == [referencesf(data) for data in records]
    assert sum(map(len, found)) > 300


@pytest.mark.parametrize('data', [b'no pickle', b'', b'\x80\x03cut off'])
def test_what_is_no_pickle_is_noticed(data):
    with pytest.raises(Exception):              # noqa: B017 (whatever ZODB raises)
        of_record(data)


@pytest.mark.parametrize('reference', [b'C\x0812345678', b'U\x0812345678', b'C\x0812345678N\x86'])
@pytest.mark.parametrize('padding', [0, 300_000])
def test_long_and_truncated_records(reference, padding):
    state = b'(B%b%b%bQt.' % (padding.to_bytes(4, 'little'), bytes(padding), reference)
    data = b'\x80\x03cmodule\nQueue\n.' + state
    assert of_record(data) == of_record(data + b'ignored') == referencesf(data) == [b'12345678']
    for end in *range(30), -2, -1:
        with pytest.raises(Exception):          # noqa: B017
            of_record(data[:end])
