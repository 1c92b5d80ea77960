"""Transactions that are restored one by one, on their way to the cluster."""
import pytest
from neo.client.importing.batcher import BATCH_BYTES, BATCH_RECORDS, BATCH_TRANSACTIONS, are_enough
from neo.client.importing.imports import batches

from neo.client.exception import NEOStorageError, PrimaryLost, TransactionFailed
from neo.protocol.packets import Abort, Finish, HoldFinish, Vote, WhatBecameOf
from neo.protocol.types import ErrorCode

from .conversation import FIRST_TTID, Conversation, record
from .test_finish import past


def full(tid):
    """Return a transaction whose description fills a batch."""
    return tid, ' ', b'', bytes(BATCH_BYTES), b'', past(tid, 0)[-1]


class Restoring(Conversation):

    def __init__(self):
        super().__init__()
        self.storage, = self.up()
        self.last = None                # what was given for the one before

    def restore(self, tid):
        self.last = self.do('restore', past(tid, 0), self.last)
        return self.last

    def committed(self, *tids):
        """What is sent now are these, as one."""
        self.storage.votes(oids=(0,), records=tuple(
            record for tid in tids for record in past(tid, 0)[-1]))
        packet, answer = self.master.hears(Finish)
        assert [it.tid for it in packet.imposed] == [*tids]
        answer(Finish.Answer(packet.ttid, tids[-1]))


@pytest.fixture
def c():
    return Restoring()


def test_what_comes_meanwhile_is_committed_together(c):
    first, *others = [c.restore(tid) for tid in (5, 7, 9)]
    c.committed(5)
    assert first.result == 5 and not others[0].done
    c.committed(7, 9)
    assert [it.result for it in others] == [9, 9]


def test_what_comes_during_another_import_follows_it(c):
    c.import_batch([past(5, 0)])
    restored = c.restore(7)
    assert not restored.done
    c.committed(5)
    c.committed(7)
    assert restored.result == 7


