"""A database has the format of the former release, unless that would miss something in it."""
from typing import Any

import pytest

from neo.cluster.table.stored import of_stored, stored
from neo.protocol import limits
from neo.protocol.types import Cut, Dispute, ErrorCode, Table, Upstream
from neo.simulation.engine.memory import MemoryEngine
from neo.storage.state import FORMATS, OBSTACLES, State

from .script import CLUSTER, HISTORY, TTID, Script, record, table

CUT = Cut(HISTORY, b'n' * 16, 5, 9, ())
TABLE = table()._replace(cuts=(CUT,))
FORMER_TABLE = (*TABLE[:5], (CUT[:5],), *TABLE[6:8])
NEWER: list[tuple[dict[str, Any], str]] = [
    ({'collects': False}, 'pack-gc is false'),
    ({'leaving': ('S1',)}, 'a storage is drained or being dropped'),
    ({'leaving': ('S1',), 'drained': ('S1',)}, 'a storage is drained or being dropped'),
    ({'disputes': (Dispute(0, None, 0, 9),)}, 'copies differ'),
    ({'upstream': Upstream('paris', b'p' * 16, b'h' * 16, None, None)}, 'the cluster is or was'),
    ({'cuts': (CUT._replace(term=1, packed=3),)}, 'the cluster was truncated')]
CAN = 'the former release can open this database'
CAN_NOT = "the former release can open this database; NEO 2.0 cannot: "


def member(said: list[str]) -> tuple[MemoryEngine, State]:
    engine = MemoryEngine()
    state = State(engine, CLUSTER, b'i' * 16, said.append)
    state.put(table=TABLE, in_force=TABLE)
    return engine, state


def is_former(engine: MemoryEngine) -> bool:
    return [engine.get(name) for name in ('format', 'table', 'in_force')] == [
        FORMATS[1], FORMER_TABLE, FORMER_TABLE]


def test_all_that_is_new_is_thought_of() -> None:
    """Who adds a field or a value decides whether the former release may ignore it."""
    assert {name for name, kind in Table.FIELDS.items() if kind.is_new} == {     # type: ignore
        name for changes, _ in NEWER for name in changes} - {'cuts'} | {
            'restoring', 'run', 'policies', 'pruned', 'rebuild', 'maintenance', 'site', 'listed'}
    assert Cut._fields[5:] == ('term', 'packed')
    assert State.NAMES.keys() - OBSTACLES.keys() == {'origins', 'passed', 'marked', 'unmarked'} | {
        'behind', 'pack_bases', 'pack_stage', 'pruning',
        'format', 'cluster', 'cluster_id', 'history', 'identity', 'id', 'partitions', 'term',
        'candidate', 'table', 'members', 'in_force', 'oid_mark', 'leftovers', 'corrupted',
        'claimed', 'packed', 'packing', 'cells_packed', 'cells'}


@pytest.mark.parametrize('changes, why', NEWER)
def test_while_either_table_says_more(changes: dict[str, Any], why: str) -> None:
    said: list[str] = []
    engine, state = member(said)
    assert is_former(engine) and not said
    newer = TABLE._replace(**changes)
    assert of_stored(stored(newer)) == newer
    for values in {'table': newer}, {'in_force': newer}, {'table': TABLE}:
        state.put(**values)
        assert engine.get('format') == FORMATS[2]
        again = State(engine, CLUSTER, None)
        assert (again.table, again.in_force) == (state.table, state.in_force)
    assert len(said) == 1 and said[0].startswith(CAN_NOT + why)
    state.put(in_force=TABLE)
    assert is_former(engine) and said[1:] == [CAN]


@pytest.mark.parametrize('name, value', [('broken', ((12, 1),)), ('unnamed', (1,)),
                                         ('doubted', ((1, 12),))])
def test_while_a_copy_is_not_whole(name: str, value: Any) -> None:
    said: list[str] = []
    engine, state = member(said)
    state.put(**{name: value})
    assert engine.get('format') == State(engine, CLUSTER, None).format == FORMATS[2]
    state.put(**{name: ()})
    assert is_former(engine) and said == [CAN_NOT + OBSTACLES[name][0], CAN]


def test_while_a_restore_has_not_finished() -> None:
    engine, state = member([])
    restoring = TABLE._replace(restoring=True)
    state.put(table=restoring)
    assert engine.get('format') == FORMATS[3] and State(engine, CLUSTER, None).table == restoring
    state.put(table=TABLE)
    assert is_former(engine)


def test_to_have_caught_up_is_no_obstacle() -> None:
    engine, state = member([])
    state.put(origins=((0, 'S2', 5, 9),))
    assert is_former(engine)


def test_a_permanent_obstacle_is_logged_once_and_alone() -> None:
    said: list[str] = []
    _, state = member(said)
    said.clear()
    for changes in {}, {'collects': False}, {'restoring': True}:
        state.put(table=TABLE._replace(pruned=5, **changes))
    assert said == [CAN + '; NEO 2.1 cannot: packs have removed transaction metadata']


def test_a_broken_record_and_the_format_are_durable_together() -> None:
    script: Any = Script()
    master = script.serve()
    client = script.client()
    script.commit(client, master, TTID, 10, record(1))
    script.engine.broken.add((10, 1))
    assert client.load(1).error == ErrorCode.BROKEN_DATA
    script.wait(limits.LAZY_COMMIT + 1)
    engine = script.engine.reopened()
    assert (engine.get('format'), engine.get('broken')) == (FORMATS[2], ((10, 1),))


@pytest.mark.parametrize('broken', [(), ((12, 1),)])
def test_one_that_has_the_new_format_without_need(broken: Any) -> None:
    engine, _ = member([])
    for name, value in ('format', FORMATS[2]), ('table', TABLE), ('in_force', TABLE), (
            'broken', broken):
        engine.put(name, value)
    state = State(engine, CLUSTER, None)
    assert state.table == state.in_force == TABLE and is_former(engine) == (not broken)
    state.put(broken=())
    assert is_former(engine)
