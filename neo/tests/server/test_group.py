"""When a volume grows, and what its server tells the other members."""
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from ...configuration.options import MASTER
from ...local.control import CONF
from ...protocol.limits import MiB
from ...server.backups.admission import ASKING, Admission
from ...server.members.membership import Standing
from ...server.members.retired import Retired, RetiredNote
from ...server.renaming import was_renamed
from ...server.supervision.group import SHORT_LIST, Group, in_effect
from ...server.volume import DATABASE, STATE, SavedCluster, Volume
from ..full_disk import SmallDisk
from .volumes import OTHERS, OWN, SITE, THREE, run_alone, save_cluster, start_with


def start(volume: Volume, masters: str = THREE) -> Group:
    settings = start_with(volume, masters)
    return Group(settings, volume, Admission(settings, volume, 0))


def report(group: Group, has_grown: bool = False, **standing: Any) -> None:
    group.report({'standing': Standing(**standing), 'growth': '', 'has_grown': has_grown})


def options_of_master(volume: Volume, masters: str) -> set[str]:
    return set(in_effect(start_with(volume, masters), volume).arguments(MASTER))


# -- formation ------------------------------------------------------------------------------------
def test_a_new_cluster_needs_all_members_and_gets_two_copies(volume: Volume) -> None:
    assert '--autostart=3' in options_of_master(volume, THREE)
    assert not volume.is_growing


def test_a_server_that_is_not_listed_creates_no_cluster(volume: Volume) -> None:
    assert not [word for word in options_of_master(volume, OTHERS) if '--autostart' in word]


def test_a_lone_server_backs_up_at_once_and_warns_of_nothing(volume: Volume) -> None:
    group = start(volume, OWN)
    assert group.has_joined and not group.growth and not group.short_list
    run_alone(volume)
    assert not group.short_list


def test_the_refusal_of_the_members_holds_until_the_files_are_set_aside(volume: Volume) -> None:
    settings = start_with(volume, THREE)
    admission = Admission(settings, volume, 0)
    group = Group(settings, volume, admission)
    report(group, refusal='the server c does not answer')
    assert 'the server c does not answer' in admission.refusal()
    group.begin_again()
    assert admission.refusal() == ASKING


def test_the_commands_reach_the_own_master_first(volume: Volume) -> None:
    assert 'masters = %s\n' % THREE in start_with(volume, OTHERS + ' ' + OWN).conf()


# -- growth ---------------------------------------------------------------------------------------
def test_the_nodes_keep_the_list_of_one_until_the_growth_has_ended(volume: Volume) -> None:
    run_alone(volume)
    assert '--masters=' + OWN in options_of_master(volume, THREE)
    save_cluster(volume, 'M1 M2', replicas=0)
    group = start(volume)               # a restart in the middle
    report(group)
    assert group.state(is_busy=False).is_growing
    assert len(group.state(is_busy=False).masters) == 3
    save_cluster(volume)
    report(group, has_grown=True)
    assert '--masters=' + THREE in options_of_master(volume, THREE)


def test_members_that_a_person_has_removed_are_not_added_again(volume: Volume) -> None:
    run_alone(volume)
    group = start(volume)
    save_cluster(volume)
    report(group, has_grown=True)
    save_cluster(volume, 'M1')
    start(volume)
    assert not volume.is_growing


def test_the_list_of_one_cancels_a_growth(volume: Volume) -> None:
    run_alone(volume)
    start(volume)
    start(volume, OWN)
    assert not volume.is_growing


def test_a_volume_without_a_cluster_has_nothing_to_grow(volume: Volume) -> None:
    run_alone(volume)
    start(volume)
    (volume.path / STATE).unlink()
    start(volume)
    assert not volume.is_growing


def test_a_restore_ends_a_growth(volume: Volume) -> None:
    run_alone(volume)
    group = start(volume)
    volume.set_aside()
    group.begin_again()
    assert not volume.is_growing and THREE in (volume.path / CONF).read_text()


def test_a_list_that_was_too_short_for_a_while_begins_no_growth(volume: Volume) -> None:
    save_cluster(volume)
    assert start(volume, OWN).short_list == SHORT_LIST
    assert not start(volume).short_list and not volume.is_growing


def test_a_list_without_its_own_name_says_why_it_does_not_grow(volume: Volume) -> None:
    run_alone(volume)
    assert 'lacks its own name' in start(volume, OTHERS).growth
    assert not start(volume).growth and volume.is_growing


