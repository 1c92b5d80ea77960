"""neobackup beside a running neoserver, with the value of NEO_BACKUP."""
import shutil
from contextlib import closing
from dataclasses import replace

import pytest
from ZODB import DB
from ZODB.blob import Blob
from ZODB.FileStorage import FileStorage

from ...backup.access import Access
from ...backup.jobs.expiring import ExpiryRequest
from ...cluster.table.blob_settings import url_of
from ...local import control
from ...restoring.generations import Generations
from ...server.backups.manual_jobs import run_in_pause, server_backup
from ..advice import advised
from ..backup.handmade import fetch
from ..backup.sites import succeeds
from ..backup.watched import console_for
from ..buckets import new_prefix
from ..daemons import wait_for
from ..forkserver import ROOT
from ..locations import located
from .servers import make_silent
from .test_clock_step import CLOCK


def is_paused(server):
    return control.ask(str(server.directory), control.DESCRIBE)['is_busy']


def names_in(server, *arguments):
    """Restore into a file, and return what its root has."""
    path = server.directory.parent / 'restored' / 'Data.fs'
    shutil.rmtree(path.parent, ignore_errors=True)
    path.parent.mkdir()
    server.run('neobackup', '--restore', *arguments, '--to-filestorage', path)
    with closing(DB(FileStorage(str(path)))) as database, database.transaction() as connection:
        return ' '.join(sorted(connection.root()))


@pytest.mark.release
def test_commands_that_write_pause_the_backup(new_server, backup, tmp_path):
    server = new_server('site', BACKUP=backup).start()
    server.edit('page')
    server.wait_backup()
    server.run('neobackup', backup, '--full')
    assert any(backup.glob('0002-*'))
    assert 'is the default' in server.run('neobackup', backup, '--make-default', '--branch', 2)
    server.edit('later')
    server.wait_backup()

    with closing(control.Control(str(server.directory))) as other_command:
        other_command.ask(control.PAUSE)        # so any further pause is refused
        assert control.BUSY in server.run('neobackup', backup, status=1)
        expire = 'neobackup', '--expire', backup, '--keep', '30d'
        assert control.BUSY in server.run(*expire, status=1)
        server.run(*expire, '-n')
        server.run('neobackup', tmp_path / 'elsewhere')
        server.run('neobackup', backup, '--keep', '30d', '-n')
        assert 'omit --follow' in server.run('neobackup', backup, '--follow', status=1)


@pytest.mark.release
def test_the_advice_of_messages_needs_no_further_option(new_server, backup, tmp_path):
    server = new_server('site', BACKUP=backup).start()
    server.edit('page')
    server.wait_backup()
    for option in '--trust-clock', '--make-default', '--lost-blobs':
        assert 'has cluster main up to' in server.run('neobackup', backup, option)
    assert 'option of --keep' in server.run('neobackup', tmp_path / 'other', '--trust-clock',
                                            status=1)
    server.edit('later')
    server.wait_backup()


@pytest.mark.release
def test_the_backup_goes_on_while_the_operator_is_asked(new_server, backup):
    server = new_server('site', BACKUP=backup).start()
    server.edit('page')
    server.wait_backup()
    server.run('neobackup', backup, '--full')

    def is_due():
        server.edit('later')
        server.wait_backup()
        lines = []
        replace(request, dry_run=True).run(replace(console, show=lines.append))
        return 'would remove full backup 1' in ' '.join(lines)

    pauses = []
    request = ExpiryRequest(located(backup), Access(), keep=1, trusts_clock=True)
    console = replace(console_for(print), confirm=lambda *loss: pauses.append(is_paused(server)))
    wait_for(is_due, 'the first full backup is old enough')
    own = server_backup(str(server.directory), located(backup), Access())
    run_in_pause(request, own, 'a test', console, has_consent=False)
    assert pauses == [False]
    assert not any(backup.glob('0001-*'))


@pytest.mark.release
def test_a_command_begins_no_backup_where_one_has_vanished(new_server, backup):
    server = new_server('site', BACKUP=backup).start()
    server.edit('page')
    server.wait_backup()
    server.stop()
    shutil.rmtree(backup)
    backup.mkdir()
    server.start().wait_status('has vanished')
    assert 'its status says why' in server.run('neobackup', backup, '--full', status=1)
    assert not any(backup.glob('*.neobackup'))


