"""What a storage says that makes no sense harms nobody else."""
from __future__ import annotations

from neo.protocol.packets import ConditionChanged, DropStorage, Error, RequestTerm, WriteTable
from neo.protocol.types import MAX_TERM, MOST_TERMS_AHEAD, Copies, ErrorCode, RowCopy, Unfinished

from .conversation import Conversation, grant, running


def test_records_are_broken_in_rows_that_there_are_not() -> None:
    talk, (storage, _) = running(2)
    admin = talk.admin()
    storage.say(ConditionChanged('', (0, 777), (RowCopy(777, 'S1'),)))
    admin.say(DropStorage('S2'))
    refusal, _ = admin.take(Error)
    assert 'no other readable copy' in refusal.message and storage.open


def test_no_cluster_is_created_with_who_has_locked_something_in_other_rows() -> None:
    talk = Conversation(partitions=4, autostart=1)
    storage = talk.storage()
    grant(storage, unfinished=(Unfinished(1, 5, 5, (777,)),))
    assert not storage.hears(WriteTable) and 'has partitions that' in talk.node.status.reason


def test_terms_are_not_used_up_while_the_cluster_is_served() -> None:
    talk, (storage,) = running()
    assert talk.storage(term=MAX_TERM // 2).take(Error)[0].error == ErrorCode.REFUSED
    false = talk.storage(term=MOST_TERMS_AHEAD)
    false.reply(RequestTerm, False, MAX_TERM // 2, None, None, (), 0, 0, (), (), talk.now, None,
                Copies(0, (), ()))
    assert not false.open and storage.open and talk.node.term == 1
