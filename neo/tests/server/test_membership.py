"""`standing` and the other pure rules about the members of a list."""
from dataclasses import replace
from typing import Any

import pytest

from ...protocol.types import Address, PlaceState, ServerState
from ...server.members.membership import (Absent, Member, Running, Standing, View, has_grown,
                                          has_lost_majority, standing, why_not_grow,
                                          why_not_together)

SITE, NEW, THIRD = b'site' * 4, b'new!' * 4, b'3rd!' * 4
MASTERS = tuple(Address(host, 10000) for host in 'abc')
EMPTY = ServerState('main', MASTERS, cluster_id=None, copies=0, is_sole=False, awaits_restore=True,
                    is_growing=False, place=PlaceState.UNKNOWN, directory='', is_busy=False,
                    is_held=False, set_aside='', obstacle='', size=0, free=0)
SILENT = Absent('c', 'timed out')


def member(host: str, is_running: bool = False, **fields: Any) -> Member:
    state = EMPTY._replace(**fields)
    return Member(host, state, is_running, admits=is_running and not state.awaits_restore)


def new(host: str, place: PlaceState = PlaceState.FREE) -> Member:
    """Return a member of a cluster that has admitted no application yet."""
    return member(host, True, cluster_id=NEW, place=place)


def old(host: str, is_running: bool = True, **fields: Any) -> Member:
    return member(host, is_running, **{'cluster_id': SITE, 'awaits_restore': False, **fields})


def view(own: Member, *others: Member | Absent, is_growing: bool = False, **fields: Any) -> View:
    own = own._replace(state=own.state._replace(is_growing=is_growing))
    return View(own, tuple(other for other in others if isinstance(other, Member)),
                tuple(other for other in others if isinstance(other, Absent)), **fields)


def stands(own: Member, *others: Member | Absent, **fields: Any) -> Standing:
    return standing(view(own, *others, **fields), 'mkdir aside')


# -- a new cluster --------------------------------------------------------------------------------
@pytest.mark.parametrize('host', 'abc')
@pytest.mark.parametrize('place, refusal', [
    (PlaceState.NONE, None), (PlaceState.FREE, None), (PlaceState.UNKNOWN, ''),
    (PlaceState.UNREADABLE, 'the server %s, which may have the site, cannot be read'),
    (PlaceState.TAKEN, 'the site is in the backup of the server %s')])
def test_a_new_cluster_opens_only_if_no_backup_may_have_a_site(host: str, place: PlaceState,
                                                               refusal: str | None) -> None:
    members = [new(name, place if name == host else PlaceState.FREE) for name in 'abc']
    found = stands(*members, cluster=Running(NEW))
    assert found.has_site == (refusal is None)
    assert refusal % host in found.refusal if refusal else not found.refusal


def test_a_new_cluster_waits_for_every_member() -> None:
    found = stands(new('a'), new('b'), SILENT, cluster=Running(NEW))
    assert not found.has_site and 'the server c does not answer (timed out)' in found.refusal
    outsider = member('c', place=PlaceState.NONE)
    assert stands(new('a'), new('b'), outsider, cluster=Running(NEW)) == Standing()


@pytest.mark.parametrize('cluster', [None, Running(SITE, has_data=True, admits=True)])
def test_nothing_is_decided_while_its_own_cluster_is_not_running(cluster: Running | None) -> None:
    assert stands(new('a'), new('b'), new('c'), cluster=cluster) == Standing()
    assert stands(new('a'), new('b', PlaceState.TAKEN), new('c'), cluster=cluster) == Standing()


def test_a_migration_does_not_open_a_new_cluster_beside_a_site() -> None:
    migrated = Running(NEW, has_data=True)
    taken = new('a', PlaceState.TAKEN)
    assert not stands(taken, new('b'), new('c'), cluster=migrated).has_site
    assert not stands(taken, SILENT, SILENT, cluster=migrated, is_growing=True).has_site


def test_a_server_that_is_yet_to_grow_goes_by_its_own_backup() -> None:
    assert stands(new('a'), member('b'), SILENT, cluster=Running(NEW), is_growing=True).has_site


# -- a new volume in a site -----------------------------------------------------------------------
def test_a_new_volume_has_the_site_once_it_belongs_to_its_cluster() -> None:
    site = Running(SITE, has_data=True, admits=True)
    assert not stands(member('a', place=PlaceState.OWN), old('b'), old('c'), cluster=site).has_site
    joined = member('a', cluster_id=SITE, place=PlaceState.TAKEN)
    closed = Running(SITE)
    assert stands(joined, old('b'), SILENT, cluster=closed).has_site
    assert not stands(joined, old('b', False), SILENT).has_site
    assert not stands(joined, old('b', False, cluster_id=THIRD), SILENT, cluster=closed).has_site
    with_backup = member('a', cluster_id=SITE, place=PlaceState.OWN)
    assert stands(with_backup, SILENT, SILENT, cluster=closed).has_site


