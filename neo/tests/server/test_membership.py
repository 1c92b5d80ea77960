"""`standing` and the other pure rules about the members of a list."""
from dataclasses import replace
from typing import Any

import pytest

from ...protocol.types import Address, PlaceState, ServerState
from ...server.membership import (Absent, Member, Running, Standing, View, has_lost_majority,
                                  standing, why_not_grow, why_not_together)

SITE, NEW, THIRD = b'site' * 4, b'new!' * 4, b'3rd!' * 4
MASTERS = tuple(Address(host, 10000) for host in 'abc')
EMPTY = ServerState('main', MASTERS, cluster_id=None, awaits_restore=True, is_growing=False,
                    place=PlaceState.UNKNOWN, directory='', is_busy=False, is_held=False,
                    set_aside='', obstacle='', size=0, free=0)
SILENT = Absent('c', 'timed out')


def member(host: str, is_running: bool = False, **fields: Any) -> Member:
    return Member(host, EMPTY._replace(**fields), is_running)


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


def test_a_newcomer_says_which_server_lacks_the_list() -> None:
    alone = old('a', masters=MASTERS[:1])
    assert stands(member('b'), alone, member('c')).problems == (
        'this server is added once a has the same NEO_MASTERS',)
    assert stands(member('b'), old('a'), old('c')) == Standing()


# -- growth ---------------------------------------------------------------------------------------
@pytest.mark.parametrize('third, why', [
    (member('c'), ''), (old('c'), ''), (member('c', masters=MASTERS[::-1]), ''),
    (SILENT, 'the server c does not answer (timed out)'),
    (member('c', masters=MASTERS[::2]), 'the server c has other NEO_MASTERS (a:10000 c:10000)'),
    (new('c'), 'the volume of the server c belongs to another cluster: give it an empty one')])
def test_a_site_grows_only_with_empty_newcomers_that_have_its_list(third: Member | Absent,
                                                                   why: str) -> None:
    assert why_not_grow(view(old('a'), member('b'), third)) == why


# -- two clusters ---------------------------------------------------------------------------------
def test_only_an_unused_cluster_gives_way_and_only_to_a_site() -> None:
    empty = Running(NEW)
    assert stands(new('a'), old('b'), SILENT, cluster=empty).gives_way
    assert stands(new('a'), old('b', False), old('c', False), cluster=empty).gives_way
    assert not stands(new('a'), old('b', False), SILENT, cluster=empty).gives_way
    assert not stands(new('a'), old('b', awaits_restore=True), SILENT, cluster=empty).gives_way
    assert not stands(new('a'), old('b'), SILENT, cluster=Running(NEW, has_data=True)).gives_way
    assert not stands(old('a', cluster_id=NEW), old('b'), SILENT, cluster=empty).gives_way


def test_a_cluster_that_is_still_starting_does_not_give_way() -> None:
    others = new('b'), old('c')
    assert not stands(member('a', cluster_id=NEW), *others).gives_way
    assert stands(member('a', cluster_id=NEW), *others, has_waited=True).gives_way


def test_what_is_left_of_another_cluster_stays_stopped() -> None:
    left = old('a', False, cluster_id=THIRD)
    found = stands(left, old('b', False), old('c', False))
    assert found.is_left_over and found.problems == (found.why_down,)
    assert 'the site on b and c' in found.why_down and '`mkdir aside`' in found.why_down
    assert stands(left, old('b'), SILENT).is_left_over
    assert not stands(left, old('b', False), SILENT).is_left_over
    assert not stands(left, old('b', False), old('c', False, cluster_id=NEW)).is_left_over
    assert not stands(left, old('b', False), old('c', False), SILENT).is_left_over


def test_no_stranger_stops_a_cluster_that_can_run() -> None:
    own = old('a', False, cluster_id=THIRD)
    assert not stands(own._replace(is_running=True), old('b'), old('c')).is_left_over
    assert not stands(own, old('b'), old('c'), is_growing=True).is_left_over
    assert not stands(own, old('b'), old('c', False, cluster_id=THIRD)).is_left_over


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


@pytest.mark.parametrize('first', [old('a', False, is_growing=True),
                                   old('a', False, masters=MASTERS[:1])])
def test_newcomers_are_no_lost_volumes(first: Member) -> None:
    assert not has_lost_majority(view(member('b'), first, member('c')))


def test_empty_volumes_that_form_no_cluster_say_why() -> None:
    empty = view(member('a'), member('b'), member('c'), has_waited=True)
    assert not has_lost_majority(empty) and 'restore --in-place' in standing(empty, '').why_down
    assert not stands(member('a'), member('b'), SILENT, has_waited=True).why_down
    different = replace(empty, peers=(member('b'), member('c', masters=MASTERS[1:])))
    assert standing(different, '').why_down == why_not_together(different) != ''


def test_only_the_server_of_the_primary_warns_of_one_copy() -> None:
    members = old('a'), old('b'), old('c')
    cluster = Running(SITE, primary='a')
    warning, = stands(*members, cluster=cluster).problems
    assert 'Run `neoctl set replicas 1`' in warning
    warning, = stands(*members, cluster=replace(cluster, has_pending=True)).problems
    assert 'Run `neoctl add all`, `neoctl set' in warning
    assert not stands(*members, cluster=replace(cluster, copies=2)).problems
    assert not stands(*members, cluster=replace(cluster, primary='b')).problems
    assert not stands(*members, cluster=cluster, is_growing=True).problems


def test_only_directories_with_different_backups_are_reported() -> None:
    cluster = Running(SITE, primary='a', copies=2)
    first = old('a', directory='one')
    assert not stands(first, old('b', directory='one'), old('c'), cluster=cluster).problems
    warning, = stands(first, old('b'), old('c', directory='two'), cluster=cluster).problems
    assert warning.startswith('a and c back up into different directories')
