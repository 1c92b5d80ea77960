"""Sources that are refused before anything is copied."""
from types import SimpleNamespace

import pytest
from ZODB.MappingStorage import MappingStorage

from ...cluster.ids import tid_at
from ...copying.filestorage import FileSide, NewFileSide
from ...copying.migration import survey
from ...copying.sides import StorageSide
from ...history.errors import MigrationError, reason
from ...migrate.uris import URISide
from ...protocol.limits import MAX_OBJECT
from ...protocol.types import MAX_OID, MOST_OIDS_AHEAD
from ...scripts import neomigrate
from . import databases
from .copies import migrate, silence


def test_not_a_file_storage(tmp_path):
    path = tmp_path / 'text'
    path.write_text('something else')
    with pytest.raises(MigrationError, match='not a FileStorage'):
        FileSide(str(path))


def test_a_file_of_python_2(source, destination):
    with open(source, 'r+b') as file:
        file.write(b'FS21')
    with pytest.raises(MigrationError, match='written by Python 2. .*`zodbupdate --convert-py3'):
        migrate(source, destination)


def test_storages_that_can_be_written():
    with pytest.raises(MigrationError,
                       match='memory:// cannot preserve the original transaction ids'):
        StorageSide('memory://', MappingStorage()).to_write()


NOW = 1.7e9


@pytest.mark.parametrize('kind', ['file', 'storage'])
@pytest.mark.parametrize('ids, said', [
    ({'tid': tid_at(NOW + 3.2e7)}, 'of 2024-11-19 07:06:40.000000 UTC, more than a year ahead'),
    ({'tid': (1 << 63) - 5}, 'cannot assign a later tid'),
    ({'tid': (1 << 64) - 5}, 'cannot assign a later tid'),
    ({'tid': tid_at(NOW), 'oid': (1 << 63) - 5}, 'object 0x7ffffffffffffffb, above the limit'),
    ({'tid': tid_at(NOW), 'oid': 1 << 63}, 'above the limit'),
    ({'tid': tid_at(NOW), 'oid': MAX_OID + 1}, 'above the limit'),
    ({'tid': tid_at(NOW), 'oid': MAX_OID}, 'even higher oids'),
])
def test_ids_that_are_refused(tmp_path, kind, ids, said):
    source = str(tmp_path / 'source.fs')
    databases.with_ids(source, **ids)
    side = FileSide(source) if kind == 'file' else NewFileSide(source)
    with pytest.raises(MigrationError, match=said) as error:
        survey(side, silence(), NOW)
    assert '\n' not in str(error.value)
    side.close()


@pytest.mark.parametrize('ids', [
    {'tid': tid_at(NOW + 200)}, {'tid': tid_at(NOW), 'oid': MOST_OIDS_AHEAD}, {'tid': 1}])
def test_ids_that_are_not(tmp_path, destination, ids):
    source = str(tmp_path / 'source.fs')
    databases.with_ids(source, **ids)
    survey(FileSide(source), silence(), NOW)
    survey(NewFileSide(source), silence(), NOW)


def test_ids_ahead_of_the_clock(tmp_path):
    """Up to a year, or as far as is wanted."""
    source = str(tmp_path / 'source.fs')
    databases.with_ids(source, tid=tid_at(NOW + 3e7))
    assert 'ahead of the clock' in survey(FileSide(source), silence(), NOW)
    assert survey(FileSide(source), silence(), NOW + 3e7) is None
    assert 'ahead of the clock' in survey(FileSide(source), silence(), NOW - 1e9, future=True)
    databases.with_ids(source, tid=tid_at(NOW + 4e7), oid=MAX_OID)
    survey(FileSide(source), silence(), NOW, future=True)


@pytest.mark.parametrize('kind', [FileSide, NewFileSide])
def test_tids_that_go_back(tmp_path, kind):
    source = str(tmp_path / 'source.fs')
    databases.with_ids(source, tid_at(NOW))
    databases.with_ids(source, tid_at(NOW) - 5)
    side = kind(source)
    with pytest.raises(MigrationError, match='%#018x comes after %#x' % (
            tid_at(NOW) - 5, tid_at(NOW))):
        survey(side, silence(), NOW)
    side.close()


@pytest.mark.release
@pytest.mark.parametrize('kind', [FileSide, NewFileSide])
def test_an_object_that_is_too_large(tmp_path, kind):
    source = str(tmp_path / 'source.fs')
    databases.with_ids(source, tid_at(NOW), 7, bytes(MAX_OBJECT + 1))
    side = kind(source)
    with pytest.raises(MigrationError, match='an object of %d bytes, 0x7 in' % (MAX_OBJECT + 1)):
        survey(side, silence(), NOW)
    side.close()


def test_a_password_is_not_shown():
    assert URISide('memory://me:hunter2@db', True).name == 'memory://me@db'
    given = SimpleNamespace(source='nosuch://me:hunter2@db', destination='x.fs')
    for refused in lambda: URISide(given.source, True), lambda: neomigrate.check_sides(given):
        with pytest.raises(MigrationError) as info:
            refused()
        said = reason(info.value)
        assert 'nosuch://me@db' in said and 'hunter2' not in said