def test_a_new_volume_does_not_depend_on_the_admin_nodes_of_the_others() -> None:
    joined = member('a', cluster_id=SITE)
    assert stands(joined, SILENT, SILENT, cluster=Running(SITE, has_data=True)).has_site
    assert not stands(joined, SILENT, SILENT, cluster=Running(SITE, admits=True)).has_site
    admitting = Running(SITE, has_data=True, admits=True)
    assert stands(joined, member('b', cluster_id=SITE), SILENT, cluster=admitting).has_site


def test_a_storage_with_copies_belongs_to_the_site_without_its_master() -> None:
    site = Running(SITE, has_data=True, admits=True, hosts=frozenset('ab'))
    alone = old('a', masters=MASTERS[:1])
    assert stands(member('b'), alone, cluster=site) == Standing(has_site=True, has_copies=True)
    assert not stands(member('c'), alone, cluster=site).has_copies
    for closed in replace(site, admits=False), replace(site, has_data=False):
        assert stands(member('b'), alone, cluster=closed) == Standing(has_copies=True)


def test_a_newcomer_says_which_server_lacks_the_list() -> None:
    alone = old('a', masters=MASTERS[:1])
    assert stands(member('b'), alone, member('c')).problems == (
        'this server is added once a has the same NEO_MASTERS',)
    assert stands(member('b'), old('a'), old('c')) == Standing()


# -- a start --------------------------------------------------------------------------------------
CLOSED = Running(SITE, has_data=True)


def wait_of(own: Member, *others: Member | Absent, cluster: Running | None = CLOSED,
            **fields: Any) -> tuple[bool, bool, bool]:
    found = stands(own, *others, cluster=cluster, **fields)
    return bool(found.objection), found.is_starting, found.lacks_answer


def test_the_backup_of_any_member_keeps_a_starting_cluster_closed() -> None:
    outdated = old('c', is_outdated=True)
    assert 'the server c shows' in stands(old('a'), old('b'), outdated, cluster=CLOSED).objection
    assert wait_of(old('a', awaits_restore=True), old('b'), outdated) == (True, False, False)
    assert wait_of(old('a'), old('b'), old('c', is_looking=True)) == (False, True, False)
    assert wait_of(old('a'), old('b'), old('c'), cluster=None) == (False, True, True)
    assert not any(wait_of(old('a'), old('b'), old('c')))
    assert not any(wait_of(old('a'), SILENT, outdated, cluster=replace(CLOSED, admits=True)))


@pytest.mark.parametrize('other', [{'is_sole': True}, {'cluster_id': THIRD}, {'is_running': False},
                                   {'awaits_restore': True}])
def test_only_a_member_of_the_running_cluster_can_object(other: dict[str, Any]) -> None:
    peer = old('c', is_outdated=True, is_looking=True, **other)
    assert wait_of(old('a'), old('b'), peer) == (False, False, True)


@pytest.mark.parametrize('is_running', [True, False])
@pytest.mark.parametrize('is_looking', [True, False])
def test_a_member_may_look_before_it_sees_the_cluster(is_running: bool, is_looking: bool) -> None:
    found = stands(old('a'), old('b'), old('c', is_running, is_looking=is_looking), cluster=CLOSED)
    assert found.is_joining == (is_looking and not is_running)


@pytest.mark.parametrize('cluster_id', [None, SITE])
def test_a_new_volume_with_a_backup_is_awaited(cluster_id: bytes | None) -> None:
    def is_joining(own: Member, *others: Member | Absent, **fields: Any) -> bool:
        return stands(own, *others, cluster=CLOSED, **fields).is_joining

    newcomer = member('b', cluster_id=cluster_id)
    assert is_joining(old('a'), newcomer, old('c'))
    assert not is_joining(old('a', place=PlaceState.OWN), newcomer, old('c'))
    assert not is_joining(old('a'), newcomer, SILENT, is_growing=True)
    assert not is_joining(old('a'), old('b'), SILENT)
    without_backup = member('b', cluster_id=cluster_id, place=PlaceState.NONE)
    assert not is_joining(old('a'), without_backup, SILENT)


