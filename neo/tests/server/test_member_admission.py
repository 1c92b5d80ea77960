"""When one of several members admits applications, and what it tells them about its backup."""
from pathlib import Path

import pytest

from ...local.control import Message
from ...protocol.types import PlaceState
from ...server.backups.admission import ASKING, FIRST_LOOK, ON_ALL_SERVERS, REFUSED, Admission
from ...server.members.membership import Absent, Member, Standing
from ...server.volume import AWAITS_RESTORE, DATABASE, STATE, Volume
from .test_membership import CLOSED, SILENT, old, stands
from .volumes import OTHERS, THREE, run_alone, save_cluster, start_with

OF_GROUP = 'the server c does not answer'


def start(volume: Volume, backup: Path | None, masters: str = THREE) -> Admission:
    """Return the Admission of a member that starts at the time 0."""
    return Admission(start_with(volume, masters, backup), volume, 0)


# -- a new volume ---------------------------------------------------------------------------------
@pytest.mark.parametrize('lost', [DATABASE, STATE])
def test_a_member_that_lacks_a_file_is_new_even_without_a_backup(volume: Volume, lost: str) -> None:
    save_cluster(volume)
    admission = start(volume, None)
    admission.follow_group(Standing())
    assert not admission.refusal() and not admission.is_undecided
    (volume.path / lost).unlink()
    assert start(volume, None).awaits_restore


def test_a_restart_does_not_open_a_new_cluster(volume: Volume) -> None:
    start(volume, None)
    save_cluster(volume)
    assert start(volume, None).awaits_restore


@pytest.mark.parametrize('field', ['is_free', 'has_site'])
def test_its_own_backup_does_not_open_a_new_member(volume: Volume, backup: Path,
                                                   field: str) -> None:
    admission = start(volume, backup)
    admission.report({'verdict': 'WAIT', field: True})
    admission.tick(2 * FIRST_LOOK)
    assert admission.refusal() == ASKING and admission.is_undecided
    assert volume.awaits_restore and not admission.may_back_up


@pytest.mark.parametrize('report, place, refusal', [
    ({}, PlaceState.UNKNOWN, OF_GROUP),
    ({'is_free': True}, PlaceState.FREE, OF_GROUP),
    ({'has_site': True}, PlaceState.OWN, OF_GROUP),
    ({'verdict': 'FOREIGN'}, PlaceState.TAKEN, 'all volumes are new, and the site is in'),
    ({'problem': 'the store is down'}, PlaceState.UNREADABLE, 'be read (the store is down)')])
def test_what_a_new_member_says_about_its_backup(volume: Volume, backup: Path, report: Message,
                                                 place: PlaceState, refusal: str) -> None:
    admission = start(volume, backup)
    admission.report(report)
    admission.report({})
    admission.follow_group(Standing(refusal=OF_GROUP))
    assert admission.place is place
    assert refusal in admission.refusal() and not admission.is_undecided


def test_a_member_without_a_backup_repeats_the_reason_of_the_others(volume: Volume) -> None:
    admission = start(volume, None)
    admission.follow_group(Standing(refusal=OF_GROUP))
    assert admission.place is PlaceState.NONE and admission.refusal() == REFUSED + OF_GROUP


def test_a_place_is_no_longer_free_once_another_site_has_taken_it(volume: Volume,
                                                                  backup: Path) -> None:
    admission = start(volume, backup)
    admission.report({'is_free': True})
    admission.report({'verdict': 'FOREIGN'})
    assert admission.place is PlaceState.TAKEN


# -- joining the site -----------------------------------------------------------------------------
def test_a_new_volume_does_not_open_an_outdated_site(volume: Volume, backup: Path) -> None:
    admission = start(volume, backup)
    admission.report({'verdict': 'FOREIGN', 'problem': 'it is not the writer'})
    admission.follow_group(Standing(has_site=True))
    assert admission.join() and not volume.awaits_restore
    admission.report({})
    admission.tick(FIRST_LOOK - 1)
    assert 'is being looked at' in admission.refusal()
    admission.report({'verdict': 'OUTDATED'})
    admission.tick(2 * FIRST_LOOK)
    assert 'outdated, or a copy' in admission.refusal()


