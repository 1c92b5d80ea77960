"""Which out-of-date copies a forced start takes for whole (docs/design/floor.md)."""
from typing import Any

import pytest

from neo.cluster.notes.declared import EXPOSED_COMMITS, LIFTED_FLOOR, ExposedCommit
from neo.cluster.table.floor import note_of
from neo.cluster.table.partition_table import PartitionTable
from neo.master.floor import COMPLETE
from neo.protocol.packets import ForceStart, WriteTable
from neo.protocol.types import MAX_TID, CellState, Cut, LastRead, RowTid, Unfinished

from .conversation import OUT, UP, Conversation, grant_again
from .test_forcing import HISTORY, cells

NOTHING = MAX_TID               # is removed
AT_THE_FLOOR = {'S1': OUT, 'S2': OUT, 'S3': UP}
ELSEWHERE = {'S1': UP, 'S4': UP, 'S5': UP}
EARLIER, LAST, NEVER = (3, 3), (3, 4), (0, 0)       # the table in which a copy was last readable


class Survivors:
    """S3 had the last readable copy of partition 0, and is lost.  Partition 1 has not needed it,
    and has a commit at 40."""

    def __init__(self, first: dict[str, int] = AT_THE_FLOOR) -> None:
        self.talk = Conversation()
        self.notes = self.talk.node.notes
        self.table = cells(first, ELSEWHERE)._replace(replicas=2)
        self.exposed: list[ExposedCommit] = [COMPLETE]
        self._ids = sorted({*first, *ELSEWHERE})
        self._storages: list[Any] = []

    def join(self, number: int, told: dict[int, int], **state: Any) -> None:
        state.setdefault('history', HISTORY)
        self._storages.append(self.talk.known(
            number, self._ids, table=self.table, last_tid=max(told.values(), default=0),
            told=tuple(RowTid(*mark) for mark in told.items()), **state))

    def join_behind(self, number: int, filled: int, key: tuple[int, int] | None,
                    end: int | None = None, **state: Any) -> None:
        """Its copy is surely complete up to `filled`, and had all up to `end` in that table."""
        last_read = () if key is None else (LastRead(*key, filled if end is None else end,
                                                     (0,)),)
        self.join(number, {0: filled, 1: 40}, complete=40, filled=(RowTid(0, filled),),
                  last_read=last_read, **state)

    def force(self, *unfinished: Unfinished) -> tuple[tuple[str, ...], int]:
        """Return the readers of partition 0, and the tid above which all is removed."""
        for number in 4, 5:
            self.join(number, {1: 40}, complete=40, unfinished=unfinished)
        self.notes.put(EXPOSED_COMMITS, *self.exposed)
        self.talk.admin().say(ForceStart())
        grant_again(*self._storages)
        table = PartitionTable.unpack(self._storages[0].last(WriteTable)[0].table)
        return tuple(table.readable[0]), table.cuts[-1].tid


def behind_in_turn(first: dict[str, int] = AT_THE_FLOOR, end: int = 20, **state: Any) -> Survivors:
    site = Survivors(first)
    site.join_behind(1, 10, EARLIER)
    site.join_behind(2, 20, LAST, end, **state)
    return site


def locked(tid: int, *partitions: int) -> Unfinished:
    return Unfinished(1000 + tid, tid, tid, partitions)


@pytest.mark.parametrize('key, readers', [(EARLIER, ('S2',)), (NEVER, ('S2',)),
                                          (LAST, ('S1', 'S2'))])
def test_each_copy_that_was_readable_last_is_whole(key: tuple[int, int],
                                                   readers: tuple[str, ...]) -> None:
    site = Survivors()
    site.join_behind(1, 20, key)
    site.join_behind(2, 20, LAST)
    assert site.force() == (readers, NOTHING)


@pytest.mark.parametrize('keys', [(None, LAST), (NEVER, NEVER)])
def test_none_is_if_that_copy_is_unknown(keys: tuple[Any, Any]) -> None:
    site = Survivors()
    site.join_behind(1, 10, keys[0])
    site.join_behind(2, 20, keys[1])
    assert site.force() == (('S2',), 20)


def test_nor_if_another_storage_knows_no_committed_table() -> None:
    site = Survivors()
    site.join_behind(1, 10, None, was_in_force=False)
    site.join_behind(2, 20, LAST)
    assert site.force() == (('S2',), 20)


