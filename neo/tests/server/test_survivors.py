"""Two volumes of three are lost."""
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from ...protocol.types import PlaceState, ServerState
from ...server.backups.claims import Claims
from ...server.members.survivors import COMPARE, FORCE, RESTORE, advice_after_loss
from ..advice import advised
from ..daemons import wait_for
from .servers import Server, make_silent
from .trio import REDUNDANT, Trio

NewServer = Callable[..., Server]
EMPTY = ServerState('main', (), cluster_id=None, copies=0, is_sole=False, awaits_restore=True,
                    is_growing=False, place=PlaceState.TAKEN, directory='', is_busy=False,
                    is_held=False, set_aside='', obstacle='', size=0, free=0, last_commit=0)


def survivor(**fields: Any) -> ServerState:
    return EMPTY._replace(**{'cluster_id': b'site' * 4, 'copies': 3, 'last_commit': 50, **fields})


# -- the rule -------------------------------------------------------------------------------------
@pytest.mark.parametrize('last_saved, advice', [(49, FORCE), (50, FORCE), (51, RESTORE)])
@pytest.mark.parametrize('is_behind, words', [(True, 'was behind'), (False, 'it is unknown')])
def test_whichever_has_more_is_advised(last_saved: int, advice: str, is_behind: bool,
                                       words: str) -> None:
    states = {'a': EMPTY._replace(last_saved=last_saved),
              'c': survivor(last_saved=last_saved, is_behind=is_behind)}
    text = advice_after_loss(states, 'a')
    assert text.endswith(advice) and words in text


def test_a_forced_start_is_not_advised_before_all_is_known() -> None:
    assert advice_after_loss({'c': survivor()}, 'c') == COMPARE
    assert advice_after_loss({'a': EMPTY, 'c': survivor(last_saved=50)}, 'c') == COMPARE
    states = {'a': EMPTY._replace(last_saved=9), 'c': survivor(last_commit=None, last_saved=9)}
    assert advice_after_loss(states, 'c') == COMPARE


def test_the_restore_is_advised_on_the_server_that_has_the_latest_backup() -> None:
    states = {'a': EMPTY._replace(last_saved=60), 'b': EMPTY, 'c': survivor(last_saved=50)}
    assert advice_after_loss(states, 'c').endswith(RESTORE + ' on a')


def test_without_a_backup_the_loss_is_still_unknown() -> None:
    text = advice_after_loss({'c': survivor(place=PlaceState.NONE)}, 'c')
    assert text.endswith(FORCE) and 'it is unknown' in text and 'has no later commit' not in text


def test_a_volume_that_lacks_a_partition_cannot_be_started() -> None:
    assert advice_after_loss({'c': survivor(last_commit=0)}, 'c').endswith(RESTORE)


# -- real servers ---------------------------------------------------------------------------------
def site(new_server: NewServer, backup: Path) -> Trio:
    trio = Trio(new_server, BACKUP=backup).start()
    trio.edit('page')
    trio.wait_redundant()
    trio.wait_backup()
    # Until its first beat, a writer thinks that it is alone, and would never fall silent.
    claims = Claims(str(trio.servers[2].directory))
    wait_for(lambda: claims.is_wanted or not claims.saved.read(), 'a beat of the writer')
    return trio


def destroy(*servers: Server) -> None:
    for server in servers:
        server.kill()
    for server in servers:
        shutil.rmtree(server.directory)


def check_recovers(trio: Trio, names: str) -> None:
    """Each server gets its copies and its vote, and the backup continues."""
    assert trio.names() == names
    trio.wait_redundant()
    trio.edit('zebra')
    trio.wait_backup()
    first, _, third = trio.servers
    first.wait_status('OK', REDUNDANT)
    wait_for(lambda: 'storages   3' in first.ctl('print', 'summary'), 'three storages', REDUNDANT)
    third.kill()
    trio.edit('zoo')
    assert trio.names() == names + ' zebra zoo'


