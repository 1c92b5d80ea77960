"""What neoserver refuses before it starts anything."""
import os

import pytest

from ...configuration.conf_syntax import UsageError
from ...configuration.options import MASTER, STORAGE
from ...scripts.server_processes import parser
from ...server import settings
from ...server.volume import (AWAITS_RESTORE, MOVING, WAS_SET_ASIDE, Volume, is_mounted,
                              is_unmounted_backup)
from ..locations import located
from ..rights import as_everybody


@pytest.fixture
def read(monkeypatch, tmp_path):
    def with_variables(**variables):
        for name, value in {'CONTAINER': 'yes', 'DIR': tmp_path / 'volume', **variables}.items():
            monkeypatch.setenv('NEO_' + name, str(value).replace('TMP', str(tmp_path)))
        return settings.read(parser().parse_args([]))[0]
    (tmp_path / 'secret').write_text('0123456789abcdef')
    return with_variables


def test_neither_it_nor_its_nodes_advise_the_option_of_a_daemon(read, monkeypatch):
    read()
    monkeypatch.setenv('NEO_RESET', 'yes')
    _, hints = settings.read(parser().parse_args([]))
    assert hints == ['NEO_RESET is ignored: NEO has no such variable']
    assert 'NEO_RESET' not in os.environ


def test_it_listens_beyond_loopback_only_with_a_name_and_protection(read):
    assert '--bind=127.0.0.1:10000' in read().arguments(MASTER)
    found = read(ADVERTISE='db', SECRET_FILE='TMP/secret')
    assert {'--bind=0.0.0.0:10010', '--advertise=db', '--masters=db:10000', '--cluster=main'} <= {
        *found.arguments(STORAGE)}
    assert found.http == ('127.0.0.1', 9998)


@pytest.mark.parametrize('variables, text', [
    ({'ADVERTISE': 'db'}, 'Set NEO_SECRET_FILE'),
    ({'ADVERTISE': 'db', 'INSECURE': 'no'}, 'Set NEO_SECRET_FILE'),
    ({'BIND': '10.1.2.3'}, 'Set NEO_SECRET_FILE'),
    ({'BIND': '0.0.0.0', 'INSECURE': 'yes'}, 'set NEO_ADVERTISE'),
    ({'ADVERTISE': 'db:5432', 'INSECURE': 'yes'}, 'takes only a host'),
    ({'CONTAINER': '', 'CLUSTER': 'second'}, 'a port of its own'),
    ({'DATABASE': 'neo@db'}, 'a setting of a single daemon'),
    ({'READERS': 'many'}, 'NEO_READERS'),
    ({'KEEP_HISTORY': '6m'}, 'minutes or months'),
    ({'KEEP': '5'}, 'NEO_KEEP'),
    ({'BACKUP': 's3://backups/site'}, 'set NEO_ENCRYPTION_KEY'),
    ({'STAGING_FROM': 'TMP/backup', 'BACKUP': 'TMP/backup'}, 'exclude each other'),
    ({'STAGING_FROM': 'TMP/backup', 'MASTERS': '127.0.0.1 127.0.0.2 127.0.0.3'}, 'only one server'),
    ({'STAGING_FROM': 'https://s3.example.com/backups'}, 'NEO_STAGING_FROM.*AWS_ENDPOINT_URL'),
    ({'BACKUP': 'TMP/volume/backup'}, 'lost together'),
    ({'BACKUP': 'TMP/backup', 'ENCRYPTION_KEY': 'TMP/volume/key'}, 'not the key'),
    ({'DIR': 'TMP', 'BACKUP': '/srv', 'ENCRYPTION_KEY': 'TMP/secret'}, 'would be lost with it')])
def test_a_wrong_setting_is_refused(read, variables, text):
    with pytest.raises(UsageError, match=text):
        read(**variables)


