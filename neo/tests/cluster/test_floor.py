"""The floor of two copies as pure functions, and what monitoring makes of it."""
from typing import Any

import pytest

from neo.admin import web
from neo.admin.own_server import why_not_up_to_date
from neo.cluster.balancing.topology import default_replicas
from neo.cluster.monitoring import health, summary
from neo.cluster.monitoring.may_stop import why_not_stop
from neo.cluster.notes.bitmaps import BITS, bitmap, members
from neo.cluster.notes.declared import LiftedFloor
from neo.cluster.table import floor
from neo.cluster.table.partition_table import PartitionTable
from neo.commands.summary import summary_lines
from neo.protocol.limits import MAX_PARTITIONS, NOTE_NUMBERS
from neo.protocol.types import NO_PACK, Address, Cell, CellState, Cut, Floor, Table

from .test_health import described

APPLIES = Floor((), False)
STATES = {'U': CellState.UP_TO_DATE, 'O': CellState.OUT_OF_DATE, 'F': CellState.FEEDING}
FORCED = Cut(b'h' * 16, b'f' * 16, 5, 9, (b'i' * 16,), 0, 0)
FORCED_AGAIN = FORCED._replace(former=FORCED.history, history=b'g' * 16)
TRUNCATED = Cut(FORCED.history, b't' * 16, 5, 9, (), 0, 0)
WAITING = 'commits wait for a second copy of partition 0, until S2 or S3 is up to date'


def table_of(partitions: str, replicas: int = 2, cuts: tuple[Cut, ...] = ()) -> PartitionTable:
    """A word for each partition, with a letter for each storage."""
    rows = tuple(tuple(Cell('S%d' % number, int(STATES[letter]))
                       for number, letter in enumerate(letters, 1) if letter != '.')
                 for letters in partitions.split())
    return PartitionTable.unpack(Table(1, 1, replicas, rows, (), cuts, 0, NO_PACK))


def note_of(table: PartitionTable, *lifted: int) -> LiftedFloor | None:
    return next(iter(floor.note_of(table, lifted)), None)


@pytest.mark.parametrize('labels, replicas', [
    ('', 0), ('a a a', 0), ('a a b', 1), ('a b c', 2), ('z/a z/b z/c z/d', 2)])
def test_each_machine_gets_a_copy_up_to_three(labels: str, replicas: int) -> None:
    assert default_replicas(labels.split()) == replicas


def test_a_note_can_list_any_partitions() -> None:
    subset = {0, BITS - 1, BITS, MAX_PARTITIONS - 1}
    numbers = bitmap(subset, MAX_PARTITIONS)
    assert members(numbers, MAX_PARTITIONS) == subset and len(numbers) <= NOTE_NUMBERS
    assert members(numbers[:1], MAX_PARTITIONS) == {0, BITS - 1}
    assert members(numbers, 1) == {0}


# -- where it applies -----------------------------------------------------------------------------
def test_two_copies_have_no_floor() -> None:
    table = table_of('UOO', replicas=1)
    assert floor.floor_of(table, None) is None
    assert floor.copies_needed(table, None) == [1]
    assert not floor.waiting_partitions(table, None) and not floor.waiting_text(table, None)


def test_without_the_note_it_applies_everywhere() -> None:
    table = table_of('UOO UUO UUU')
    assert floor.floor_of(table, None) == APPLIES and note_of(table) is None


def test_it_is_lifted_only_until_three_copies_are_readable() -> None:
    table = table_of('UOO UUO UUU UUFO UOO')
    assert floor.floor_of(table, note_of(table, 0, 1, 2, 3)) == Floor((0, 1), False)


def test_one_lifted_partition_of_many_is_noted() -> None:
    table = table_of('UOO ' * 2 * BITS)
    assert floor.floor_of(table, note_of(table, BITS)) == Floor((BITS,), False)


@pytest.mark.parametrize('noted, cuts, lifted', [
    ((), (FORCED,), (0,)), ((FORCED,), (FORCED,), ()), ((), (TRUNCATED,), ()),
    ((), (FORCED, TRUNCATED), (0,)), ((FORCED,), (FORCED, TRUNCATED), ()),
    ((FORCED,), (FORCED, FORCED_AGAIN), (0,)), ((FORCED,), (), ())])