@pytest.mark.release
@pytest.mark.parametrize('are_back', [True, False])
def test_an_up_to_date_survivor_loses_nothing(new_server: NewServer, backup: Path,
                                              are_back: bool) -> None:
    trio = site(new_server, backup)
    first, second, third = trio.servers
    trio.edit('unsaved')
    destroy(first, second)
    operator = third
    if are_back:
        operator = first.start()
        second.start()
    status = operator.wait_status('The backup has no later commit')
    assert 'it is unknown whether later commits were made' in status
    force = advised(status, 'lost for good, run `neoctl start --force`')
    preview = operator.ctl(*force, '-n')
    assert 'it is unknown how many' in preview and 'The backup has no later commit' in preview
    if are_back:
        make_silent(backup)
        refusal = operator.ctl('restore', '--in-place', '-y', status=1)
        assert advised(refusal, 'ones. Run `neoctl start --force`') == force

    operator.ctl(*force, '-y')
    assert trio.names() == 'page unsaved'
    if not are_back:
        trio.edit('page')
        first.start()
        second.start()
    check_recovers(trio, 'page unsaved')


@pytest.mark.release
def test_a_survivor_that_was_behind_yields_to_the_backup(new_server: NewServer,
                                                         backup: Path) -> None:
    trio = site(new_server, backup)
    first, second, third = trio.servers
    third.kill()
    trio.edit('tuesday')
    trio.wait_backup()
    destroy(first, second)
    make_silent(backup)
    third.start()
    status = third.wait_status('The backup has MORE')
    restore = advised(status, 'with an empty one, and run `neoctl restore --in-place`')
    preview = third.ctl('start', '--force', '-n')
    assert advised(preview, 'an empty volume, and run `neoctl restore --in-place`') == restore

    first.start()
    second.start()
    assert 'The backup has MORE' in first.ctl('start', '--force', '-n')
    first.ctl(*restore, '-y')
    check_recovers(trio, 'page tuesday')


@pytest.mark.release
def test_a_backup_that_cannot_be_read_is_not_taken_for_an_older_one(new_server: NewServer,
                                                                    backup: Path) -> None:
    trio = site(new_server, backup)
    first, second, third = trio.servers
    destroy(first, second)
    away = backup.rename(backup.with_name('away'))
    status = third.wait_status('It is unknown whether')
    compare = advised(status, 'with the backup: run `neoctl start --force -n`')
    assert 'This server cannot tell' in third.ctl(*compare)
    shutil.copytree(away, backup, dirs_exist_ok=True)
    assert 'The backup has no later commit' in third.ctl(*compare)


@pytest.mark.release
def test_an_older_copy_of_a_lost_backup_does_not_replace_the_survivor(new_server: NewServer,
                                                                      backup: Path) -> None:
    trio = site(new_server, backup)
    first, second, third = trio.servers
    off_site = shutil.copytree(backup, backup.with_name('off-site'))
    trio.edit('today')
    destroy(first, second)
    shutil.rmtree(backup)
    backup.mkdir()
    make_silent(off_site)
    first.start()
    second.start()
    first.wait_status('the cluster cannot start without')
    refusal = first.ctl('restore', '--in-place', '--from', off_site, '-y', status=None)
    first.ctl(*advised(refusal, 'ones. Run `neoctl start --force`'), '-y')
    assert trio.names() == 'page today'


@pytest.mark.release
def test_a_named_backup_that_has_more_than_the_survivor_is_restored(new_server: NewServer,
                                                                    backup: Path) -> None:
    trio = site(new_server, backup)
    first, second, third = trio.servers
    third.kill()
    older = shutil.copytree(backup, backup.with_name('older'))
    trio.edit('tuesday')
    trio.wait_backup()
    destroy(first, second)
    rescued = backup.rename(backup.with_name('rescued'))
    older.rename(backup)
    make_silent(backup)
    make_silent(rescued)
    trio.start()
    first.wait_status('the cluster cannot start without')
    first.ctl('restore', '--in-place', '--from', rescued, '-y')
    assert trio.names() == 'page tuesday'