@pytest.mark.parametrize('file, variables', [
    ('volume/neoserver.conf', {}), ('volume/storage.sqlite', {}),
    ('backup/file', {'BACKUP': 'TMP/backup'}), ('other/file', {'BACKUP': 'TMP/missing'}),
    ('other/file', {'MASTERS': '127.0.0.1 127.0.0.2 127.0.0.3'})])
def test_quotes_stay_in_the_name_of_what_may_be_a_site(read, tmp_path, file, variables):
    (tmp_path / file).parent.mkdir()
    (tmp_path / file).write_text('data')
    assert read(CLUSTER='"main"', **variables).cluster == '"main"'


@pytest.mark.parametrize('backup', ['', 'TMP/backup'])
def test_a_new_site_gets_no_quotes(read, tmp_path, backup):
    (tmp_path / 'backup' / 'lost+found').mkdir(parents=True)
    with pytest.raises(UsageError, match='NEO_CLUSTER has quotes'):
        read(CLUSTER='"main"', BACKUP=backup)


def test_only_a_variable_with_quotes_gets_a_warning(monkeypatch, tmp_path):
    (tmp_path / 'neoserver.conf').touch()
    monkeypatch.setenv('NEO_CONTAINER', 'yes')
    monkeypatch.setenv('NEO_DIR', str(tmp_path))
    assert settings.read(parser().parse_args(['--cluster', '"main"']))[1] == []
    monkeypatch.setenv('NEO_CLUSTER', '"main"')
    _, hints = settings.read(parser().parse_args([]))
    assert [hint.split()[0] for hint in hints] == ['NEO_CLUSTER']


@pytest.mark.parametrize('name', ['DIR', 'BACKUP', 'SECRET_FILE', 'KEEP', 'HOSTNAME'])
@pytest.mark.parametrize('value', ['"hush"', "'hush'", '""'])
def test_a_variable_with_quotes_is_refused(read, name, value):
    with pytest.raises(UsageError, match='NEO_%s: the value has quotes' % name) as refusal:
        read(**{name: value})
    assert 'hush' not in str(refusal.value)


def test_a_path_that_exists_with_its_quotes_can_be_kept(read, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    place = tmp_path / '"saved"'
    place.symlink_to('missing-disk')
    with pytest.raises(UsageError, match='NEO_BACKUP: .*%s exists .* give that full path' % place):
        read(BACKUP='"saved"')
    assert read(BACKUP=str(place)).backup.place == located(place)


def test_the_directory_must_be_empty_or_its_own(tmp_path):
    for name in 'new', 'postgres':
        (tmp_path / name / 'lost+found').mkdir(parents=True)
    (tmp_path / 'postgres' / 'PG_VERSION').touch()
    with pytest.raises(UsageError, match='the files of PostgreSQL'):
        Volume(str(tmp_path / 'postgres')).open('main')
    Volume(str(tmp_path / 'new')).open('main')


def test_the_unmounted_directory_of_the_image_takes_no_backup(monkeypatch):
    assert not is_unmounted_backup('/backup/1')
    monkeypatch.setenv('NEO_CONTAINER', 'yes')
    assert is_unmounted_backup('/backup/1') != is_mounted('/backup')
    assert not is_unmounted_backup('/backups')


def test_a_directory_of_another_user_gets_the_chown(tmp_path):
    tmp_path.chmod(0o555)
    with as_everybody(), pytest.raises(UsageError, match='chown -R %d:' % os.geteuid()):
        Volume(str(tmp_path)).open('main')


def test_files_that_were_partly_set_aside_stay_together(tmp_path):
    (tmp_path / MOVING / 'storage.sqlite-large').mkdir(parents=True)
    for name in 'storage.sqlite', 'storage.sqlite-wal', 'master.state', 'backup-writer.json':
        (tmp_path / name).touch()
    volume = Volume(str(tmp_path))
    assert volume.is_being_set_aside
    aside = volume.set_aside()
    assert len(os.listdir(aside)) == 4
    assert {*os.listdir(tmp_path)} == {os.path.basename(aside), AWAITS_RESTORE, WAS_SET_ASIDE,
                                       'backup-writer.json'}