def test_no_answer_is_needed_from_a_server_without_a_backup_or_beside_a_confirmed_one() -> None:
    assert wait_of(old('a'), old('b'), SILENT) == (False, False, True)
    assert not any(wait_of(old('a'), old('b'), member('c', place=PlaceState.NONE)))
    assert not any(wait_of(old('a'), old('b', place=PlaceState.OWN), SILENT))
    writer = old('a', place=PlaceState.OWN)
    assert not any(wait_of(writer, old('b'), SILENT))
    assert wait_of(writer, member('b'), SILENT, is_growing=True) == (False, False, True)
    assert not any(wait_of(old('a'), member('b'), member('c'), is_growing=True))


def test_the_members_of_a_cluster_share_its_predecessors() -> None:
    peers = old('b', predecessors=(NEW,)), old('c', cluster_id=NEW, predecessors=(THIRD,))
    assert stands(old('a'), *peers).predecessors == (NEW.hex(),)


# -- growth ---------------------------------------------------------------------------------------
@pytest.mark.parametrize('third, why', [
    (member('c'), ''), (old('c'), ''), (member('c', masters=MASTERS[::-1]), ''),
    (SILENT, 'the server c does not answer (timed out)'),
    (member('c', masters=MASTERS[::2]), 'the server c has other NEO_MASTERS (a:10000 c:10000)'),
    (new('c'), 'the volume of the server c belongs to another cluster. Unless that is the real'
               ' site, give it an empty one')])
def test_a_site_grows_only_with_empty_newcomers_that_have_its_list(third: Member | Absent,
                                                                   why: str) -> None:
    assert why_not_grow(view(old('a'), member('b'), third)) == why


def test_a_growth_by_hand_counts_once_it_has_made_the_second_copy() -> None:
    grown = Running(SITE, copies=2, hosts=frozenset('ab'))
    assert has_grown(view(old('a'), SILENT, cluster=grown))
    assert not has_grown(view(old('a'), SILENT))
    assert not has_grown(view(old('a', is_sole=True), SILENT, cluster=grown))
    for unfinished in replace(grown, copies=1), replace(grown, hosts=frozenset('a')):
        assert not has_grown(view(old('a'), SILENT, cluster=unfinished))


# -- two clusters ---------------------------------------------------------------------------------
def test_only_an_unused_cluster_gives_way_and_only_to_a_site() -> None:
    empty = Running(NEW)
    assert stands(new('a'), old('b'), SILENT, cluster=empty).gives_way
    assert not stands(new('a'), old('b', False), SILENT, cluster=empty).gives_way
    assert not stands(new('a'), old('b', awaits_restore=True), SILENT, cluster=empty).gives_way
    assert not stands(new('a'), old('b'), SILENT, cluster=Running(NEW, has_data=True)).gives_way
    assert not stands(old('a', cluster_id=NEW), old('b'), SILENT, cluster=empty).gives_way


def test_a_cluster_that_is_still_starting_does_not_give_way() -> None:
    others = new('b'), old('c')
    assert not stands(member('a', cluster_id=NEW), *others).gives_way
    assert stands(member('a', cluster_id=NEW), *others, has_waited=True).gives_way


def is_left_over(own: Member, *others: Member | Absent) -> bool:
    return stands(own, *others, has_waited=True).is_left_over


def test_what_is_left_of_another_cluster_stays_stopped() -> None:
    left = old('a', False, cluster_id=THIRD)
    found = stands(left, old('b'), SILENT)
    assert found.is_left_over and found.problems == (found.why_down,)
    assert '`mkdir aside`' in found.why_down
    assert is_left_over(left, old('b', is_sole=True), member('c'))


def test_it_stays_stopped_while_the_others_restart() -> None:
    held = old('a', False, cluster_id=THIRD, is_held=True)
    assert stands(held, old('b', False), member('c')).is_left_over
    assert stands(held, SILENT, SILENT).is_left_over
    assert not stands(held, member('b'), member('c')).is_left_over
    assert not stands(held, new('b'), new('c')).is_left_over
    assert not stands(held, old('b', False, cluster_id=THIRD), SILENT).is_left_over


@pytest.mark.parametrize('place', PlaceState)
def test_a_lone_volume_runs_beside_a_site_only_if_it_may_own_the_backup(place: PlaceState) -> None:
    lone = old('a', cluster_id=THIRD, is_sole=True, place=place)
    is_unread = place in (PlaceState.UNKNOWN, PlaceState.UNREADABLE)
    found = stands(lone, old('b'), old('c'))
    assert found.is_left_over != (is_unread or place is PlaceState.OWN)
    assert ('another site is running on b and c' in found.contest) == is_unread
    assert not stands(lone, member('b'), member('c')).contest
    assert not stands(old('a', place=place), old('b'), old('c', cluster_id=THIRD)).contest