def test_nor_if_another_copy_was_found_wrong() -> None:
    site = behind_in_turn(AT_THE_FLOOR | {'S1': int(CellState.CORRUPTED)})
    assert site.force() == (('S2',), 20)


def test_nor_if_another_storage_of_the_partition_is_missing() -> None:
    site = Survivors()
    site.join_behind(1, 20, LAST)
    assert site.force() == (('S1',), 20)


def test_nor_where_the_floor_is_lifted() -> None:
    site = behind_in_turn()
    site.notes.put(LIFTED_FLOOR, *note_of(PartitionTable.unpack(site.table), [0]))
    assert site.force() == (('S2',), 20)


@pytest.mark.parametrize('remembered, kept', [(20, NOTHING), (30, 20)])
def test_nor_if_it_lacks_a_commit_which_the_masters_remember(remembered: int, kept: int) -> None:
    site = Survivors()
    site.talk.node.acknowledged.learn(HISTORY, [RowTid(0, remembered)])
    site.join_behind(1, 10, EARLIER)
    site.join_behind(2, 20, LAST)
    assert site.force() == (('S2',), kept)


@pytest.mark.parametrize('filled, end, outcome', [(0, 20, (('S1',), 10)), (15, 0, (('S2',), 15))])
def test_nor_if_it_is_replicated_from_scratch(filled: int, end: int, outcome: Any) -> None:
    site = Survivors()
    site.join_behind(1, 10, EARLIER)
    site.join_behind(2, filled, LAST, end)
    assert site.force() == outcome


def test_nor_if_it_is_of_another_timeline() -> None:
    site = Survivors()
    site.table = site.table._replace(cuts=(Cut(b'p' * 16, HISTORY, 30, 30, (), 2, 0),))
    site.join_behind(1, 10, EARLIER)
    site.join_behind(2, 20, LAST, history=b'p' * 16)
    assert site.force() == (('S2',), 20)


# -- transactions that a recovery at the floor has kept -------------------------------------------
def test_a_copy_reaches_only_its_own_end_if_they_are_unknown() -> None:
    site = behind_in_turn(end=25)
    site.exposed = []
    assert site.force() == (('S2',), 25)


@pytest.mark.parametrize('exposed, kept', [
    ([(20, 10, 0)], NOTHING), ([(50, 40, 1)], NOTHING), ([(50, 40, 0)], 40),
    ([(30, 15, 0), (50, 40, 0)], 20)])
def test_it_reaches_the_first_one_that_it_lacks(exposed: list[Any], kept: int) -> None:
    site = behind_in_turn()
    site.exposed += map(ExposedCommit._make, exposed)
    assert site.force() == (('S2',), kept)


@pytest.mark.parametrize('remembered, kept', [(30, 20), (50, 40)])
def test_the_masters_may_remember_that_one(remembered: int, kept: int) -> None:
    site = Survivors()
    site.talk.node.acknowledged.learn(HISTORY, [RowTid(0, remembered)])
    site.join_behind(1, 10, EARLIER)
    site.join_behind(2, 20, LAST)
    site.exposed.append(ExposedCommit(50, 40, 0))
    assert site.force() == (('S2',), kept)


# -- locked transactions --------------------------------------------------------------------------
@pytest.mark.parametrize('transactions, end, kept', [
    ([locked(40, 0, 1)], 40, 40),
    ([locked(41, 0, 1)], 41, 20),                   # partition 1 lacks it
    ([locked(30, 0), locked(41, 0, 1), locked(42, 0)], 42, 30),
    ([locked(41, 0, 1)], 30, 30)])                  # it was locked after the end
def test_the_end_is_before_a_locked_transaction_that_a_readable_copy_lacks(
        transactions: list[Unfinished], end: int, kept: int) -> None:
    site = behind_in_turn(end=end, unfinished=tuple(transactions))
    site.exposed = []
    assert site.force() == (('S2',), kept)


def test_it_is_enough_that_the_readable_copies_have_locked_it() -> None:
    site, both = Survivors(), locked(41, 0, 1)
    site.join_behind(1, 10, EARLIER, unfinished=(both,))
    site.join_behind(2, 20, LAST, 41, unfinished=(both,))
    site.exposed = []
    assert site.force(both) == (('S2',), 41)
