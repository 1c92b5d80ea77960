"""Which out-of-date copies a forced start takes for whole (docs/design/floor.md)."""
from typing import Any

import pytest

from neo.cluster.notes.declared import LIFTED_FLOOR
from neo.cluster.table.floor import note_of
from neo.cluster.table.partition_table import PartitionTable
from neo.protocol.packets import ForceStart, WriteTable
from neo.protocol.types import MAX_TID, Cut, RowTid, Unfinished

from .conversation import OUT, UP, Conversation, grant_again
from .test_forcing import HISTORY, cells

NOTHING = MAX_TID               # is removed
AT_THE_FLOOR = {'S1': OUT, 'S2': OUT, 'S3': UP}
ELSEWHERE = {'S1': UP, 'S4': UP, 'S5': UP}


class Survivors:
    """S3 had the last readable copy of partition 0, and is lost.  Partition 1 has not needed it."""

    def __init__(self, first: dict[str, int] = AT_THE_FLOOR) -> None:
        self.talk = Conversation()
        self.table = cells(first, ELSEWHERE)._replace(replicas=2)
        self._ids = sorted({*first, *ELSEWHERE})
        self._storages: list[Any] = []

    def join(self, number: int, told: dict[int, int], **state: Any) -> None:
        state.setdefault('history', HISTORY)
        self._storages.append(self.talk.known(
            number, self._ids, table=self.table, last_tid=max(told.values(), default=0),
            told=tuple(RowTid(*mark) for mark in told.items()), **state))

    def join_behind(self, number: int, tid: int, filled: int, **state: Any) -> None:
        """It has heard of `tid`, and knows that its copy is complete only up to `filled`."""
        self.join(number, {0: tid, 1: 40}, complete=40, filled=(RowTid(0, filled),), **state)

    def join_unaware(self, complete: int, *locked: Unfinished) -> None:
        """S2 has not learned that it is out of date."""
        before = cells(AT_THE_FLOOR | {'S2': UP}, ELSEWHERE)._replace(ptid=4, replicas=2)
        self.join(2, {0: complete}, in_force=before, complete=complete, unfinished=locked)

    def force(self) -> tuple[tuple[str, ...], int]:
        """Return the readers of partition 0, and the tid above which all is removed."""
        for number in 4, 5:
            self.join(number, {1: 40}, complete=40)
        self.talk.admin().say(ForceStart())
        grant_again(*self._storages)
        table = PartitionTable.unpack(self._storages[0].last(WriteTable)[0].table)
        return tuple(table.readable[0]), table.cuts[-1].tid


def locked(tid: int, *partitions: int) -> Unfinished:
    return Unfinished(1000 + tid, tid, tid, partitions)


@pytest.mark.parametrize('older, readers', [(10, ('S2',)), (20, ('S1', 'S2'))])
def test_each_copy_with_the_last_commit_is_whole(older: int, readers: tuple[str, ...]) -> None:
    site = Survivors()
    site.join_behind(1, older, older)
    site.join_behind(2, 20, 20)
    assert site.force() == (readers, NOTHING)


def test_a_copy_that_has_only_heard_of_the_last_commit_is_not() -> None:
    site = Survivors()
    site.join_behind(1, 10, 10)
    site.join_behind(2, 20, 15)
    assert site.force() == (('S2',), 15)


def test_nor_is_one_that_lacks_a_commit_which_the_masters_remember() -> None:
    site = Survivors()
    site.talk.node.acknowledged.learn(HISTORY, [RowTid(0, 30)])
    site.join_behind(1, 10, 10)
    site.join_behind(2, 20, 20)
    assert site.force() == (('S2',), 20)


def test_nor_is_an_empty_one_although_no_commit_is_known() -> None:
    site = Survivors()
    site.join_behind(1, 0, 0)
    site.join_behind(2, 0, 20)
    assert site.force() == (('S2',), NOTHING)


def test_nor_is_one_of_another_timeline() -> None:
    site = Survivors()
    site.table = site.table._replace(cuts=(Cut(b'p' * 16, HISTORY, 30, 30, (), 2, 0),))
    site.join_behind(1, 10, 10)
    site.join_behind(2, 20, 20, history=b'p' * 16)
    assert site.force() == (('S2',), 20)


@pytest.mark.parametrize('first', [{'S1': OUT, 'S3': UP}, AT_THE_FLOOR])
def test_nothing_is_proved_if_only_one_storage_of_the_partition_is_there(
        first: dict[str, int]) -> None:
    site = Survivors(first)
    site.join_behind(1, 20, 20)
    assert site.force() == (('S1',), 20)


def test_nor_where_the_floor_is_lifted() -> None:
    site = Survivors()
    site.talk.node.notes.put(LIFTED_FLOOR, *note_of(PartitionTable.unpack(site.table), [0]))
    site.join_behind(1, 10, 10)
    site.join_behind(2, 20, 20)
    assert site.force() == (('S2',), 20)


# -- locked transactions --------------------------------------------------------------------------
@pytest.mark.parametrize('tid, kept', [(40, NOTHING), (41, 20)])
def test_a_locked_transaction_counts_if_the_other_partitions_have_it(tid: int, kept: int) -> None:
    site = Survivors()
    site.join_behind(1, 10, 10)
    site.join_unaware(20, locked(tid, 0, 1))
    assert site.force() == (('S2',), kept)


def test_no_later_one_counts_after_one_that_they_lack() -> None:
    site = Survivors()
    site.join_behind(1, 10, 10)
    site.join_unaware(20, locked(42, 0), locked(41, 0, 1))
    assert site.force() == (('S2',), 20)


def test_none_counts_on_a_storage_that_knew_that_it_was_behind() -> None:
    site = Survivors()
    site.join_behind(1, 10, 10)
    site.join_behind(2, 15, 15, unfinished=(locked(30, 0),))
    assert site.force() == (('S2',), 15)


def test_nor_on_one_that_is_sure_of_nothing() -> None:
    site = Survivors()
    site.join_behind(1, 10, 10)
    site.join_unaware(0, locked(30, 0))
    assert site.force() == (('S1',), 10)
