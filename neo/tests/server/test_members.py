"""docs/design/members.md, with three real servers."""
import os
import shlex
import shutil
import signal
import subprocess
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
import ZODB

from ...client.Storage import Storage
from ...server.backups.claims import Claims
from .. import former
from ..advice import advised
from ..daemons import wait_for
from .servers import TIMEOUT, Server, make_silent
from .test_restores import at
from .test_who_writes import assert_one_generation
from .trio import Trio, probe

NewServer = Callable[..., Server]
release = pytest.mark.release


def site(new_server: NewServer, backup: Path) -> Trio:
    """Return a running site whose backup has `page`."""
    trio = Trio(new_server, BACKUP=backup).start()
    trio.edit('page')
    trio.wait_backup()
    return trio


def site_with_one_volume_left(new_server: NewServer, backup: Path) -> Trio:
    """The first two servers have lost theirs, and the cluster kept two copies."""
    trio = site(new_server, backup)
    first, second, third = trio.servers
    first.ctl('set', 'replicas', '1', '-y')
    first.ctl('tweak')
    # Until its first beat, a writer thinks that it is alone, and would never fall silent.
    claims = Claims(str(third.directory))
    wait_for(lambda: claims.is_wanted or not claims.saved.read(), 'a beat of the writer')
    trio.lose(first, second)
    return trio


def lone_first(trio: Trio) -> Server:
    """Start the first server alone, with `page`."""
    first = trio.servers[0]
    first.variables['MASTERS'] = None
    first.start().edit('page')
    return first


def list_all(trio: Trio) -> None:
    first = trio.servers[0]
    first.stop()
    first.variables['MASTERS'] = trio.masters
    first.start()


def stop_without_the_first(trio: Trio) -> None:
    """Stop all servers, so that the other two can start without the first one."""
    first, *others = trio.servers
    first.kill()
    assert trio.names() == 'page'
    for server in others:
        server.kill()


def kept(server: Server) -> list[Path]:
    return sorted(server.directory.glob('set-aside-*'))


# -- formation ------------------------------------------------------------------------------------
def test_three_empty_servers_form_a_redundant_site(new_server: NewServer, backup: Path) -> None:
    trio = site(new_server, backup)
    trio.wait_redundant()
    trio.servers[1].wait_status('OK')
    for server in trio.servers:
        assert 'WARNING applications are refused' not in server.log()
    trio.servers[0].kill()
    trio.edit('later')
    assert trio.names() == 'later page'


@release
def test_servers_without_a_backup_form_a_site_that_does_not_shrink(new_server: NewServer) -> None:
    trio = Trio(new_server).start()
    trio.edit('page')
    trio.wait_redundant()
    for server in trio.servers:
        server.kill()
    first = trio.servers[0]
    first.variables['MASTERS'] = None
    assert first.start().wait_status('names only this server').startswith('CRITICAL')


@release
def test_a_forced_creation_waits_for_the_server_that_may_have_the_backup(new_server: NewServer
                                                                         ) -> None:
    trio = Trio(new_server)
    _, second, third = trio.servers
    second.start()
    third.start()
    wait_for(lambda: 'running' in second.ctl('start', status=None), 'a start', interval=.3)
    status = second.wait_status('does not answer')
    assert trio.refuses_applications()
    second.ctl(*advised(status, 'that server, run `neoctl resume --accept-data`'), '-y')
    trio.edit('page')


@release
def test_one_copy_and_several_directories_are_reported(new_server: NewServer,
                                                       tmp_path: Path) -> None:
    trio = Trio(new_server)
    for server in trio.servers:
        server.variables['BACKUP'] = tmp_path / ('backup of ' + server.host)
        Path(str(server.variables['BACKUP'])).mkdir()
    trio.start().edit('page')
    first = trio.servers[0]
    first.wait_status('back up into different directories')
    first.ctl('set', 'replicas', '0', '-y')
    first.ctl('tweak')
    status = first.wait_status('has only one copy')
    assert status.count('has only one copy') == 1
    first.ctl(*advised(status, 'stops it. %s `neoctl set replicas %d`'))
    first.ctl(*advised(status, '`, and then `neoctl tweak`', 'membership.py'))
    trio.wait_redundant()


