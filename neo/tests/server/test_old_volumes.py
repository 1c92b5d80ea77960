"""Members that start on volumes from the past of their site."""
import shlex
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from ..advice import advised
from ..daemons import wait_for
from .servers import Server, make_silent
from .trio import Trio

NewServer = Callable[..., Server]
pytestmark = pytest.mark.release


def take_snapshots(*servers: Server) -> None:
    """This leaves them stopped."""
    for server in servers:
        server.kill()
    for server in servers:
        shutil.copytree(server.directory, server.directory.with_name(server.host))


def roll_back(*servers: Server) -> None:
    """This leaves them stopped."""
    for server in servers:
        server.kill()
    for server in servers:
        shutil.rmtree(server.directory)
        server.directory.with_name(server.host).rename(server.directory)


def set_aside_as_advised(server: Server) -> None:
    command = server.wait_log('stay stopped').partition('run `')[2].partition('`')[0]
    subprocess.run(shlex.split(command), check=True)
    server.stop()
    server.start()


@pytest.mark.parametrize('place, all_restart', [(None, False), (None, True), ('own', False),
                                                ('shared', False), ('shared', True)])
def test_a_snapshot_from_before_the_growth_never_serves(new_server: NewServer, backup: Path,
                                                        place: str | None,
                                                        all_restart: bool) -> None:
    trio = Trio(new_server, BACKUP=backup if place == 'shared' else None)
    first, *others = trio.servers
    first.variables.update(MASTERS=None, BACKUP=place and backup)
    first.start().edit('page')
    if place:
        first.wait_backup()
    take_snapshots(first)
    earlier_backup = shutil.copytree(backup, backup.with_name('earlier'))
    first.variables['MASTERS'] = trio.masters
    trio.start()
    wait_for(lambda: first.ctl('print', 'node', 'master', status=None).count('RUNNING') == 3,
             'the growth', interval=.3)
    trio.wait_redundant()
    first.ctl('set', 'rebuild-after', '5s')
    trio.edit('later')

    roll_back(first)
    if place == 'own':                  # the snapshot is one of the whole machine
        shutil.rmtree(backup)
        earlier_backup.rename(backup)
    assert trio.names() == 'later page'
    if all_restart:
        for server in others:
            server.kill()
        trio.start()
    else:
        first.start()
    trio.edit('beside it')
    # If the other masters reach its master before its own storage does, it simply catches up.
    wait_for(lambda: 'from the past of the site' in first.log()
             or 'all partitions are up to date' in first.log(), 'the snapshot gives way')
    assert trio.names() == 'beside it later page'

    if 'from the past of the site' in first.log():
        set_aside_as_advised(first)
    trio.wait_redundant()
    assert trio.names() == 'beside it later page'
    if place == 'shared':
        trio.wait_backup()


@pytest.mark.parametrize('is_shared', [True, False])
def test_two_volumes_from_before_a_restore_never_serve(new_server: NewServer, backup: Path,
                                                       is_shared: bool) -> None:
    trio = Trio(new_server, BACKUP=backup if is_shared else None)
    first, second, third = trio.servers
    second.variables['BACKUP'] = backup
    trio.start().edit('page')
    trio.wait_backup(second)
    trio.wait_redundant()
    first.kill()
    assert trio.names() == 'page'
    take_snapshots(second, third)
    make_silent(backup)
    trio.lose(*trio.servers)
    second.ctl('restore', '--in-place', '-y')
    trio.edit('restored')
    trio.wait_backup(second)

    # Only a member that has not run the restore is left to know of it.
    roll_back(second, third)
    if not is_shared:
        second.variables['BACKUP'] = None
    second.start()
    third.start()
    assert trio.refuses_applications()
    for server in second, third:
        server.wait_status('belongs to another cluster than the site')
    first.wait_status('belongs to another cluster: see the log there')
    first.stop()
    assert trio.refuses_applications()


def test_the_only_backup_keeps_the_cluster_closed_whichever_member_is_the_primary(
        new_server: NewServer, backup: Path) -> None:
    trio = Trio(new_server)
    first, second, third = trio.servers
    third.variables['BACKUP'] = backup
    trio.start().edit('page')
    trio.wait_redundant()
    take_snapshots(*trio.servers)
    trio.start().edit('later')
    trio.wait_backup(third)
    roll_back(*trio.servers)
    make_silent(backup)

    trio.start()
    assert trio.refuses_applications()
    advice = third.wait_log('outdated, or a copy')
    for server in first, second:
        server.ctl('set', 'primary', server.host + '-master')
        server.wait_status('the backup of the server %s shows' % third.host)
        assert trio.refuses_applications()
    third.ctl(*advised(advice, 'latest data here, run `neoctl restore --in-place`'), '-y')
    assert trio.names() == 'later page'


def test_an_empty_member_with_the_only_backup_keeps_two_snapshots_closed(new_server: NewServer,
                                                                         backup: Path) -> None:
    trio = Trio(new_server)
    first, second, third = trio.servers
    third.variables['BACKUP'] = backup
    trio.start().edit('page')
    trio.wait_redundant()
    take_snapshots(*trio.servers)
    trio.start().edit('later')
    trio.wait_backup(third)
    roll_back(*trio.servers)
    shutil.rmtree(third.directory)

    third.start()
    first.start()
    first.wait_status('the cluster cannot start without')       # its first 10 s are over
    second.start()
    third.wait_log('outdated, or a copy')
    first.wait_log('the backup of the server %s shows' % third.host)
    assert trio.refuses_applications()


def test_two_snapshots_catch_up_with_the_third_member(new_server: NewServer, backup: Path) -> None:
    trio = Trio(new_server, BACKUP=backup).start()
    first, second, third = trio.servers
    trio.edit('page')
    first.ctl('set', 'replicas', '2')
    first.ctl('tweak')
    trio.wait_redundant()
    take_snapshots(second, third)
    second.start()
    third.start()
    trio.edit('later')
    trio.wait_backup()
    roll_back(second, third)
    second.start()
    third.start()
    assert trio.names() == 'later page'
    trio.wait_redundant()


def test_two_volumes_that_a_forced_start_has_left_out_never_serve(new_server: NewServer) -> None:
    trio = Trio(new_server).start()
    first, *others = trio.servers
    trio.edit('page')
    first.ctl('set', 'replicas', '2')
    first.ctl('tweak')
    trio.wait_redundant()
    for server in trio.servers:
        server.kill()
    first.variables['MASTERS'] = None
    first.start()
    wait_for(lambda: 'is running' in first.ctl('start', '--force', '-y', status=None),
             'a forced start', interval=1)
    first.edit('later')
    for server in others:
        server.start()
    for server in others:
        server.wait_log('from the past of the site')
    assert trio.names() == 'later page'