@pytest.mark.release
def test_all_commands_take_the_url_above_the_generations(new_server, tmp_path):
    prefix = new_prefix()
    url = url_of(prefix)
    (tmp_path / 'key').write_text('0123456789abcdef' * 4)
    variables = {'ENCRYPTION_KEY': tmp_path / 'key', 'AWS_ENDPOINT_URL': prefix.endpoint}
    old = new_server('old', BACKUP=url, **variables).start()
    old.edit('evening')
    with closing(old.storage(read_only=True)) as storage:
        evening = '0x' + storage.lastTransaction().hex()
    wait_for(lambda: Generations(located(url), prefix.endpoint).written, 'a backup', 90)
    old.edit('discarded')
    with closing(old.storage(read_only=True)) as storage:
        discarded = '0x' + storage.lastTransaction().hex()
    old.stop()
    new = new_server('new', BACKUP=url, **variables).start()
    assert 'only the server begins one' in new.run('neobackup', url, status=1)
    new.ctl('restore', '--at', evening, '-y')
    new.edit('morning')
    wait_for(lambda: Generations(located(url), prefix.endpoint).written[1:], 'its own backup', 90)

    new.run('neobackup', url)
    new.run('neobackup', url + '/', '--full')
    new.run('neobackup', '--expire', url, '--keep', '30d')
    first, second = Generations(located(url), prefix.endpoint).written
    assert str(second.url) in new.run('neobackup', '--list', url)
    assert 'nothing is damaged' in new.run('neobackup', '--check', url)
    assert 'nothing is damaged' in new.run('neobackup', '--check', url, '-c', 'main')
    assert names_in(new, url) == 'evening morning'
    assert names_in(new, url, '--at', discarded) == 'discarded evening'
    assert names_in(new, str(first.url)) == 'discarded evening'

    laptop = new_server('laptop', **variables).start()
    laptop.run('neobackup', '--restore', '--refresh', url, '-c', 'main', '-y')
    assert laptop.names() == 'evening morning'
    assert 'another volume' in laptop.run('neobackup', '--expire', url, '--keep', '1d', status=1)
    assert 'other clusters' in laptop.run('neobackup', url, status=1)

    new.run('neobackup', '--restore', url, '-c', 'main', '--object', '0x0', '--at', evening, '-y')
    assert new.names() == 'evening'
    new.wait_status('OK')


@pytest.mark.release
@pytest.mark.parametrize('overwrites', [False, True])
def test_an_off_site_copy_is_fetched_after_the_deploy(new_server, backup, tmp_path, overwrites):
    """If the copy overwrites files, the record of the lost writer is on top."""
    lost = new_server('lost', BACKUP=backup).start()
    lost.edit('production')
    lost.wait_backup()
    lost.stop()
    make_silent(backup)
    vault = backup.rename(tmp_path / 'vault')
    backup.mkdir()
    (backup / 'site.pg_dump').touch()
    server = new_server('new', BACKUP=backup).start()
    server.edit('empty')
    server.wait_backup()
    if overwrites:
        shutil.copytree(vault, backup, dirs_exist_ok=True)
    else:
        fetch(vault, backup)

    status = server.wait_status('holds files of several clusters')
    restore = advised(status, 'site into it, run `neoctl restore --in-place`')
    if overwrites:
        assert 'Nothing was changed' in server.ctl(*restore, status=1)  # nobody has agreed
        status = server.wait_status('it is not the writer')
        restore = advised(status, 'bring it back with `neoctl restore --in-place`')
    server.ctl(*restore, '-y')
    assert server.names() == 'production'
    server.edit('later')
    server.wait_backup()
    server.wait_status('OK')
    replaced, = backup.glob('replaced-*')
    assert names_in(server, replaced) == 'empty'
    assert names_in(server, backup) == 'later production'
    assert (backup / 'site.pg_dump').exists()


@pytest.mark.release
def test_the_advice_for_left_out_blobs_works_beside_the_server(new_server, backup, tmp_path):
    earlier = tmp_path / 'earlier'
    earlier.touch()
    (tmp_path / 'sitecustomize.py').write_text(CLOCK % (-7200, str(earlier)))
    server = new_server('site', BACKUP=backup, KEEP='1h')
    server.wrapper = ['env', 'PYTHONPATH=%s:%s' % (tmp_path, ROOT)]
    server.start().edit('page')
    with closing(server.storage()) as storage:
        first = '0x' + storage.lastTransaction().hex()
    with closing(DB(server.storage(blob_dir=str(backup.parent / 'blobs')))) as database:
        with database.transaction() as connection:
            connection.root()['photo'] = Blob(b'lost' * 1000)
        last = '0x' + database.lastTransaction().hex()
    server.wait_backup()
    restore = 'restore', '--in-place', '-y'
    server.ctl(*restore, '--at', first)
    file, = [path for path in backup.glob('blobs/*/*') if path.stat().st_size == 4000]
    file.write_bytes(b'x' * 4000)
    server.ctl(*restore, '--lost-blobs', '--at', last, '--branch', 1)
    server.ctl('resume', '-y')
    server.edit('restored')
    server.wait_backup()
    server.stop()

    earlier.unlink()
    server.start().edit('later')
    said = server.run('neobackup', backup, '--keep', '1h', '--trust-clock', '-y')
    server.wait_status('expired files stay in %s' % backup)
    words = advised(said, 'run `neobackup --expire %s -f CONF --keep PERIOD --lost-blobs`',
                    CONF=server.directory / 'neoserver.conf', PERIOD='1h')
    assert 'that gives up' in succeeds(*words, '-y')    # without the variables of the server
    server.wait_status('OK')