@pytest.mark.parametrize('field', ['is_free', 'has_site', None])
def test_no_second_look_is_needed_if_no_backup_can_be_newer(volume: Volume, backup: Path,
                                                            field: str | None) -> None:
    admission = start(volume, backup if field else None)
    admission.report({field: True} if field else {})
    admission.follow_group(Standing(has_site=True))
    assert not admission.join()
    assert not admission.refusal() and not volume.awaits_restore


# -- a start --------------------------------------------------------------------------------------
def test_a_member_waits_while_the_others_look_at_their_backups(volume: Volume) -> None:
    save_cluster(volume)
    admission = start(volume, None)
    for now in range(3 * int(FIRST_LOOK)):
        admission.tick(now)
        assert admission.refusal() == ASKING
        admission.follow_group(Standing(is_starting=True))
    admission.tick(4 * FIRST_LOOK)      # its members job has fallen silent
    assert not admission.refusal()


def test_a_member_waits_for_a_silent_server_only_in_its_first_seconds(volume: Volume) -> None:
    save_cluster(volume)
    admission = start(volume, None)
    admission.tick(FIRST_LOOK - 1)
    admission.follow_group(Standing(is_starting=True))
    admission.follow_group(Standing(lacks_answer=True))
    assert admission.refusal() == ASKING
    admission.tick(FIRST_LOOK)
    assert not admission.refusal()


@pytest.mark.parametrize('third', [SILENT, old('c', place=PlaceState.NONE)])
def test_a_member_that_started_early_waits_for_the_backup_of_one_that_is_joining(
        volume: Volume, third: Member | Absent) -> None:
    """`b` has answered a moment before its admin node saw the cluster running."""
    save_cluster(volume)
    admission = start(volume, None)
    own = old('a', place=PlaceState.NONE)
    joining = old('b', is_running=False, is_looking=True)
    for now in range(2 * int(FIRST_LOOK)):
        admission.tick(now)
        admission.follow_group(stands(own, SILENT, third))
    admission.follow_group(stands(own, joining, third, cluster=CLOSED))
    admission.tick(2 * FIRST_LOOK)
    assert admission.refusal() == ASKING

    admission.follow_group(stands(own, joining, third, cluster=CLOSED))
    admission.tick(3 * FIRST_LOOK)      # it may be cut off from the primary
    assert not admission.refusal()


@pytest.mark.parametrize('is_accepted_here', [True, False])
def test_an_objection_outlasts_a_restart_of_its_server(volume: Volume,
                                                       is_accepted_here: bool) -> None:
    save_cluster(volume)
    admission = start(volume, None)
    admission.follow_group(Standing(objection=OF_GROUP, lacks_answer=True))
    admission.follow_group(Standing(is_starting=True, lacks_answer=True))
    assert not admission.is_undecided
    admission.tick(2 * FIRST_LOOK)
    admission.follow_group(Standing(lacks_answer=True))
    assert admission.refusal() == REFUSED + OF_GROUP and admission.needs_decision
    assert not admission.is_outdated    # or the members would keep each other closed
    if is_accepted_here:
        admission.admit()
    else:
        admission.follow_group(Standing())
    assert not admission.refusal()


def test_a_member_that_has_admitted_applications_never_asks_again(volume: Volume) -> None:
    save_cluster(volume)
    admission = start(volume, None)
    admission.follow_group(Standing())
    admission.tick(1)
    admission.follow_group(Standing(objection=OF_GROUP, is_starting=True))
    assert not admission.refusal()


def test_its_own_verdict_says_more_than_the_others(volume: Volume, backup: Path) -> None:
    save_cluster(volume)
    admission = start(volume, backup)
    admission.report({'verdict': 'OUTDATED'})
    assert not admission.is_undecided
    admission.follow_group(Standing(objection=OF_GROUP, is_starting=True))
    assert 'another volume has continued' in admission.refusal()