SOLE = Running(SITE, admits=True, is_sole=True)
BEFORE, AFTER = b'before'.ljust(16), b'after'.ljust(16)


def is_of_the_past(own: Member, *others: Member | Absent, **fields: Any) -> bool:
    found = stands(own, *others, **fields)
    return found.is_left_over and 'from the past' in found.why_down


def test_a_snapshot_from_before_the_growth_stays_stopped() -> None:
    snapshot = old('a', is_sole=True, place=PlaceState.OWN)
    assert is_of_the_past(snapshot, old('b', False), SILENT, cluster=SOLE, is_growing=True)
    held = old('a', False, is_sole=True, is_held=True)
    assert is_of_the_past(held, old('b'), old('c'), is_growing=True)
    assert is_of_the_past(held, SILENT, SILENT, is_growing=True)
    assert 'another cluster' in stands(held, old('b', cluster_id=NEW), SILENT,
                                       is_growing=True).why_down
    assert not stands(held, member('b'), member('c'), is_growing=True).is_left_over


def test_a_server_that_is_adding_the_others_is_no_snapshot() -> None:
    sole = old('a', is_sole=True)
    for cluster in None, replace(SOLE, is_sole=False):
        assert not is_of_the_past(sole, old('b'), old('c'), cluster=cluster, is_growing=True)
    assert not is_of_the_past(old('a'), old('b'), old('c'), cluster=SOLE, is_growing=True)
    assert not is_of_the_past(sole, old('b'), old('c'), cluster=SOLE)
    removed = old('b', is_sole=True)
    assert not is_of_the_past(sole, removed, member('c'), cluster=SOLE, is_growing=True)


def test_volumes_that_a_forced_start_has_left_out_stop_unless_their_masters_can_follow() -> None:
    def survivor(**fields: Any) -> Member:
        return old('a', **{'is_sole': True, 'timeline': AFTER, 'left_timelines': (BEFORE,),
                           **fields})

    second, third = [old(host, timeline=BEFORE) for host in 'bc']
    assert is_of_the_past(second, survivor(masters=MASTERS[:1]), third)
    assert is_of_the_past(second, survivor(is_growing=True), third)
    assert is_of_the_past(second, survivor(), SILENT, is_growing=True)
    assert not is_of_the_past(second, survivor(), third)
    assert not is_of_the_past(second, survivor(is_growing=True, is_sole=False), third)
    assert not is_of_the_past(old('b', timeline=AFTER), survivor(is_growing=True), third)
    assert not is_of_the_past(survivor(), second, third, cluster=SOLE, is_growing=True)


def test_two_volumes_from_before_a_restore_stay_stopped() -> None:
    def restored(**fields: Any) -> Member:
        return old('c', False, **{'cluster_id': NEW, 'predecessors': (SITE,), **fields})

    assert stands(old('a'), old('b'), restored(), cluster=CLOSED).is_left_over
    assert is_left_over(old('a', False), old('b', False), restored())
    first, second = [old(host, False, is_held=True) for host in 'ab']
    assert is_left_over(first, second, SILENT)
    assert not is_left_over(first, second, member('c'))
    assert is_of_the_past(first, second, SILENT)
    assert not is_left_over(first, second, old('d', False), SILENT)     # a person has restarted d
    assert 'another cluster' in stands(first, SILENT, SILENT).why_down
    assert 'a belongs to another' in stands(restored(), first, second, has_waited=True).why_down
    assert is_left_over(old('a', False, is_sole=True, is_held=True), restored(), member('b'))

    serving = replace(CLOSED, admits=True)
    assert not stands(old('a'), old('b'), restored(), cluster=serving).is_left_over
    for other in {'is_held': True}, {'awaits_restore': True}, {'predecessors': (THIRD,)}:
        assert not is_left_over(old('a'), old('b'), restored(**other))
    assert not is_left_over(old('a', predecessors=(NEW,)), old('b'), restored())


