"""A bad night, a lost volume, a damaged database, and the copies of a site."""
import shutil
from datetime import datetime, timezone

import pytest

from ...backup.access import Access
from ...cluster.table.blob_settings import url_of
from ...restoring.generations import Generations
from ...restoring.places.directory import MOVING, SiteDirectory
from ..advice import advised
from ..buckets import new_prefix
from ..daemons import wait_for
from ..locations import located
from .servers import files_of, lost_site, make_silent


def at(time):
    return '--at=' + datetime.fromtimestamp(time, timezone.utc).isoformat()


@pytest.mark.release
def test_a_bad_night_and_a_lost_volume_leave_all_times_restorable(new_server, backup):
    first = new_server('first', BACKUP=backup, KEEP_HISTORY='7d').start()
    evening = first.edit('evening')
    night = first.edit('bad')
    first.ctl('restore', '--in-place', at(evening), '-y')
    first.edit('morning')
    assert first.names() == 'evening morning'
    first.wait_backup()
    first.kill()
    make_silent(backup)

    second = new_server('second', BACKUP=backup, KEEP_HISTORY='30d').start()
    status = second.wait_status('this volume is new')
    assert status.startswith('CRITICAL') and second.refuses_applications()
    assert second.run('neoserver', '--health') == 'healthy\n'
    restore = advised(status, 'If that is lost, run `neoctl restore --in-place`')
    assert 'another volume has written' in second.ctl(*restore, status=1)       # it needs -y
    assert second.refuses_applications()
    second.ctl(*restore, '-y')
    assert second.names() == 'evening morning'
    second.edit('noon')
    second.wait_backup()
    second.wait_status('OK')
    assert 'NOT backed up' not in second.log()

    # The variable has replaced the policy of the backup, but no start ends its suspension.
    second.stop()
    second.variables['KEEP_HISTORY'] = '20d'
    line = second.start().wait_log('keep-history is 20 days; it was 30 days')
    assert 'keep-history' in second.ctl(*advised(line, 'It is suspended until `neoctl resume`'),
                                        '-y')

    second.ctl('restore', at(night), '-y')
    assert second.names() == 'bad evening'


@pytest.mark.release
def test_a_volume_that_returns_after_a_restore_elsewhere_is_outdated(new_server, backup):
    old = new_server('old', BACKUP=backup).start()
    old.edit('shared')
    old.wait_backup()
    old.stop()
    make_silent(backup)
    new = new_server('new', BACKUP=backup).start()
    new.ctl('restore', '-y')
    on_new = new.edit('new')
    new.edit('newer')
    new.wait_backup()
    new.stop()
    make_silent(backup)
    before = files_of(backup)

    status = old.start().wait_status('another volume has continued the backup')
    assert old.refuses_applications() and files_of(backup) == before
    old.ctl(*advised(status, 'as the site, run `neoctl resume --accept-data`'), '-y')
    old.edit('old')
    assert old.names() == 'old shared'
    old.wait_backup()
    old.wait_status('OK')
    old.stop()
    make_silent(backup)

    status = new.start().wait_status('another volume has continued the backup')
    said = new.ctl(*advised(status, 'data here, run `neoctl restore --in-place`'), '-y')
    assert 'the earlier files are in %s/set-aside-' % new.directory in said
    assert new.names() == 'old shared'
    new.ctl('restore', at(on_new), '-y')
    assert new.names() == 'new shared'


@pytest.mark.release
def test_copies_of_production_leave_its_backup_alone(new_server, backup, tmp_path):
    production = new_server('production', BACKUP=backup).start()
    production.edit('page')
    production.wait_backup()
    production.stop()
    shutil.copytree(production.directory, tmp_path / 'clone')
    production.start().wait_log('following cluster')

    # Somebody has copied the file of the stack, and somebody else also the volume.
    staging = new_server('staging', BACKUP=backup).start()
    clone = new_server('clone', BACKUP=backup).start()
    clone.wait_status('outdated, or a copy')
    refusal = staging.ctl('restore', '-y', status=1)
    assert 'another server is still writing the backup' in refusal
    assert staging.refuses_applications() and clone.refuses_applications()

    staging.stop()
    assert 'NEO_STAGING_FROM in place of NEO_BACKUP' in refusal
    staging.variables |= {'BACKUP': None, 'STAGING_FROM': backup}
    staging.start()
    assert staging.names() == 'page'

    # Not even while production is stopped.
    production.stop()
    make_silent(backup)
    before = files_of(backup)
    clone.stop()
    clone.start().wait_status('outdated, or a copy')
    clone.stop()
    clone.variables['BACKUP'] = None
    clone.start().edit('test')
    for arguments in [], ['--expire', '--keep', '1h', '-y']:
        assert 'another volume' in clone.run('neobackup', backup, *arguments, status=1)
    staging.stop()
    staging.variables |= {'BACKUP': backup, 'STAGING_FROM': None}
    status = staging.start().wait_status('is NOT backed up')
    staging.edit('test')
    assert files_of(backup) == before
    production.start().wait_status('OK')

    # A person may decide otherwise, but not while production is running.
    production.wait_log('following cluster')
    staging.stop()                      # it has started without the wait for a writer
    staging.start().wait_status('is NOT backed up')
    said = staging.ctl(*advised(status, 'other server, and run `neoctl resume --accept-data`'),
                       '-y', status=1)
    assert 'still writing' in said
    production.edit('later')
    production.wait_backup()