# -- growth ---------------------------------------------------------------------------------------
@release
def test_one_becomes_three_when_the_newcomers_start_first(new_server: NewServer,
                                                          backup: Path) -> None:
    """That is the order of a StatefulSet, which updates the first pod once the others are ready."""
    trio = Trio(new_server, BACKUP=backup)
    first = lone_first(trio)
    for newcomer in trio.servers[1:]:
        newcomer.start()
        wait_for(lambda server=newcomer: probe(server) == 'ok', 'readiness')  # type: ignore[misc]
    first.wait_status('is added once %s has the same NEO_MASTERS' % first.host)
    list_all(trio)
    first.wait_log('the site now has 3 copies')
    trio.wait_redundant()
    first.wait_status('OK')
    first.kill()
    trio.edit('later')
    trio.wait_backup()
    assert trio.names() == 'later page'
    assert_one_generation(backup)
    assert not [server for server in trio.servers if 'restore --in-place' in server.log()]


@release
def test_the_site_serves_alone_until_all_newcomers_fit(new_server: NewServer) -> None:
    trio = Trio(new_server)
    first, second, third = trio.servers
    lone_first(trio)
    third.variables['MASTERS'] = None
    third.start().edit('of another site')
    third.stop()
    list_all(trio)
    second.start()
    first.wait_status('the server %s does not answer' % third.host)
    assert 'add all' not in first.ctl('print', 'summary')

    third.variables['MASTERS'] = trio.masters
    first.stop()
    third.start()
    first.start().wait_status('%s belongs to another cluster' % third.host)
    assert first.names() == 'page' and third.names() == 'of another site'

    third.variables['MASTERS'] = '%s %s' % (first.variables['BIND'], third.variables['BIND'])
    trio.lose(third)
    first.wait_status('%s has other NEO_MASTERS' % third.host)
    assert first.ctl('print', 'node', 'master').count('RUNNING') == 1

    third.variables['MASTERS'] = trio.masters
    trio.lose(third)
    first.wait_log('the site now has 3 copies')
    assert trio.names() == 'page'


@release
def test_a_list_without_its_own_name_only_delays_the_growth(new_server: NewServer) -> None:
    trio = Trio(new_server)
    first, *newcomers = trio.servers
    lone_first(trio).stop()
    first.variables['MASTERS'] = trio.masters.replace(first.host, '127.0.0.1')
    first.start().wait_status('NEO_MASTERS lacks its own name')
    assert first.names() == 'page'
    list_all(trio)
    for newcomer in newcomers:
        newcomer.start()
    first.wait_log('the site now has 3 copies')


@release
def test_no_new_volume_opens_an_outdated_site(new_server: NewServer, backup: Path,
                                              tmp_path: Path) -> None:
    trio = site(new_server, backup)
    first, *others = trio.servers
    stop_without_the_first(trio)
    for server in others:
        shutil.copytree(server.directory, tmp_path / server.host)
    trio.start().edit('later')
    trio.wait_backup()
    for server in trio.servers:
        server.kill()
    for server in others:
        shutil.rmtree(server.directory)
        (tmp_path / server.host).rename(server.directory)
        server.start()
    trio.lose(first)
    first.wait_log('this volume now belongs to the site')
    first.wait_log('outdated, or a copy')
    first.ctl('set', 'primary', first.host + '-master')
    assert trio.refuses_applications()


@release
def test_a_removed_member_is_not_added_again(new_server: NewServer) -> None:
    trio = Trio(new_server)
    first = lone_first(trio)
    list_all(trio)
    for newcomer in trio.servers[1:]:
        newcomer.start()
    first.wait_log('the site now has 3 copies')
    first.ctl('set', 'replicas', '0', '-y')
    for newcomer in trio.servers[1:]:
        first.ctl('drop', newcomer.host + '-storage', '-y')
        first.ctl('drop', newcomer.host + '-master', '-y')
    wait_for(lambda: first.ctl('print', 'node', 'storage').count('RUNNING') == 1, 'one storage')
    list_all(trio)
    trio.lose(*trio.servers[1:])
    wait_for(lambda: first.ctl('print', 'node', 'storage').count('PENDING') == 2, 'the storages')
    status = first.wait_status('add all`')
    assert first.ctl('print', 'node', 'master').count('RUNNING') == 1
    first.ctl(*advised(status, 'Run `neoctl add all`', 'membership.py'))
    assert first.ctl('print', 'node', 'storage').count('RUNNING') == 3


