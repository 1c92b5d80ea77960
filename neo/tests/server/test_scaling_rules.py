"""Which server may stay after a scale-down, and which volumes are emptied."""
from pathlib import Path
from typing import Any

import pytest

from ...cluster.table.partition_table import PartitionTable
from ...protocol.packets import DescribeCluster
from ...protocol.types import (Address, CellState, ClusterState, NodeInfo, NodeKind, NodeState,
                               PlaceState)
from ...server.members.membership import Member, Running, View, why_not_grow
from ...server.members.retired import FILE, Retired, RetiredNote
from ...server.scaling.rules import Site, loss, why_not_back_up, why_not_complete, why_not_stay
from ...server.volume import SavedCluster
from .test_membership import MASTERS, NEW, SILENT, SITE, member, old, stands, view

OWN = 'a', 10000
A, B, C = (letter * 16 for letter in (b'a', b'b', b'c'))
ALONE = SavedCluster(SITE, voters=('S1', 'M1'))
STATES = {'U': CellState.UP_TO_DATE, 'O': CellState.OUT_OF_DATE}


def server(host: str, **fields: Any) -> Member:
    return old(host, **{'identity': host.encode() * 16, **fields})


def three(**fields: Any) -> View:
    """`fields` are those of the first server."""
    return view(server('a', **fields), server('b'), server('c'))


def site(own_cells: str = 'UU', free: int = 0, nodes: dict[str, dict[str, Any]] | None = None,
         masters: str = 'M1 M2 M3', **table_fields: Any) -> Site:
    """The first of three servers has 100 bytes.  `nodes` has changes, by id."""
    rows = [{'S2': CellState.UP_TO_DATE, 'S3': CellState.UP_TO_DATE} for _ in own_cells]
    for row, letter in zip(rows, own_cells):
        if letter in STATES:
            row['S1'] = STATES[letter]
    table = PartitionTable(1, 1, 2, rows, masters.split()).amended(**table_fields)
    kinds = ('M', NodeKind.MASTER, 10000), ('S', NodeKind.STORAGE, 10010)
    found = [NodeInfo('%s%d' % (letter, number), kind, Address(host, port), NodeState.RUNNING,
                      '', host, '', '')
             for letter, kind, port in kinds for number, host in enumerate('abc', 1)]
    found = [node._replace(**(nodes or {}).get(node.id, {})) for node in found]
    description = DescribeCluster.Answer(ClusterState.RUNNING, '', 'main', SITE, 'M1', tuple(found),
                                         len(rows), table.pack(), 1, 1, (), ())
    return Site(OWN, three(free=free), description, 100)


# -- the server that stays ------------------------------------------------------------------------
def test_only_the_first_server_of_every_list_stays() -> None:
    assert not why_not_stay(OWN, three())
    assert 'run this command on a:10000' in why_not_stay(('b', 10000), three())
    reordered = view(server('a'), server('b', masters=MASTERS[::-1]))
    assert 'NEO_MASTERS of b begins with another' in why_not_stay(OWN, reordered)


@pytest.mark.parametrize('found, why', [
    (view(server('a'), SILENT, is_growing=True), 'still growing'),
    (view(server('a'), server('b', identity=None)), 'b runs an earlier release'),
    (view(server('a'), server('b', is_busy=True)), 'changing the server b'),
    (three(is_busy=True), 'changing the server a')])
def test_the_members_delay_a_scale_down(found: View, why: str) -> None:
    assert why in why_not_stay(OWN, found)


def test_an_empty_or_absent_member_does_not() -> None:
    assert not why_not_stay(OWN, view(server('a'), member('b'), SILENT))


@pytest.mark.parametrize('found, why', [
    (site(restoring=True), 'does not admit applications'),
    (site(nodes={'M1': {'state': NodeState.DOWN}}), 'its master is not running'),
    (site(masters='M2 M3'), 'its master is not running'),
    (site(nodes={'S1': {'state': NodeState.DOWN}}), 'its storage is not running'),
    (site(leaving=['S1']), 'being drained or dropped'),
    (site('..'), 'no copies yet'),
    (site(nodes={'S1': {'broken': (1,)}}), 'partition 1 on this server is damaged'),
    (site('UO'), 'catching up with partition 1'),
    (site('U.', free=119), 'enlarge its volume')])
def test_a_server_that_may_lack_data_does_not_stay(found: Site, why: str) -> None:
    assert why in why_not_complete(found)


def test_a_site_that_refuses_applications_is_not_scaled_down() -> None:
    found = site()
    found.description.refusal = object()        # type: ignore[assignment]
    assert 'may be outdated' in why_not_complete(found)


@pytest.mark.parametrize('found', [
    site(), site('U.', free=120), site('UO', leaving=['S2', 'S3']),
    site(nodes={'S2': {'broken': (1,)}, 'S3': {'state': NodeState.DOWN}})])
def test_a_server_stays_if_it_has_or_can_get_everything(found: Site) -> None:
    assert not why_not_complete(found)


@pytest.mark.parametrize('own, other, why', [
    (PlaceState.OWN, PlaceState.OWN, ''), (PlaceState.FREE, PlaceState.NONE, ''),
    (PlaceState.NONE, PlaceState.NONE, ''), (PlaceState.NONE, PlaceState.OWN, 'only b has'),
    (PlaceState.UNREADABLE, PlaceState.OWN, 'cannot continue'),
    (PlaceState.TAKEN, PlaceState.OWN, 'cannot continue')])