@pytest.mark.release
def test_a_damaged_database_is_set_aside_by_the_restore(new_server, backup):
    server = new_server('volume', BACKUP=backup).start()
    server.edit('page')
    server.wait_backup()
    server.stop()
    database = server.directory / 'storage.sqlite'
    damaged = b'damaged!' * 1024 + database.read_bytes()[8192:]
    database.write_bytes(damaged)

    line = server.start().wait_log('exits again and again')
    wait_for(lambda: 'healthy' in server.run('neoserver', '--health', status=None), 'health')
    restore = advised(line, 'damaged, run `neoctl restore --in-place`')
    assert 'would be set aside' in server.ctl(*restore, '-n')
    assert 'add -y' in server.ctl(*restore, status=1)
    assert database.read_bytes() == damaged
    server.ctl(*restore, '-y')
    assert server.names() == 'page'
    kept, = server.directory.glob('set-aside-*/storage.sqlite')
    assert kept.read_bytes() == damaged
    server.edit('later')
    server.wait_backup()
    server.wait_status('OK')


@pytest.mark.release
def test_a_backup_that_cannot_be_read_stops_only_an_empty_volume(new_server, backup):
    away = backup.with_name('away')
    backup.rename(away)
    server = new_server('volume', BACKUP=backup).start()
    server.wait_status('cannot be read')
    assert server.refuses_applications()
    away.rename(backup)
    server.edit('page')                 # it had no site
    server.wait_backup()
    server.stop()

    backup.rename(away)
    server.start().edit('later')
    assert server.wait_status('is not being backed up').startswith('WARNING')
    other = new_server('other', BACKUP=backup).start()
    status = other.wait_status('cannot be read')
    other.ctl(*advised(status, 'anyway, run `neoctl resume --accept-data`'), '-y', status=1)
    assert other.names() == ''
    other.stop()
    away.rename(backup)
    server.wait_backup()
    server.wait_status('OK')


@pytest.mark.release
def test_a_new_site_keeps_the_earlier_one_restorable(new_server, backup):
    first = new_server('first', BACKUP=backup).start()
    on_first = first.edit('first')
    first.edit('last')
    first.wait_backup()
    first.stop()
    make_silent(backup)
    second = new_server('second', BACKUP=backup).start()
    status = second.wait_status('this volume is new')
    second.ctl(*advised(status, 'new site here, run `neoctl resume --accept-data`'), '-y')
    second.edit('second')
    second.wait_backup()
    second.ctl('restore', at(on_first), '-y')
    assert second.names() == 'first'


@pytest.mark.release
def test_each_volume_continues_a_bucket_in_a_generation_of_its_own(new_server, tmp_path):
    prefix = new_prefix()
    (tmp_path / 'key').write_text('0123456789abcdef' * 4)
    variables = {'BACKUP': url_of(prefix), 'ENCRYPTION_KEY': tmp_path / 'key',
                 'AWS_ENDPOINT_URL': prefix.endpoint}

    def generations():
        written = Generations(located(url_of(prefix)), prefix.endpoint).written
        return [found.number for found in written]

    old = new_server('old', **variables).start()
    evening = old.edit('evening')
    old.edit('bad')
    wait_for(generations, 'a backup', 90)
    old.ctl('restore', at(evening), '-y')
    old.edit('morning')
    new = new_server('new', **variables).start()
    assert 'still writing' in new.ctl('restore', '-y', status=1)
    old.wait_status('OK')
    old.stop()                          # this saves the last commit
    new.ctl('restore', '-y')
    assert new.names() == 'evening morning'
    new.edit('new')
    wait_for(lambda: generations() == [1, 2], 'a new generation', 90)
    new.stop()

    old.start().wait_status('another volume has continued the backup')
    old.ctl('resume', '--accept-data', '-y')
    old.edit('old')
    wait_for(lambda: generations() == [1, 2, 3], 'a new generation', 90)
    old.ctl('restore', at(old.edit('kept')), '-y')
    assert old.names() == 'evening kept morning old'


@pytest.mark.release
def test_a_new_site_opens_once_its_backup_directory_is_created(new_server, backup):
    missing = backup.with_name('missing')
    server = new_server('volume', BACKUP=missing).start()
    server.wait_status('For a new site, create that directory')
    missing.mkdir()
    server.edit('page')


@pytest.mark.release
def test_an_outdated_volume_is_refused_although_it_has_the_previous_key(new_server, backup,
                                                                        tmp_path):
    """The record is readable, and says "outdated".  A slow listing has the same effect."""
    key = tmp_path / 'key'
    key.write_text('0123456789abcdef' * 4)
    old = lost_site(new_server, backup, ENCRYPTION_KEY=key)
    new = new_server('new', BACKUP=backup, ENCRYPTION_KEY=key).start()
    new.ctl('restore', '-y')
    new.edit('new')
    new.wait_backup()
    new.stop()
    key.write_text('fedcba9876543210' * 4)
    old.start().wait_status('another volume has continued')
    assert old.refuses_applications(), old.log()


@pytest.mark.release
def test_a_place_with_a_living_writer_is_not_free(new_server, backup):
    """Production has yet to complete its first file."""
    new_server('production', BACKUP=backup).start().wait_log('following cluster')
    second = new_server('second', BACKUP=backup).start()
    second.wait_status('this volume is new')
    assert second.refuses_applications()


@pytest.mark.release
def test_a_backup_that_was_being_moved_is_no_empty_place(new_server, backup):
    """A restore or an acceptance was killed before the rename in SiteDirectory.set_aside."""
    lost_site(new_server, backup)
    moving = backup / (MOVING % '0123abcd')
    moving.mkdir()
    SiteDirectory(located(backup), Access())._move_into(moving)
    server = new_server('volume', BACKUP=backup).start()
    server.wait_status('this volume is new')
    assert server.refuses_applications()
