"""The restore after a loss: its waits, its question, and the backup that it leaves behind."""
import signal
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from ...client.exception import ClusterRefused
from ...cluster.table.blob_settings import url_of
from ...restoring.places.interface import WRITER
from ...server.restores import earlier_files, waiting
from ..advice import advised
from ..buckets import new_prefix
from ..buckets import server as store
from ..daemons import wait_for
from .servers import Server, files_of, lost_site, make_silent
from .test_membership import member, view
from .test_restores import at

type NewServer = Callable[..., Server]


def test_a_wait_names_each_server_once_and_ends() -> None:
    said: list[str] = []
    answers = iter(['neo-1 and neo-2', 'neo-2', 'neo-2', ''])
    waiting.wait_for(lambda: next(answers), 60, said.append)
    assert [line.partition(' s for ')[2] for line in said] == ['neo-1 and neo-2', 'neo-2']
    waiting.wait_for(lambda: 'a server that is off', .1, said.append)
    assert said[2:] == ['waiting for up to 0 s for a server that is off']


def test_only_files_that_have_served_are_warned_of() -> None:
    assert not earlier_files.warnings([], True) and not earlier_files.warnings([], False)
    assert 'files on neo-0 may have commits' in earlier_files.warnings(['neo-0'], True)[0]
    assert 'files may have commits' in earlier_files.warnings([earlier_files.LONE], True)[0]
    assert earlier_files.warnings([earlier_files.LONE], False) == [earlier_files.FOREVER]


def test_a_volume_that_awaits_a_restore_may_still_have_commits() -> None:
    found = view(member('served', awaits_restore=False), member('without master', last_commit=5),
                 member('running', is_running=True), member('empty'))
    assert earlier_files.hosts_with_commits(found, False) == ['served', 'without master']
    assert earlier_files.hosts_with_commits(found, True) == ['served', 'without master', 'running']


def old_backup_line(server: Server) -> str:
    lines = server.ctl('print', 'summary').splitlines()
    return ''.join(line for line in lines if line.startswith('old backup '))


def remove_as_advised(server: Server) -> None:
    server.wait_status('OK', 90)
    wait_for(lambda: old_backup_line(server), 'the line', interval=.3)
    command = advised(old_backup_line(server), 'in time, run `neobackup --remove %s`')
    wait_for(lambda: 'would be deleted' in server.run('neobackup', *command, '-n', status=None),
             'the new backup', interval=.3)
    assert 'is removed' not in server.run('neobackup', *command, '-n', '-y')
    assert 'add -y' in server.run('neobackup', *command, status=1)
    place = server.variables['BACKUP']
    assert 'is not an old backup' in server.run('neobackup', '--remove', place, '-y', status=1)
    assert old_backup_line(server) and server.ctl('print', 'summary', '--check').startswith('OK')

    assert 'is removed' in server.run('neobackup', *command, '-y')
    wait_for(lambda: not old_backup_line(server), 'the end of the line', interval=.3)
    assert 'is gone already' in server.run('neobackup', *command, '-y', status=1)
    assert 'equals cluster main' in server.run('neobackup', '--check', place, '-c', 'main')


@pytest.mark.release
def test_a_restore_waits_for_its_server_and_leaves_a_backup_to_remove(
        new_server: NewServer, backup: Path, capfd: pytest.CaptureFixture[str]) -> None:
    lost_site(new_server, backup)
    new = new_server('new', BACKUP=backup)
    new.directory.mkdir()
    said: list[str] = []

    def has_said(text: str) -> bool:
        said.extend(capfd.readouterr())
        return text in ''.join(said)

    with new.popen('neoctl', 'restore', '-y') as restore:
        wait_for(lambda: has_said('for this server to start'), 'the wait')
        new.launch()
    assert has_said('is restored') and restore.returncode == 0, ''.join(said)
    assert not has_said('may have commits')
    assert new.names() == 'page'

    remove_as_advised(new)
    assert not any(backup.glob('earlier-*'))

    evening = new.edit('evening')
    new.edit('bad')
    assert 'no primary master' not in new.ctl('restore', at(evening), '-y')
    assert new.names() == 'evening page'


@pytest.mark.release
def test_an_old_generation_is_removed(new_server: NewServer, tmp_path: Path) -> None:
    (tmp_path / 'key').write_text('0123456789abcdef' * 4)
    variables = {'BACKUP': url_of(new_prefix()), 'ENCRYPTION_KEY': tmp_path / 'key',
                 'AWS_ENDPOINT_URL': store().endpoint}
    lost = new_server('lost', **variables).start()
    lost.edit('page')
    with closing(lost.storage(wait_timeout=5)) as survivor:
        lost.stop()
        new = new_server('new', **variables)
        new.host, new.port = lost.host, lost.port
        new.variables['BIND'] = lost.variables['BIND']
        new.start().ctl('restore', '-y')
        with pytest.raises(ClusterRefused, match='restart the application'):
            survivor.ping()
    assert new.names() == 'page'
    remove_as_advised(new)


@pytest.mark.release
def test_only_the_site_removes_its_old_backup(new_server: NewServer, backup: Path) -> None:
    lost = lost_site(new_server, backup)
    record_of_lost = min((backup / WRITER).iterdir()).read_bytes()
    new = new_server('new', BACKUP=backup).start()
    new.ctl('restore', '-y')
    new.wait_backup()
    old, = backup.glob('earlier-*')
    before = files_of(old)
    command = 'neobackup', '--remove', old, '-y'
    wait_for(lambda: 'would be deleted' in new.run(*command, '-n', status=None), 'the new backup')

    # Another volume has taken the backup over, and this server has yet to notice that.
    new.signal('neobackup', signal.SIGSTOP)
    record = min((backup / WRITER).iterdir())
    own_record = record.read_bytes()
    record.write_bytes(record_of_lost)
    assert 'on another volume' in new.run(*command, status=1)
    record.write_bytes(own_record)
    new.signal('neobackup', signal.SIGCONT)

    new.stop()
    make_silent(backup)
    assert 'on a server of that site' in new.run(*command, status=1)
    lost.start().wait_status('another volume has continued the backup')
    assert 'may still be needed' in lost.run(*command, status=1)
    assert files_of(old) == before
    question = lost.ctl('restore', status=1)
    assert 'files may have commits that the backup lacks' in question and 'add -y' in question
