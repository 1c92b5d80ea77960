"""What a storage tells a client that is about to undo something."""
from neo.protocol.checksum import NO_DATA, record_checksum
from neo.protocol.packets import FindEarlier, PrepareUndo
from neo.protocol.types import CHUNKS, Encoding, ErrorCode, Record
from neo.storage.undo import COMPARED

from .script import TTID, record


def pointer(oid, base, data_tid):
    return Record(oid, base, None, 0, NO_DATA, None, data_tid)


def commit(script, i, *records):
    """Transaction number `i`, with tid 100 * i."""
    script.commit(script.a, script.m, TTID + i, 100 * i, *records)


def prepare(script, tid, *oids):
    return script.a.ask(PrepareUndo(tid, oids))


def test_what_an_undo_would_restore(script):
    commit(script, 1, record(1), record(2), record(3))
    commit(script, 2, record(1, 100, b'2'), record(2, 100, b'2'), record(3, 100, b'2'))
    commit(script, 3, record(2, 200, b'3'), record(3, 200, None))
    assert prepare(script, 200, 1, 2, 3).objects == (
        (1, 200, True, 100), (2, 300, False, 100), (3, 300, False, 100))
    assert prepare(script, 100, 1).objects == ((1, 200, False, None),)      # its creation


def test_the_same_data_at_another_tid(script):
    commit(script, 1, record(1, data=b'1'))
    commit(script, 2, record(1, 100, b'2'))
    commit(script, 3, pointer(1, 200, 100))
    commit(script, 4, record(1, 300, None))
    commit(script, 5, pointer(1, 400, 300))
    assert prepare(script, 100, 1).objects == ((1, 500, True, None),)
    assert prepare(script, 200, 1).objects == ((1, 500, False, 100),)
    assert prepare(script, 400, 1).objects == ((1, 500, False, 300),)
    assert prepare(script, 500, 1).objects == ((1, 500, True, None),)       # it was deleted


def test_equal_checksums_are_not_equal_data(script):
    def colliding(base, first, second):
        # These words of XXH3's secret leave only the sum of the words that follow them.
        data = (b'\xb8\xfe\x6c\x39' + first).ljust(64) + (b'\x7c\x01\x81\x2c' + second).ljust(400)
        return record(1, base, data)._replace(checksum=record_checksum(data))
    undone, later = colliding(0, b'a', b'b'), colliding(100, b'b', b'a')
    assert undone.checksum == later.checksum
    commit(script, 1, undone)
    commit(script, 2, later)
    assert prepare(script, 100, 1).objects == ((1, 200, False, None),)


def test_revisions_that_are_not_compared_do_not_count_as_equal(script):
    data, oids = bytes(COMPARED // 2), (1, 2, 3)
    commit(script, 1, *[record(oid, 0, data) for oid in oids])
    commit(script, 2, *[pointer(oid, 100, 100) for oid in oids])
    assert prepare(script, 100, *oids).objects == (
        (1, 200, True, None), (2, 200, True, None), (3, 200, False, None))


def test_what_can_not_be_undone(script):
    commit(script, 1, record(1))
    commit(script, 2, record(1, 100, None))
    for tid, oid in (150, 1), (300, 1), (100, 2):
        assert prepare(script, tid, oid).error == ErrorCode.NO_REVISION


def test_parts_of_blobs_stay(script):
    commit(script, 1, record(1), record(CHUNKS + 2)._replace(encoding=Encoding.CHUNK))
    assert [undone.oid for undone in prepare(script, 100, 1, CHUNKS + 2).objects] == [1]


def test_it_waits_for_what_is_only_locked(script):
    commit(script, 1, record(1), record(2))
    script.a.voted(TTID + 2, record(1, 100))
    script.m.lock(TTID + 2, 200)
    assert prepare(script, 100, 2) is not None
    asked = script.b.say(PrepareUndo(100, (2, 1)))
    assert script.b.answer_to(asked) is None
    script.m.unlock(TTID + 2)
    assert [undone.current for undone in script.b.answer_to(asked).objects] == [100, 200]


def test_an_undo_points_to_data_that_are_there(script):
    """… and the data themselves are not read for that."""
    commit(script, 1, record(1))
    commit(script, 2, record(1, 100, None))
    for data_tid in 99, 200, 300:
        refused = script.a.answer_to(script.a.vote(TTID + 3, pointer(1, 200, data_tid)))
        assert refused.error == ErrorCode.REFUSED
    script.a.voted(TTID + 3, pointer(1, 200, 100))


def test_earlier_transactions(script):
    for i in 1, 2, 3:
        commit(script, i, record(i))
    assert script.a.ask(FindEarlier(1000, 2)).tid == 200
    assert script.a.ask(FindEarlier(100, 2)).tid is None
    assert script.a.ask(FindEarlier(1000, 0)).tid == 300
