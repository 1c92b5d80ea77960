"""What a storage that returns out of date keeps of the transactions that it has only locked."""
from typing import Any

import pytest

from neo.protocol.limits import ABSENT_GRACE
from neo.protocol.packets import (ClusterStateChanged, Error, Fill, Lock, Settle, Unlock,
                                  WhatBecameOf, WriteTable)
from neo.protocol.types import (NO_PACK, Cell, CellState, ClusterState, ErrorCode, Table,
                                Unfinished)

from .conversation import Conversation, begin, finish, grant_again, table, write_all

LAST_TOLD = 900
FIRST, SECOND = Unfinished(51, 700, 700, (0,)), Unfinished(50, 790, 800, (0, 1))
CELLS = Cell('S1', CellState.UP_TO_DATE), Cell('S2', CellState.OUT_OF_DATE)
NEWEST = Table(3, 6, 1, (CELLS, CELLS), (), (), 0, NO_PACK)


class Return:
    """S1 has continued alone.  S2 returns with these locks, during the recovery or after it."""

    def __init__(self, *locked: Unfinished, is_early: bool = False) -> None:
        self.talk = Conversation()
        self.current = self.talk.known(1, table=NEWEST, told=[(0, LAST_TOLD), (1, LAST_TOLD)],
                                       last_tid=LAST_TOLD)
        if is_early:
            self._arrive(locked)
        self.talk.wait(ABSENT_GRACE)
        write_all(self.current, *[self.late] if is_early else [])
        self.current.reply(Settle, LAST_TOLD)
        assert self.talk.node.phase == ClusterState.RUNNING
        if not is_early:
            self._arrive(locked)
        write_all(self.current, self.late)

    def _arrive(self, locked: tuple[Unfinished, ...]) -> None:
        self.late = self.talk.known(2, table=NEWEST, in_force=table('S1', 'S2'), complete=600,
                                    last_tid=800, told=[(0, 600), (1, 600)], unfinished=locked)

    def answer(self, *tids: int | None) -> None:
        for tid in tids:
            question, request_id = self.current.take(WhatBecameOf)
            self.current.say(WhatBecameOf.Answer(question.ttid, tid), request_id)

    def heard(self, *kinds: type) -> list[Any]:
        return [packet for packet, _ in self.late.heard if type(packet) in kinds]

    def kept(self) -> tuple[Unfinished, ...]:
        settle, *unlocks = self.heard(Settle, Unlock)
        assert [unlock.ttid for unlock in unlocks] == [kept.ttid for kept in settle.keep]
        return tuple(settle.keep)


@pytest.mark.parametrize('is_early', [False, True])
def test_it_serves_only_once_all_outcomes_are_known(is_early: bool) -> None:
    site = Return(SECOND, FIRST, is_early=is_early)
    site.answer(700)
    assert not site.heard(Settle, Fill)
    assert ClusterState.RUNNING not in [packet.state for packet in site.heard(ClusterStateChanged)]
    site.answer(800)
    assert site.kept() == (FIRST, SECOND)
    assert site.heard(Fill)


@pytest.mark.parametrize('tids, kept', [((700, None), (FIRST,)), ((700, 801), (FIRST,)),
                                        ((None, 800), ())])
def test_it_keeps_what_was_committed_under_the_same_tid_up_to_the_first_gap(
        tids: tuple[int | None, ...], kept: tuple[Unfinished, ...]) -> None:
    site = Return(FIRST, SECOND)
    site.answer(*tids)
    assert site.kept() == kept


@pytest.mark.parametrize('tid, is_kept', [(LAST_TOLD, True), (LAST_TOLD + 1, False)])
def test_it_keeps_nothing_that_is_not_yet_acknowledged(tid: int, is_kept: bool) -> None:
    site = Return(Unfinished(50, tid, tid, (0,)))
    site.answer(tid)
    assert bool(site.kept()) == is_kept


def test_it_drops_what_a_corrupt_copy_cannot_tell_of() -> None:
    site = Return(FIRST)
    _, request_id = site.current.take(WhatBecameOf)
    site.current.say(Error(ErrorCode.BROKEN_DATA, 'corrupt'), request_id)
    assert site.kept() == () and site.current.open


def test_a_table_that_is_written_meanwhile_repeats_no_question_and_is_awaited() -> None:
    site = Return(FIRST)
    tables = site.talk.node.tables
    for holders in [site.current, site.late], [site.current]:
        tables.write(tables.newest.next())
        site.talk.act()
        write_all(*holders)
    site.answer(700)
    assert not site.current.hears(WhatBecameOf)
    assert site.late.hears(WriteTable) and not site.heard(Settle)
    write_all(site.late)
    assert site.kept() == (FIRST,)


def test_a_storage_may_leave_before_the_answer() -> None:
    site = Return(FIRST)
    site.late.leave()
    site.answer(700)
    assert not site.heard(Settle) and site.talk.node.phase == ClusterState.RUNNING


def test_it_keeps_nothing_that_is_still_being_locked() -> None:
    site = Return()
    site.late.leave()
    client = site.talk.client()
    write_all(site.current)
    ttid = begin(client)
    finish(client, ttid, [site.current], oids=(0,))
    tid = site.talk.node.serving.transactions.last_given
    assert site.current.hears(Lock)
    site._arrive((Unfinished(ttid, tid, tid, (0,)),))
    write_all(site.current, site.late)
    site.answer(tid)
    assert site.kept() == ()


@pytest.mark.parametrize('first_answer', [(), (None,)], ids=['unanswered', 'answered'])
def test_the_next_term_asks_again(first_answer: tuple[None, ...]) -> None:
    site = Return(FIRST)
    site.answer(*first_answer)
    newest = site.talk.node.tables.newest.pack()
    site.talk.node.begin_again('a test')
    site.talk.act()
    site.talk.wait(ABSENT_GRACE)
    for storage in site.current, site.late:
        storage.has = newest, newest, *storage.has[2:]
        grant_again(storage)
        storage.heard[:] = [it for it in storage.heard if type(it[0]) is WriteTable]
    write_all(site.current, site.late)
    site.current.reply(Settle, LAST_TOLD)
    write_all(site.current, site.late)
    site.answer(700)
    assert site.kept() == (FIRST,)