def test_the_site_keeps_its_backup(own: PlaceState, other: PlaceState, why: str) -> None:
    found = why_not_back_up(view(server('a', place=own), server('b', place=other)))
    assert why in found if why else not found


def test_masters_that_are_down_leave_first_and_pending_storages_have_left() -> None:
    found = site(nodes={'M3': {'state': NodeState.DOWN}, 'S2': {'state': NodeState.PENDING}})
    assert [node.id for node in found.other_masters] == ['M3', 'M2']
    assert [node.id for node in found.other_storages] == ['S3']


def test_the_question_names_every_volume_that_still_has_data() -> None:
    assert 'b and c would leave the cluster, and the data on their 2 volumes' in loss(site())
    with_silent_peers = site(nodes={'S2': {'address': None}})._replace(view=view(server('a')))
    assert 'b and c would' in loss(with_silent_peers)
    gone: dict[str, Any] = {'address': None, 'state': NodeState.PENDING}
    alone = site(nodes=dict.fromkeys(['M2', 'M3', 'S2', 'S3'], gone))
    stayed = server('a', retired=(B, C))
    assert 'the data on its volume' in loss(alone._replace(view=view(stayed, server('b'))))
    assert not loss(alone._replace(view=view(stayed, member('b'), SILENT)))


# -- the volumes that leave -----------------------------------------------------------------------
def test_a_volume_is_emptied_only_if_its_own_cluster_names_it() -> None:
    stayed = server('a', retired=(B,))
    assert stands(server('b'), stayed).is_retired
    assert stands(server('b'), stayed, cluster=Running(SITE, hosts=frozenset('a'))).is_retired
    assert not stands(server('c'), stayed).is_retired
    assert not stands(server('b'), server('a')).is_retired
    assert not stands(server('b', cluster_id=NEW), stayed).is_retired
    assert not stands(member('b'), stayed).is_retired


def test_a_volume_in_use_is_never_emptied() -> None:
    snapshot = server('a', retired=(B,))
    assert not stands(server('b'), snapshot, cluster=Running(SITE, hosts=frozenset('b'))).is_retired
    assert not stands(server('b', retired=(C,)), snapshot).is_retired


def test_a_volume_that_was_started_by_force_since_is_the_site() -> None:
    stayed = server('a', is_sole=True, retired=(B,), timeline=A)
    forced = server('b', is_sole=True, timeline=B, left_timelines=(A,))
    assert not stands(forced, stayed).is_retired
    assert stands(stayed, forced, cluster=Running(SITE, is_sole=True)).is_left_over


def test_a_forced_start_from_before_the_scale_down_keeps_no_volume() -> None:
    stayed = server('a', retired=(B,), timeline=C, left_timelines=(A, B))
    assert stands(server('b', timeline=B, left_timelines=(A,)), stayed).is_retired


def test_a_retired_volume_delays_the_growth_and_does_not_stop_the_site() -> None:
    stayed = server('a', is_sole=True, retired=(B,))
    facts: dict[str, Any] = {'is_growing': True, 'cluster': Running(SITE, is_sole=True)}
    assert not stands(stayed, server('b'), **facts).is_left_over
    assert stands(stayed, server('c'), **facts).is_left_over
    assert 'b has yet to empty' in why_not_grow(view(stayed, server('b'), **facts))
    assert not why_not_grow(view(stayed, member('b'), **facts))


def test_one_copy_is_no_surprise_after_a_scale_down() -> None:
    stayed = server('a', retired=(B,))
    assert not stands(stayed, member('b'), cluster=Running(SITE, primary='a')).problems
    assert view(stayed).is_scaled_down
    assert not view(stayed, is_growing=True).is_scaled_down
    assert not three().is_scaled_down


# -- the note -------------------------------------------------------------------------------------
@pytest.fixture
def note(tmp_path: Path) -> RetiredNote:
    note = RetiredNote(tmp_path)
    before = ALONE._replace(voters=('S1', 'S2', 'M1', 'M2'))
    note.add(before, {'M1', 'S1'}, Retired((B,), ('b',)))
    return note


@pytest.mark.parametrize('changes', [
    {'voters': ('S1', 'M1', 'M2')}, {'voters': ('S2', 'M1')}, {'voters': ('S1', 'M2')},
    {'id': NEW}, {'id': None, 'voters': ()}, {'left_timelines': (A,)}])
def test_the_note_counts_only_once_the_command_has_left_this_server_alone(
        note: RetiredNote, changes: dict[str, Any]) -> None:
    assert note.of(ALONE) == Retired((B,), ('b',))
    assert note.of(ALONE._replace(**changes)) == Retired()


def test_a_repeated_command_remembers_the_masters_that_are_gone(note: RetiredNote) -> None:
    note.add(ALONE, {'M1', 'S1'}, Retired((C, C), ('c', 'b')))
    assert note.of(ALONE) == Retired((C, B), ('c', 'b'))


def test_a_command_after_a_forced_start_does_not_revive_the_note(note: RetiredNote) -> None:
    forced = ALONE._replace(left_timelines=(A,))
    note.add(forced, {'M1', 'S1'}, Retired((C,), ('c',)))
    assert note.of(forced).identities == (C,)


@pytest.mark.parametrize('text', ['', '[]', '{}'])
def test_a_damaged_note_retires_nothing(note: RetiredNote, tmp_path: Path, text: str) -> None:
    (tmp_path / FILE).write_text(text)
    assert note.of(ALONE) == Retired()