@release
def test_a_lost_volume_returns_by_itself(new_server: NewServer, backup: Path) -> None:
    trio = site(new_server, backup)
    first, second, _ = trio.servers
    second.ctl('set', 'rebuild-after', '5s')
    trio.lose(first)
    first.wait_log('this volume now belongs to the site')
    assert probe(first) != 'ok'
    trio.wait_redundant()
    first.ctl('set', 'primary', first.host + '-master')
    second.kill()
    assert trio.names() == 'page'
    assert 'restore --in-place' not in first.log()


@release
def test_an_empty_server_with_the_old_list_gives_way(new_server: NewServer, backup: Path) -> None:
    """The backup keeps the cluster that it creates closed, until it gets the list."""
    trio = site(new_server, backup)
    first, *others = trio.servers
    others[0].ctl('set', 'rebuild-after', '5s')
    stop_without_the_first(trio)
    first.variables['MASTERS'] = None
    trio.lose(first)
    first.wait_status('this volume is new')
    for server in others:
        server.start()
    trio.edit('beside it')
    trio.wait_backup()
    list_all(trio)
    first.wait_log('leaves the empty cluster')
    assert trio.names() == 'beside it page'


# -- restores -------------------------------------------------------------------------------------
@release
def test_any_member_goes_back_to_last_night(new_server: NewServer, backup: Path) -> None:
    trio = site(new_server, backup)
    evening = time.time()
    for server in trio.servers:
        trio.edit('bad')
        server.ctl('restore', '--in-place', at(evening), '-y')
        assert trio.names() == 'page'
    trio.edit('next')
    trio.wait_backup()
    trio.wait_redundant()


def lost_site(new_server: NewServer, backup: Path, has_all_backups: bool) -> tuple[Trio, str]:
    """Return three servers that have lost their volumes, and the status.  At least the third one
    has the backup."""
    trio = Trio(new_server, BACKUP=backup)
    first, second, third = trio.servers
    if not has_all_backups:
        for server in first, second:
            server.variables.update(BACKUP=None, BACKUP_MAX_AGE='15min')
    trio.start().edit('page')
    with closing(Storage(trio.masters, 'main', read_only=True)) as storage:
        third.wait_saved(storage.lastTransaction().hex())
    for server in trio.servers:
        server.kill()
    make_silent(backup)
    trio.lose(*trio.servers)
    first.wait_status('the site is in the backup')
    assert trio.refuses_applications()
    # A server may hear of another one's backup before it has read its own.
    place = str(backup) if has_all_backups else 'of the server'
    return trio, first.wait_log('the site is in the backup ' + place)


@release
@pytest.mark.parametrize('has_all_backups', [True, False])
def test_all_volumes_are_lost(new_server: NewServer, backup: Path, has_all_backups: bool,
                              capfd: pytest.CaptureFixture[str]) -> None:
    trio, message = lost_site(new_server, backup, has_all_backups)
    first, second, third = trio.servers
    if has_all_backups:
        restore = advised(message, 'own volumes are lost, run `neoctl restore --in-place`')
    else:
        restore = advised(message, 'If the volumes are lost, run `neoctl restore --in-place`')
        assert 'the server that has it' in first.ctl(*restore, '-y', status=1)
    second.stop()
    with third.popen('neoctl', *restore, '-y') as command:
        said: list[str] = []

        def has_said(text: str) -> bool:
            said.extend(capfd.readouterr())
            return text in ''.join(said)

        wait_for(lambda: has_said('for an answer from ' + second.host), 'the wait')
        second.start()
    assert has_said('is restored') and command.returncode == 0, ''.join(said)
    assert not has_said('may have commits')
    assert trio.names() == 'page'
    trio.wait_redundant()
    first.wait_status('OK', 90)


@release
@pytest.mark.parametrize('has_all_backups', [True, False])
def test_a_person_may_begin_an_empty_site(new_server: NewServer, backup: Path,
                                          has_all_backups: bool) -> None:
    trio, message = lost_site(new_server, backup, has_all_backups)
    if has_all_backups:
        accept = advised(message, 'empty site, run `neoctl resume --accept-data`', 'admission.py')
    else:
        accept = advised(message, 'empty site, run `neoctl resume --accept-data`', 'membership.py')
    trio.servers[2].ctl(*accept, '-y')
    trio.edit('new')
    assert trio.names() == 'new'
    trio.servers[0].wait_status('OK', 90)