# -- growth ---------------------------------------------------------------------------------------
def test_a_growing_server_first_asks_the_others_but_not_forever(volume: Volume) -> None:
    run_alone(volume)
    admission = start(volume, None)
    admission.tick(FIRST_LOOK - 1)
    assert admission.refusal() == ASKING and admission.is_undecided
    admission.tick(FIRST_LOOK)
    assert not admission.refusal()

    admission = start(volume, None)
    admission.follow_group(Standing())
    assert not admission.refusal()


@pytest.mark.parametrize('report, refusal', [
    (None, ''), ({'verdict': 'WAIT', 'has_site': True}, ''),
    ({'verdict': 'OUTDATED'}, 'outdated, or a copy')])
def test_a_server_beside_another_site_waits_for_its_backup_or_a_person(
        volume: Volume, backup: Path, report: Message | None, refusal: str) -> None:
    run_alone(volume)
    admission = start(volume, backup)
    admission.follow_group(Standing())
    assert not admission.needs_decision
    admission.follow_group(Standing(contest=OF_GROUP))
    admission.follow_group(Standing())
    admission.tick(2 * FIRST_LOOK)
    assert admission.refusal() == REFUSED + OF_GROUP
    assert admission.needs_decision and not admission.is_undecided
    if report:
        admission.report(report)
    else:
        admission.admit()
    admission.follow_group(Standing(contest=OF_GROUP))
    assert refusal in admission.refusal() if refusal else not admission.refusal()


def test_a_decision_ends_the_verdict(volume: Volume, backup: Path) -> None:
    save_cluster(volume)
    admission = start(volume, backup)
    admission.report({'verdict': 'OUTDATED'})
    admission.admit()
    assert not admission.problem() and not admission.needs_decision


def test_a_usual_restart_shows_that_the_backup_is_its_own(volume: Volume, backup: Path) -> None:
    run_alone(volume)
    admission = start(volume, backup)
    admission.report({'is_up_to_date': True})
    assert admission.place is PlaceState.OWN


@pytest.mark.parametrize('has_backup', [True, False])
def test_a_member_that_was_stopped_looks_at_its_backup_again(volume: Volume, backup: Path,
                                                             has_backup: bool) -> None:
    save_cluster(volume)
    admission = start(volume, backup if has_backup else None)
    admission.report({'has_site': has_backup, 'problem': 'the store is down'})
    admission.tick(1)
    admission.stand_still(2 * FIRST_LOOK)
    assert admission.place is (PlaceState.UNKNOWN if has_backup else PlaceState.NONE)
    assert admission.is_undecided == has_backup
    admission.tick(3 * FIRST_LOOK - 1)
    admission.report({'verdict': 'OUTDATED'})
    assert ('outdated, or a copy' in admission.refusal()) == has_backup


def test_a_growing_server_that_is_not_listed_has_nobody_to_ask(volume: Volume) -> None:
    run_alone(volume)
    assert not start(volume, None, OTHERS).refusal()


# -- a restore ------------------------------------------------------------------------------------
@pytest.mark.parametrize('has_backup', [True, False])
def test_an_emptied_member_keeps_the_new_cluster_closed(volume: Volume, backup: Path,
                                                        has_backup: bool) -> None:
    save_cluster(volume)
    admission = start(volume, backup if has_backup else None)
    admission.report({'has_site': has_backup})
    volume.set_aside()
    admission.begin_again()
    assert admission.place is PlaceState.TAKEN
    admission.report({'is_free': has_backup})
    assert admission.place is PlaceState.TAKEN
    assert admission.refusal().endswith(ON_ALL_SERVERS)


def test_a_crash_between_the_two_marks_leaves_the_restored_site_open(volume: Volume) -> None:
    volume.set_aside()
    save_cluster(volume)
    (volume.path / AWAITS_RESTORE).unlink()
    admission = start(volume, None)
    admission.follow_group(Standing())
    assert admission.place is PlaceState.NONE and not admission.refusal()
