"""What the engines do for the reference index."""
from typing import Any

from neo.cluster.placement import Placement
from neo.protocol.limits import INDEX_BLOCK
from neo.storage.engine.interface import INDEXED

from .samples import add, record
from .test_blobs import fill, scan


def test_serials_are_the_keys_of_objects(engine: Any) -> None:
    fill(engine)
    for before, stop, max_rows in (9, 20_000, 1000), (99, 40_000, 3), (99, 1, 0):
        where = before, Placement(5), (0, 1, 3)
        found, start = [], 0
        while start < stop:
            keys, start = engine.serials(start, stop, *where, max_rows)
            found += keys
        assert found == [it[:2] for it in scan(engine.objects, *where, 100, 1 << 20)
                         if it.oid < stop]


def test_blocks_and_large_records_do_not_disturb_each_other(database: Any) -> None:
    engine, large = database.engine, bytes(9000)
    for key, block in (0, b'old'), (0, b'new'), (5, bytes(INDEX_BLOCK)), (3, b'3'), (9, b'9'):
        assert engine.promise(INDEXED, len(block), 2)
        engine.put_index_block(key, block)
    engine.commit()
    engine.drop_index_blocks([0])
    engine = database.reopen()
    add(engine, 1, 1, records=[record(1, large), record(2, large)])
    assert engine.index_keys(0, 9, 3) == [0, 3, 5] and engine.index_keys(1, 8, 9) == [3, 5]
    engine.drop_index_blocks([3, 4])
    assert [engine.index_block(key) for key in (0, 3, 5)] == [b'new', b'', bytes(INDEX_BLOCK)]
    assert engine.load(1, 2)[4] == engine.load(2, 2)[4] == large