def test_no_stranger_stops_a_cluster_that_may_be_the_site() -> None:
    lone = old('a', False, cluster_id=THIRD, is_sole=True, place=PlaceState.NONE)
    outdated = [old(host)._replace(admits=False) for host in 'bc']
    assert not is_left_over(lone, *outdated)
    assert not is_left_over(lone, old('b', masters=MASTERS[1:]), old('c', masters=MASTERS[1:]))
    assert not is_left_over(lone, old('b', is_sole=True), member('c'))

    own = old('a', False, cluster_id=THIRD, place=PlaceState.OWN)
    assert not is_left_over(own, *outdated)
    assert not stands(own, old('b', is_sole=True), member('c')).is_left_over
    assert not is_left_over(own, old('b', is_sole=True), SILENT)
    assert not is_left_over(own, old('b'), old('c', False, cluster_id=THIRD))


# -- the status -----------------------------------------------------------------------------------
def test_a_lost_majority_names_the_restore_once_a_start_would_have_ended() -> None:
    lost = view(old('c', False), member('a'), member('b'), has_waited=True)
    assert has_lost_majority(lost)
    assert 'the volumes of a and b are empty' in standing(lost, '').why_down
    assert not standing(replace(lost, has_waited=False), '').why_down
    assert not standing(replace(lost, cluster=Running(SITE)), '').why_down
    assert not stands(member('a'), member('b'), old('c'), has_waited=True).why_down

    one = view(old('a', False), member('b'), SILENT, has_waited=True)
    assert not has_lost_majority(one) and not standing(one, '').why_down
    assert not has_lost_majority(view(old('a', False), member('b')))


def test_newcomers_are_no_lost_volumes() -> None:
    assert not has_lost_majority(view(member('b'), old('a', False, is_sole=True), member('c')))


@pytest.mark.parametrize('copies, command', [(2, 'restore --in-place'), (3, 'start --force')])
def test_a_survivor_with_every_copy_needs_no_restore(copies: int, command: str) -> None:
    survivor = old('c', False, copies=copies)
    assert command in stands(member('a'), member('b'), survivor, has_waited=True).why_down


def test_servers_that_do_not_answer_may_be_lost_too() -> None:
    survivor = old('a', False, copies=3)
    for second in member('b'), Absent('b', 'timed out'):
        why_down = stands(survivor, second, SILENT, has_waited=True).why_down
        assert 'without the data of b and c' in why_down
    assert not stands(survivor, old('b', False, copies=3), SILENT, has_waited=True).why_down
    assert not stands(survivor, SILENT, has_waited=True).why_down


def test_empty_volumes_that_form_no_cluster_say_why() -> None:
    empty = view(member('a'), member('b'), member('c'), has_waited=True)
    assert not has_lost_majority(empty) and 'restore --in-place' in standing(empty, '').why_down
    assert 'it can grow later' in stands(member('a'), member('b'), SILENT, has_waited=True).why_down
    different = replace(empty, peers=(member('b'), member('c', masters=MASTERS[1:])))
    assert standing(different, '').why_down == why_not_together(different) != ''


def test_a_cluster_that_is_down_names_the_member_with_another_list() -> None:
    others = old('b', False), old('c', False, masters=MASTERS[1:])
    assert 'c has other NEO_MASTERS' in stands(old('a', False), *others, has_waited=True).why_down


def test_only_the_server_of_the_primary_warns_of_one_copy() -> None:
    members = old('a'), old('b'), old('c')
    cluster = Running(SITE, primary='a')
    warning, = stands(*members, cluster=cluster).problems
    assert 'Run `neoctl set replicas 2`' in warning
    warning, = stands(*members, cluster=replace(cluster, has_pending=True)).problems
    assert 'Run `neoctl add all`, `neoctl set' in warning
    assert not stands(*members, cluster=replace(cluster, copies=2)).problems
    assert not stands(*members, cluster=replace(cluster, primary='b')).problems
    assert not stands(*members, cluster=cluster, is_growing=True).problems


def test_only_a_member_of_a_running_site_can_be_replaced() -> None:
    others = old('b'), old('c')
    assert stands(old('a'), *others, cluster=Running(SITE)).is_replaceable
    assert not stands(old('a'), *others).is_replaceable
    assert not stands(old('a', is_sole=True), *others, cluster=Running(SITE)).is_replaceable


def test_a_member_of_another_cluster_is_reported() -> None:
    warning, = stands(old('a'), old('b'), new('c'),
                      cluster=Running(SITE, primary='a', copies=2)).problems
    assert 'the server c belongs to another cluster' in warning


def test_only_directories_with_different_backups_are_reported() -> None:
    cluster = Running(SITE, primary='a', copies=2)
    first = old('a', directory='one')
    assert not stands(first, old('b', directory='one'), old('c'), cluster=cluster).problems
    warning, = stands(first, old('b'), old('c', directory='two'), cluster=cluster).problems
    assert warning.startswith('a and c back up into different directories')
