"""Which checksum a transaction sends."""
from neo.protocol.checksum import checksum, record_checksum
from neo.protocol.packets import Vote

from .conversation import METADATA, Conversation, record


def test_the_table_of_the_first_store_decides() -> None:
    c = Conversation()
    storage, = c.up(last_tid=10)
    early, late = c.begin(), c.begin()
    new = record(1, 0)._replace(checksum=record_checksum(b'data'))
    c.do('store', early, new)
    c.changes_table(c.table.finalized())
    for transaction, expected in (early, checksum), (late, record_checksum):
        c.do('store', transaction, new._replace(oid=2))
        c.do('vote', transaction, METADATA)
        vote, _ = storage.hears(Vote)
        assert {it.checksum for it in vote.records} == {expected(b'data')}