@release
@pytest.mark.parametrize('restorer, empties_third', [(0, False), (2, False), (2, True)])
def test_two_volumes_are_lost(new_server: NewServer, backup: Path, restorer: int,
                              empties_third: bool) -> None:
    trio = site_with_one_volume_left(new_server, backup)
    first, second, third = trio.servers
    status = third.wait_status('If the earlier volumes are lost')
    restore = advised(status, 'earlier volumes are lost, run `neoctl restore --in-place`')
    if empties_third:
        trio.lose(third)
    make_silent(backup)
    server = trio.servers[restorer]
    if not empties_third:
        question = server.ctl('restore', status=1)
        assert 'would be set aside on the volume of each' in question
        assert 'the present files on %s may have commits' % third.host in question
        assert not kept(third)
    said = server.ctl(*restore, '-y')
    assert said.count('may have commits') == (not empties_third)
    assert trio.names() == 'page'
    if not empties_third:
        aside, = kept(third)
        assert (aside / 'storage.sqlite').exists() and str(aside) in said
    trio.wait_redundant()
    trio.edit('next')
    trio.wait_backup()
    first.wait_status('OK')


@release
def test_a_member_that_is_only_cut_off_restores_nothing(new_server: NewServer, backup: Path,
                                                        tmp_path: Path) -> None:
    """Its own side has two new, empty servers, while the real ones run elsewhere."""
    real = site(new_server, backup)
    survivor = real.servers[2]
    survivor.stop()
    side = Trio(lambda name, **variables: new_server(name + ' here', **variables), BACKUP=backup)
    shutil.copytree(survivor.directory, side.servers[2].directory)
    side.start()
    for server in side.servers[1:]:
        assert 'still writing' in server.ctl('restore', '--in-place', '-y', status=1)
    assert not kept(side.servers[2])
    assert real.names() == 'page'


@release
def test_an_old_member_that_returns_harms_nothing(new_server: NewServer, backup: Path) -> None:
    trio = site(new_server, backup)
    first, second, third = trio.servers
    for server in trio.servers:
        server.kill()
    old = shutil.copytree(first.directory, first.directory.with_name('old'))
    make_silent(backup)
    trio.lose(*trio.servers)
    second.ctl('restore', '--in-place', '-y')
    second.ctl('set', 'rebuild-after', '5s')
    trio.edit('restored')

    first.kill()
    shutil.rmtree(first.directory)
    old.rename(first.directory)
    first.start()
    for server in second, third:        # their admin nodes try the first master first
        server.stop()
    for server in second, third:
        server.start()
    trio.edit('beside the old one')
    trio.wait_backup()
    second.wait_status('%s belongs to another cluster' % first.host)
    status = first.wait_status('belongs to another cluster than the site')
    assert 'the site is running on' in first.ctl('restore', '--in-place', '-y', status=1)

    subprocess.run(shlex.split(status.partition('run `')[2].partition('`')[0]), check=True)
    first.stop()
    first.start()
    trio.wait_redundant()
    assert trio.names() == 'beside the old one page restored' and len(kept(first)) == 1


@release
def test_two_old_members_that_return_in_turn_stay_closed(new_server: NewServer,
                                                         backup: Path) -> None:
    trio = site(new_server, backup)
    first, second, third = trio.servers
    stop_without_the_first(trio)
    for server in second, third:
        shutil.copytree(server.directory, server.directory.with_name(server.host))
    make_silent(backup)
    trio.lose(*trio.servers)
    first.ctl('restore', '--in-place', '-y')
    trio.edit('restored')
    trio.wait_backup()

    for server in second, third:
        server.kill()
        shutil.rmtree(server.directory)
        server.directory.with_name(server.host).rename(server.directory)
        server.start()
        server.wait_log('stay stopped')
    assert trio.refuses_applications()


@release
@pytest.mark.parametrize('has_backup', [True, False])
def test_the_lone_volume_from_before_a_restore_harms_nothing(new_server: NewServer, backup: Path,
                                                             has_backup: bool) -> None:
    trio = Trio(new_server, BACKUP=backup)
    first, second, third = trio.servers
    lone_first(trio).wait_backup()
    first.kill()
    old = first.directory.rename(first.directory.with_name('old'))
    make_silent(backup)
    first.variables.update(MASTERS=trio.masters, BACKUP=backup if has_backup else None)
    trio.start()
    second.ctl('restore', '--in-place', '-y')
    first.kill()                        # the others must not depend on the one that has restored
    trio.edit('restored')
    shutil.rmtree(first.directory)
    old.rename(first.directory)
    first.start()
    assert trio.names() == 'page restored'
    first.wait_log('stay stopped')
    for server in second, third:
        server.stop()
        server.start()
    trio.edit('updated')
    assert trio.names() == 'page restored updated'
    trio.wait_backup(second)


