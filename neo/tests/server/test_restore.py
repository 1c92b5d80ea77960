"""A restore onto new files: what it checks before they move, and what a waiting question allows.
Most tests run the restore in this process, so that they can act while it asks."""
import json
import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path

import pytest
import ZODB
from persistent.mapping import PersistentMapping

from ...cli.confirmation import Declined
from ...configuration.conf_syntax import UsageError
from ...local.control import CONF
from ...protocol.limits import MiB
from ...server.restores.command import run as run_restore
from ...server.volume import DATABASE, Volume
from ..advice import advised
from ..backup.installation import ASKED, damage, question_in
from ..backup.sites import run
from ..ctl.prepared import command_of
from ..daemons import wait_for
from ..full_disk import SmallDisk
from .pages import overwrite
from .servers import Server, make_silent

NewServer = Callable[..., Server]
RECORDS = 'obj leaf'            # the comparison reads these pages
TTIDS = 'trans_ttid leaf'       # only writes touch these
pytestmark = pytest.mark.release


def restore(server: Server, *options: str, status: int = 0, agrees: bool = True,
            meanwhile: Callable[[], object] | None = None) -> str:
    """Return all that it says, with its questions."""
    def confirm(loss: str, about: str) -> None:
        print(ASKED + loss.replace('\n', '. '))
        if meanwhile:
            meanwhile()
        if not agrees:
            raise Declined

    def main(words: list[str]) -> int:
        request = command_of('restore', *words).request()
        try:
            run_restore(replace(request, wait=0), str(server.directory), confirm)
        except (UsageError, Declined) as error:
            print(error)
            return 1
        return 0

    returned, said = run(*options, main=main)
    assert returned == status, said
    return said


def last_tid(server: Server) -> str:
    with closing(server.storage()) as storage:
        return '0x' + storage.lastTransaction().hex()


def stopped_site(server: Server, objects: int = 50, size: int = 2000) -> str:
    """Commit `page`, and then `late`.  Return the option that leads to the first."""
    server.start()
    with server.root() as root:
        root['page'] = [PersistentMapping(text=os.urandom(size)) for _ in range(objects)]
    earlier = '--at=' + last_tid(server)
    server.edit('late')
    server.wait_backup()
    server.stop()
    return earlier


def damaged_site(server: Server, kind: str = RECORDS) -> str:
    earlier = stopped_site(server)
    overwrite(server.directory / DATABASE, kind)
    server.start().wait_log('RUNNING')
    return earlier


def kept(server: Server) -> list[Path]:
    return Volume(str(server.directory)).kept_directories()


@pytest.fixture
def server(new_server: NewServer, backup: Path, without_watch: None) -> Server:
    return new_server('volume', BACKUP=backup)


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[SmallDisk]:
    with closing(SmallDisk(tmp_path / 'disk', 400 * MiB)) as small:
        yield small


def leave_free(disk: SmallDisk, size: int) -> None:
    disk.resize(400 * MiB - disk.free() + size)


# -- damage ---------------------------------------------------------------------------------------
def test_damage_that_the_comparison_meets_leads_to_new_files(server: Server) -> None:
    earlier = damaged_site(server)
    asked = question_in(restore(server, earlier, agrees=False, status=1))
    assert 'the database is damaged. Its files would be set aside' in asked
    assert 'would lose any of its commits' in asked and not kept(server)
    said = restore(server, earlier)
    assert server.names() == 'page' and len(kept(server)) == 1
    undo = advised(said.replace(' -f %s' % (server.directory / CONF), ''),
                   '`neoctl restore --in-place %s`')
    server.ctl(*undo, '-y')
    assert server.names() == 'late page'


def test_damage_that_the_copy_meets_needs_no_second_question(server: Server) -> None:
    earlier = damaged_site(server, TTIDS)
    said = restore(server, earlier, '--no-history')
    assert 'the restore continues on new files' in said
    assert server.names() == 'page' and len(kept(server)) == 1
    server.edit('next')
    server.wait_backup()


def test_damage_that_has_stopped_a_commit_is_remembered(server: Server) -> None:
    """After a restart, the storage runs well again, and equals its backup."""
    damaged_site(server, TTIDS)
    with subprocess.Popen([sys.executable, '-c', COMMIT, server.variables['BIND']],
                          env=server.environment) as application:
        try:
            wait_for(lambda: Volume(str(server.directory)).is_damaged, 'the storage exits')
        finally:
            application.kill()
    server.stop()
    restore(server.start())
    assert server.names() == 'late page' and len(kept(server)) == 1


COMMIT = '''import sys, ZODB, neo.client.Storage
with ZODB.DB(neo.client.Storage.Storage(sys.argv[1], 'main')).transaction() as connection:
    connection.root.lost = True
'''


def test_an_intact_database_stays_in_its_place(server: Server) -> None:
    earlier = stopped_site(server)
    restore(server.start(), earlier, meanwhile=lambda: server.signal('neostorage'))
    assert server.names() == 'page' and not kept(server)


def test_a_damaged_database_that_cannot_move_is_erased(server: Server) -> None:
    stopped_site(server)
    Volume(str(server.directory)).note_damage()
    with closing(SmallDisk(server.directory / (DATABASE + '.rescued-1'), MiB)):
        restore(server.start(), '--no-history')
        assert server.names() == 'late page' and not kept(server)
        server.stop()


@pytest.mark.usefixtures('without_watch')
def test_a_full_disk_is_no_reason_for_new_files(disk: SmallDisk, new_server: NewServer,
                                                backup: Path) -> None:
    stopped_site(new_server('lost', BACKUP=backup))
    make_silent(backup)
    server = new_server('disk/volume').start()
    server.edit('own')
    server.stop()
    server.variables['BACKUP'] = backup
    server.start().wait_status('is NOT backed up')
    disk.fill()
    assert 'may well be intact' in restore(server, status=1)


