"""What the worker of `collect-every` reads without the application, and how it lists objects."""
import pickle
import zlib
from contextlib import closing
from random import Random

import pytest
import ZODB
from BTrees.OOBTree import OOBTree
from persistent.mapping import PersistentMapping
from persistent.wref import WeakRef
from ZODB.serialize import referencesf

from neo.client.packing import candidates
from neo.client.packing.fingerprint import fingerprint
from neo.jobs.collect_every.unreadable_references import Opaque, check_root, references
from neo.protocol.limits import MAX_CANDIDATES

MAPPING = b'\x80\x03cpersistent.mapping\nPersistentMapping\nq\x00.'
ROOT = MAPPING + pickle.dumps({'data': {}}, 3)
SECRET = bytes(range(100, 132))         # without the opcodes of a reference


def test_references_are_those_that_the_application_finds() -> None:
    with closing(ZODB.DB(None)) as db:
        with db.transaction() as connection:
            connection.root().update(weak=WeakRef(PersistentMapping()), tree=OOBTree(
                {number: PersistentMapping() for number in range(300)}))
        records = [record.data for found in db.storage.iterator() for record in found]
    assert sum(len(referencesf(data)) for data in records) > 300
    for data in records:
        assert references(data) == references(b'.z' + zlib.compress(data)) == referencesf(data)
    check_root(records[0])


@pytest.mark.parametrize('data', [
    b'', b'.e' + SECRET, b'.h' + ROOT.hex().encode(), b'.z' + SECRET, zlib.compress(ROOT),
    b'.z' + zlib.compress(ROOT)[:-1], b'.z' + zlib.compress(ROOT) + SECRET,
    b'.z' + zlib.compress(b'.e' + SECRET), pickle.dumps(SECRET, 3), ROOT + SECRET,
    MAPPING + pickle.dumps(SECRET, 3), MAPPING + pickle.dumps(SECRET.hex(), 3),
    pickle.dumps(SECRET, 3) + pickle.dumps(None, 3), MAPPING + b'\x80\x03K\x01Q.'])
def test_a_wrapper_is_not_taken_for_a_record_without_references(data: bytes) -> None:
    for read in references, check_root:
        with pytest.raises(Opaque):
            read(data)


def test_the_worker_uses_only_an_index_that_it_has_written() -> None:
    assert fingerprint(references) not in (None, fingerprint(referencesf))


def test_the_root_reveals_a_wrapper_that_writes_valid_records() -> None:
    data = MAPPING + pickle.dumps({'key': 1, 'encrypted': SECRET}, 3)
    assert references(data) == []
    with pytest.raises(Opaque):
        check_root(data)


def test_a_list_is_read_as_written_or_not_at_all() -> None:
    oids = [0, 1, 127, 128, 256, *range(20_000, 40_000, 3), 1 << 61]
    data, count = candidates.encode(oids)
    assert (list(candidates.decode(data)), count) == (oids, len(oids))
    for damaged in b'', data[:-1], data[:20] + bytes([data[20] ^ 1]) + data[21:]:
        assert not list(candidates.decode(damaged))


def test_a_list_is_bounded() -> None:
    rnd = Random(1)
    oids = [(number << 40) + rnd.getrandbits(40) for number in range(200_000)]
    data, count = candidates.encode(oids)
    assert len(data) <= MAX_CANDIDATES and 100_000 < count < len(oids)
    assert list(candidates.decode(data)) == oids[:count]