@release
def test_a_restore_waits_for_a_site_that_is_starting(new_server: NewServer, backup: Path) -> None:
    """A member that stands by has no claim on its volume."""
    trio = site(new_server, backup)
    evening = time.time()
    trio.edit('bad')
    trio.wait_backup()
    standby = next(server for server in trio.servers if 'backing up into' not in server.log())
    wait_for(lambda: not (standby.directory / 'backup-writer.json').exists(), 'standing by')
    for server in trio.servers:
        server.kill()
    make_silent(backup)
    standby.start()
    with standby.popen('neoctl', 'restore', '--in-place', at(evening), '-y') as restore:
        standby.wait_log('still, after')
        for server in trio.servers:
            if server is not standby:
                server.start()
        assert restore.wait(TIMEOUT) == 0
    assert trio.names() == 'page' and not any(map(kept, trio.servers))


@release
def test_a_restore_can_be_repeated_after_files_could_not_move(new_server: NewServer,
                                                              backup: Path) -> None:
    trio = site_with_one_volume_left(new_server, backup)
    first, second, third = trio.servers
    make_silent(backup)
    fault = third.directory / 'setting-aside'
    fault.symlink_to('nowhere')
    assert 'Once that is solved' in first.ctl('restore', '--in-place', '-y', status=1)
    fault.unlink()
    make_silent(backup)
    wait_for(lambda: 'is restored' in first.ctl('restore', '--in-place', '-y', status=None),
             'the restore', TIMEOUT, interval=1)
    assert trio.names() == 'page'


@release
def test_a_restore_that_dies_between_two_servers_can_be_repeated(new_server: NewServer,
                                                                 backup: Path) -> None:
    trio = site_with_one_volume_left(new_server, backup)
    first, second, third = trio.servers
    make_silent(backup)
    third.signal('neostorage', signal.SIGSTOP)          # so its server takes long to stop it
    with first.popen('neoctl', 'restore', '--in-place', '-y') as restore:
        second.wait_log('were set aside', 90)
        os.killpg(restore.pid, signal.SIGKILL)
    third.signal('neostorage', signal.SIGCONT)
    first.wait_status('has not finished')
    assert trio.refuses_applications()
    make_silent(backup)
    second.ctl('restore', '--in-place', '-y')
    assert trio.names() == 'page'
    assert (kept(third)[0] / 'storage.sqlite').exists()


@release
def test_one_damaged_member_does_not_replace_the_others(new_server: NewServer,
                                                        backup: Path) -> None:
    trio = site(new_server, backup)
    first = trio.servers[0]
    first.stop()
    (first.directory / 'storage.sqlite').write_bytes(b'damaged!' * 4096)
    first.start().wait_status('give this server an empty volume')
    assert 'the site is running on' in first.ctl('restore', '--in-place', '-y', status=1)
    assert not any(map(kept, trio.servers))


# -- NEO 2.8 --------------------------------------------------------------------------------------
@release
def test_a_volume_grows_with_its_upgrade(new_server: NewServer, backup: Path) -> None:
    trio = Trio(new_server, BACKUP=backup)
    first = trio.servers[0]
    present, first.checkout = first.checkout, former.checkout()
    lone_first(trio)
    for newcomer in trio.servers[1:]:
        newcomer.start()
        wait_for(lambda server=newcomer: probe(server) == 'ok', 'readiness')  # type: ignore[misc]
    first.checkout = present
    with closing(ZODB.DB(first.storage(wait_timeout=30))) as database:
        list_all(trio)
        first.wait_log('the site now has 3 copies')
        first.kill()
        with database.transaction() as connection:      # it was given only the first server
            assert 'page' in connection.root()


@release
def test_a_server_whose_master_was_never_added_keeps_backing_up(new_server: NewServer,
                                                                backup: Path) -> None:
    trio = Trio(new_server, BACKUP_MAX_AGE='15min')
    first, second, _ = trio.servers
    second.variables.update(BACKUP=backup, MASTERS=' '.join(trio.masters.split()[:2]))
    lone_first(trio)
    second.start()
    wait_for(lambda: 'PENDING' in first.ctl('print', 'node', 'storage'), 'the storage', interval=.3)
    for command in 'add all', 'set replicas 1', 'tweak':
        first.ctl(*command.split())
    trio.wait_backup(second)