@pytest.mark.parametrize('note, records, fitting', [
    (0, 0, BATCH_TRANSACTIONS), (60_000, 1, 17), (BATCH_BYTES // 2, 0, 2),
    (BATCH_BYTES // 2 + 1, 0, 1), (BATCH_BYTES + 1, 0, 1), (0, BATCH_RECORDS // 2, 2),
    (0, BATCH_RECORDS // 2 + 1, 1)])
def test_restores_have_the_limits_of_imports(c, note, records, fitting):
    last = c.restore(1)
    source = []
    for tid in range(2, fitting + 3):
        metadata = tid, ' ', b'', bytes(note), b''
        last = c.do('restore', (*metadata, past(tid, *range(records))[-1]), last)
        source.append((*metadata, [(oid, b'data', None) for oid in range(records)]))
    assert [len(it.batch.transactions) for it in c.client.imports.queue[1:]] == [fitting, 1]
    assert [len(batch) for batch in batches(source)] == [fitting, 1]


def test_storages_always_have_something_to_write():
    """And large ones do not fill the memory."""
    mb = 1 << 20
    assert [len(sizes) for sizes in ([mb] * n for n in range(6)) if not are_enough(sizes)] == [
        0, 1, 2, 3]
    assert not are_enough([100 * mb])
    assert are_enough([100 * mb, 100 * mb])


def test_there_is_no_gap_after_a_failure(c):
    """Neither what has waited behind it is committed, nor what comes before anybody has looked."""
    found = [c.restore(5), c.restore(7)]
    c.storage.votes()
    c.master.refuses(Finish, ErrorCode.REFUSED)
    found.append(c.restore(9))
    assert found[0].error is not None
    assert {type(it.error) for it in found[1:]} == {TransactionFailed}
    assert not c.client.transactions and not c.client.imports.queue


def test_a_failure_while_the_one_before_is_under_way(c):
    """Who restores looks at what waits, however it has ended."""
    first = c.restore(5)
    large = c.do('restore', full(7), first)
    c.storage.hears(Vote)
    c.storage.refuses(Vote, ErrorCode.FULL)
    following = c.do('restore', past(9, 0), large)
    assert not first.done and large.error is not None
    assert type(following.error) is TransactionFailed


# -- the primary is lost -------------------------------------------------------------------------
def large(c, *tids):
    """Restored transactions each of which is enough for an import."""
    found = []
    for tid in tids:
        found.append(c.do('restore', full(tid), found[-1] if found else None))
        c.gives_ids()
    return found


def lose(c, last_tid=0, **welcome):
    """… and there is another one."""
    c.master.breaks()
    c.wait(1)
    c.welcome(last_tid, term=2, **welcome)
    c.next_ttid = 2 << 43
    c.gives_ids()


def test_the_next_primary_imports_what_was_not_in_finish_when_one_leaves(c):
    found = large(c, 5, 7, 9)
    found.append(c.do('restore', past(11, 0), found[-1]))
    c.storage.votes()
    _, answer = c.master.hears(Finish)
    c.master.says(HoldFinish(), 1)
    c.storage.heard.clear()
    answer(Finish.Answer(FIRST_TTID, 5))
    assert found[0].result == 5 and (
        Finish not in [type(packet) for packet, _ in c.master.heard])
    lose(c, 5)
    c.storage = c.meet('S1')
    for tid in 7, 9, 11:
        c.committed(tid)
    assert [it.result for it in found] == [5, 7, 9, 11]


@pytest.mark.parametrize('committed', [True, False])
def test_what_was_in_finish_when_the_primary_died_is_looked_up_first(c, committed):
    """All others wait for that."""
    found = large(c, 5, 7, 9)
    c.storage.votes()
    c.master.hears(Finish)
    lose(c, 5 if committed else 0)
    c.storage, = c.catches_up([(5, (0,))]) if committed else [c.meet('S1')]
    for _ in range(2):
        c.storage.votes()
    _, answer = c.master.hears(WhatBecameOf, ttid=FIRST_TTID)
    assert not c.master.heard and not any(it.done for it in found)
    answer(WhatBecameOf.Answer(FIRST_TTID, 5 if committed else None))
    c.gives_ids()
    if committed:
        for tid in 7, 9:
            packet, answer = c.master.hears(Finish, imposed=((tid, (0,)),))
            answer(Finish.Answer(packet.ttid, tid))
    else:
        for _ in range(2):
            c.storage.hears(Abort)
        for tid in 5, 7, 9:
            c.committed(tid)
    assert [it.result for it in found] == [5, 7, 9]


def test_what_goes_before_may_be_missing_in_another_history(c):
    found = large(c, 5, 7)
    lose(c, history=b'o' * 16)
    assert type(found[0].error) is NEOStorageError and 'earlier state' in str(found[0].error)
    assert type(found[1].error) is TransactionFailed and not c.client.imports.queue


def test_primaries_that_are_lost_again_and_again(c):
    """Maybe by what is imported."""
    found = large(c, 5, 7)
    for term in range(2, 20):
        c.master.breaks()
        c.wait(1)
        c.welcome(term=term)
        c.next_ttid = term << 43
        c.gives_ids()
    assert type(found[0].error) is PrimaryLost and found[1].error is not None


@pytest.mark.parametrize('packed', [3, 4])
def test_data_that_are_elsewhere_too_come_again_if_a_pack_may_remove_them_there(c, packed):
    restored = record(0, None, tid=7)._replace(data_tid=4)
    found = c.do('restore', (7, ' ', b'', b'', b'', [restored]), None)
    c.storage.heard.clear()
    c.table = c.table.to_be_packed(packed)
    lose(c)
    sent, = c.meet('S1').hears(Vote)[0].records
    assert (sent.data, sent.data_tid) == ((None, 4) if packed < 4 else (b'data', None))
    assert not found.done