def test_each_forced_start_lifts_it_once(noted: tuple[Cut, ...], cuts: tuple[Cut, ...],
                                         lifted: tuple[int, ...]) -> None:
    note = note_of(table_of('UUU UUU', cuts=noted))
    assert floor.floor_of(table_of('UOO UUU', cuts=cuts), note) == Floor(lifted, False)


def test_which_commits_wait_and_for_which_storages() -> None:
    table, lifted = table_of('UOO UU.O U..O'), Floor((2,), False)
    assert floor.copies_needed(table, lifted) == [2, 2, 1]
    assert floor.waiting_partitions(table, lifted) == {0}
    assert floor.waiting_partitions(table, lifted._replace(holds_all=True)) == {0, 1, 2}
    assert floor.waiting_text(table, lifted) == WAITING
    assert floor.waiting_text(table_of('U'), APPLIES) == WAITING.partition(',')[0]


# -- monitoring -----------------------------------------------------------------------------------
def site(away: str = '', **options: Any) -> Any:
    """Describe three copies of one partition, without the storages that are `away`."""
    options = {'rows': 'S1 S2 S3', 'down': away, 'behind': away, 'floor': APPLIES} | options
    return described(replicas=2, **options)


def change(description: Any, id: str, **fields: Any) -> None:
    description.nodes = tuple(node._replace(**fields) if node.id == id else node
                              for node in description.nodes)


@pytest.mark.parametrize('away, where, storages', [
    ('', APPLIES, 1), ('S3', APPLIES, 0), ('S2 S3', APPLIES, 0),
    ('', None, 2), ('S3', Floor((0,), False), 1)])
def test_may_lose_counts_the_floor(away: str, where: Floor | None, storages: int) -> None:
    found = summary.may_lose(site(away, floor=where))
    assert found is not None and found['storages'] == storages


def test_a_machine_with_two_of_three_copies_may_not_be_lost() -> None:
    description = site()
    change(description, 'S3', topology='machine 2')
    assert summary.may_lose(description) == {'storages': 1, 'machines': 0}


@pytest.mark.parametrize('away, where, why', [
    ('', APPLIES, None), ('S3', Floor((0,), False), None),
    ('S3', APPLIES, 'without S2, commits would wait for a second copy of partition 0')])
def test_may_stop_counts_the_floor(away: str, where: Floor, why: str | None) -> None:
    assert why_not_stop(site(away, floor=where), 'S2') == why


def test_a_storage_without_a_readable_copy_there_may_stop() -> None:
    assert why_not_stop(site('S3', rows='S1 S2 S3,S1 S2 S4'), 'S4') is None


def test_where_the_floor_is_lifted_one_copy_is_no_redundancy() -> None:
    description = site('S2 S3', floor=Floor((0,), False))
    assert 'no redundancy is left' in health.check(description)[1]


def test_one_missing_copy_is_a_warning() -> None:
    description = site('S3')
    status, text = health.check(description)
    assert status == health.WARNING and 'one more failure would stop commits' in text
    assert summary.summary(description)['floor'] is None
    assert web.ready(description, None, {})[2] == 200


def test_commits_that_wait_are_critical() -> None:
    description = site('S2 S3')
    advice = WAITING + '. To commit on one disk instead, run `neoctl set replicas 1`'
    status, text = health.check(description)
    assert status == health.CRITICAL and advice in text and 'one more failure' not in text
    assert summary.summary(description)['floor'] == {'partitions': [0], 'text': advice}
    assert WAITING in ' '.join(' '.join(summary_lines(description)).split())
    text, _, code = web.ready(description, None, {})
    assert code == 503 and WAITING in text


def test_the_advice_asks_for_no_more_copies_than_there_are_storages() -> None:
    assert summary.summary(site(rows='S1'))['floor']['text'].endswith('set replicas 0`')


@pytest.mark.parametrize('away, why', [('S3', None), ('S2 S3', WAITING)])
def test_a_rolling_update_waits_at_the_floor(away: str, why: str | None) -> None:
    description = site(away)
    for id in 'M1', 'S1':
        change(description, id, address=Address('db1', 10000))
    assert why_not_up_to_date(description, 'db1') == why