# -- the plan comes first -------------------------------------------------------------------------
def test_nothing_moves_if_the_backup_cannot_be_restored(server: Server, backup: Path) -> None:
    damaged_site(server, RECORDS)
    Volume(str(server.directory)).note_damage()
    server.stop()
    damage(max(backup.glob('*.neobackup'), key=lambda path: path.stat().st_size))
    assert 'Nothing was changed' in restore(server.start(), status=1)
    assert not kept(server) and not server.refuses_applications()


@pytest.mark.usefixtures('without_watch')
def test_an_outdated_volume_without_room_keeps_its_site(
        disk: SmallDisk, new_server: NewServer, backup: Path, tmp_path: Path) -> None:
    server = new_server('disk/volume', BACKUP=backup)
    stopped_site(server, 30, MiB)
    make_silent(backup)
    other = new_server('other', BACKUP=backup).start()
    restore(other)
    other.edit('elsewhere')
    other.wait_backup()
    other.stop()
    make_silent(backup)
    server.start().wait_status('applications are refused')
    leave_free(disk, 20 * MiB)
    said = restore(server, status=1)
    assert 'no room beside the present files' in said and 'Nothing was changed' in said
    assert not kept(server)
    server.ctl('resume', '--accept-data', '-y')
    assert server.names() == 'late page'


def test_damaged_files_are_deleted_only_if_the_question_has_said_so(
        disk: SmallDisk, new_server: NewServer, backup: Path) -> None:
    server = new_server('disk/volume', BACKUP=backup)
    stopped_site(server, 30, MiB)
    overwrite(server.directory / DATABASE, 'header')
    server.start().wait_log('exits again and again')
    said = restore(server, status=1, meanwhile=lambda: leave_free(disk, 80 * MiB))
    assert 'set aside' in question_in(said) and 'the free space has changed' in said
    asked = question_in(restore(server))
    assert 'DELETED' in asked and 'CANNOT BE UNDONE' in asked
    assert server.names() == 'late page' and not kept(server)


# -- while the question waits ---------------------------------------------------------------------
@pytest.mark.parametrize('is_damaged', [False, True])
def test_a_commit_during_the_question_is_saved_and_stays(server: Server, is_damaged: bool) -> None:
    def edit() -> None:
        server.edit('meanwhile')
        server.wait_backup()
        server.wait_status('OK')

    earlier = stopped_site(server)
    if is_damaged:
        Volume(str(server.directory)).note_damage()
    assert 'meanwhile' in restore(server.start(), earlier, status=1, meanwhile=edit)
    assert server.names() == 'late meanwhile page' and not kept(server)


def test_no_files_move_once_one_has_become_a_mount_point(server: Server) -> None:
    server.start().edit('page')
    server.wait_backup()
    Volume(str(server.directory)).note_damage()
    with ExitStack() as stack:
        def mount() -> None:
            path = server.directory / (DATABASE + '.rescued-1')
            stack.enter_context(closing(SmallDisk(path, MiB)))

        assert 'Nothing was changed' in restore(server, status=1, meanwhile=mount)


def test_no_files_move_under_an_application_that_has_returned(server: Server) -> None:
    stopped_site(server)
    Volume(str(server.directory)).note_damage()
    opened = []
    said = restore(server.start(), status=1,
                   meanwhile=lambda: opened.append(ZODB.DB(server.storage())))
    opened[0].close()
    assert 'applications are connected' in said and not kept(server)


@pytest.mark.parametrize('is_damaged', [False, True])
def test_nothing_changes_once_another_server_writes_the_backup(
        server: Server, backup: Path, new_server: NewServer, is_damaged: bool) -> None:
    production = new_server('production', BACKUP=backup)
    stopped_site(production)
    make_silent(backup)
    server.start().wait_log('RUNNING')
    if is_damaged:
        Volume(str(server.directory)).note_damage()
    said = restore(server, status=1,
                   meanwhile=lambda: production.start().wait_log('following cluster'))
    assert 'another server is still writing' in said and not kept(server)
    assert not int(json.loads(server.ctl('--json', 'print', 'ids'))['last_tid'] or '0', 16)


# -- an emptied volume ----------------------------------------------------------------------------
def follow(status: str, program: str) -> None:
    command, = re.findall('`(%s [^`]*)`' % program, status)
    subprocess.run(command, shell=True, check=True)


def emptied(server: Server) -> str:
    """Return the status after a restore that was killed once the files had moved."""
    stopped_site(server)
    Volume(str(server.directory)).set_aside()
    return server.start().wait_status('has taken the files of the site away')


def test_an_emptied_volume_opens_no_empty_site_and_can_return(server: Server) -> None:
    assert '--accept-data' not in emptied(server)
    aside = str(kept(server)[0])
    assert aside in server.ctl('resume', '--accept-data', '-y', status=1)
    server.stop()
    server.variables['BACKUP'] = None
    status = server.start().wait_status(aside)
    assert aside in server.ctl('resume', '--accept-data', '-y', status=1)
    assert server.refuses_applications()
    follow(status, 'mv')
    server.stop()
    assert server.start().names() == 'late page'


def test_the_restore_of_an_emptied_volume_can_be_finished(server: Server) -> None:
    server.ctl(*advised(emptied(server), 'finish it, %(first)srun `neoctl restore --in-place`'),
               '-y')
    assert server.names() == 'late page'


def test_the_restore_of_an_emptied_volume_can_be_given_up(server: Server) -> None:
    follow(emptied(server), 'rm')
    server.stop()
    server.start().wait_status('this volume is new')
    server.ctl('resume', '--accept-data', '-y')
    assert server.names() == ''