# -- the state ------------------------------------------------------------------------------------
def test_the_state_follows_the_file_of_the_master(volume: Volume) -> None:
    group = start(volume)
    assert group.state(is_busy=False).cluster_id is None
    save_cluster(volume, replicas=2)
    state = group.state(is_busy=False)
    assert (state.cluster_id, state.copies, state.is_sole) == (SITE, 3, False)
    volume.set_aside()
    assert group.state(is_busy=False).cluster_id is None


def test_a_member_remembers_the_predecessors_only_of_its_own_cluster(volume: Volume) -> None:
    earlier = b'old!' * 4
    group = start(volume)
    report(group, predecessors=[earlier.hex()])
    save_cluster(volume)
    assert not group.state(is_busy=False).predecessors
    report(group, predecessors=[earlier.hex(), SITE.hex()])
    report(group)
    assert start(volume).state(is_busy=False).predecessors == (earlier,)
    volume.set_aside()
    assert not group.state(is_busy=False).predecessors


def test_an_unfinished_creation_or_a_damaged_state_is_no_cluster(volume: Volume) -> None:
    save_cluster(volume, is_committed=False)
    assert volume.cluster() == SavedCluster()
    (volume.path / STATE).write_bytes(b'damaged')
    assert volume.cluster() == SavedCluster()


def test_a_newcomer_backs_up_only_once_it_has_a_vote_or_copies(volume: Volume) -> None:
    group = start(volume)
    assert not group.has_joined
    report(group, has_copies=True)
    assert group.has_joined
    report(group)
    save_cluster(volume)
    assert group.has_joined


def test_the_nodes_of_a_left_over_volume_stay_stopped_until_it_is_emptied(volume: Volume) -> None:
    save_cluster(volume)
    group = start(volume)
    assert not group.is_held
    report(group, is_left_over=True)
    group.report({})
    assert group.is_held and group.state(is_busy=False).is_held
    group.begin_again()
    assert not group.is_held


def test_the_nodes_stay_stopped_while_a_restore_empties_the_others(volume: Volume) -> None:
    group = start(volume)
    group.set_aside = volume.set_aside()
    group.begin_again()
    assert group.is_held


def test_a_full_disk_is_an_obstacle_to_a_restore(tmp_path: Path) -> None:
    with closing(SmallDisk(tmp_path / 'small', MiB)):
        assert 'is full' in start(Volume(str(tmp_path / 'small'))).state(is_busy=False).obstacle


def test_a_mount_point_is_an_obstacle_to_a_restore(volume: Volume) -> None:
    with closing(SmallDisk(volume.path / (DATABASE + '-large'), MiB)):
        group = start(volume)
        assert 'is a mount point' in group.state(is_busy=False).obstacle
        assert not group.check_movable()
    assert group.check_movable() and not group.state(is_busy=False).obstacle


def test_a_failed_move_shows_long_enough_for_the_restore_to_see_it(volume: Volume) -> None:
    group = start(volume)
    group.note_unmovable('permission denied')
    assert group.state(is_busy=False).obstacle == 'permission denied'


def test_the_state_names_the_retired_masters_once_they_have_no_vote(volume: Volume) -> None:
    save_cluster(volume, 'M1 M2')
    group = start(volume)
    first, second = [master.identity for master in volume.cluster().voting_masters]
    assert (first, second) == (b'M1' * 8, b'M2' * 8)
    RetiredNote(volume.path).add(volume.cluster(), {'M1', 'S1'}, Retired((second,)))
    assert not group.state(is_busy=False).retired
    save_cluster(volume, 'M1', replicas=0)
    state = group.state(is_busy=False)
    assert state.retired == (second,) and state.identity == b'i' * 16


@pytest.mark.parametrize('voters, given, expected', [
    ('M1 M2 M3 M4', OWN, THREE), ('M1', OWN, OWN), ('M2 M3', OWN, OWN),
    ('M1 M2', THREE, THREE)])
def test_a_list_of_one_does_not_shut_out_the_masters_that_vote(volume: Volume, voters: str,
                                                               given: str, expected: str) -> None:
    save_cluster(volume, voters)
    assert '--masters=' + expected in options_of_master(volume, given)
    assert bool(in_effect(start_with(volume, given), volume).saved_masters) == (given != expected)


@pytest.mark.parametrize('stored, given, expected', [
    ('127.0.0.2:10100 127.0.0.2:10200', THREE, True), ('', THREE, False),
    (THREE, THREE, False), (THREE, OWN, False), (OWN, THREE, False),
    (OTHERS + ' 127.0.0.2:10100', THREE, False), ('127.0.0.2:10100', OTHERS, False)])
def test_only_a_listed_server_forgets_its_masters_and_only_if_all_are_new(
        volume: Volume, stored: str, given: str, expected: bool) -> None:
    save_cluster(volume, listed=stored)
    assert was_renamed(start_with(volume, given), volume) == expected
