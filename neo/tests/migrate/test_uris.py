"""Opening a URI changes no source, and empties no destination."""
import os
import shutil
from contextlib import closing

import pytest
import ZEO
import ZODB
from ZODB.FileStorage import FileStorage

from ...copying.plan import Plan
from ...copying.zodb.source import StorageSource
from ...copying.zodb.uris import open_for_reading
from ...history.errors import MigrationError
from ..daemons import Cluster
from ..transfers import carry_out
from .endpoints import file_target, quiet_console, state_copy, uri_source, uri_target
from .sites import content, edit, read, snapshot
from .test_neomigrate import into, neomigrate

FILE = '<filestorage>\npath {file}\nblob-dir {blobs}\n</filestorage>\n'
FILE_URI = 'file://{file}?blobstorage_dir={blobs}'
WRITABLE = {
    'file': FILE,
    'create': FILE.replace('path', 'create true\npath'),
    'zodb': '<zodb main>\n%s</zodb>' % FILE,
    'blobstorage': '<blobstorage>\nblob-dir {blobs}\n<filestorage>\npath {file}\n</filestorage>\n'
                   '</blobstorage>',
    'zlib': '%%import zc.zlibstorage\n<zlibstorage>\n%s</zlibstorage>' % FILE,
    'uri': FILE_URI,
    'create-uri': FILE_URI + '&create=1&read_only=0'}
FORMS = {**WRITABLE,
         'demo': '<zodb>\n<demostorage>\n%s</demostorage>\n</zodb>' % FILE,
         'demo-uri': 'demo:(%s)/(memory://)' % FILE_URI}


@pytest.fixture
def site(tmp_path):
    site = tmp_path / 'site'
    site.mkdir()
    with closing(ZODB.DB(str(site / 'Data.fs'), blob_dir=str(site / 'blobs'))) as db:
        edit(db)
    return site


def uri(form, site, file='Data.fs', blobs='blobs'):
    text = form.format(file=site / file, blobs=site / blobs)
    if '://' in text:
        return text
    config = site.with_name('storage.conf')
    config.write_text(text)
    return 'zconfig:%s' % config


def blob_sizes(side):
    with closing(side):
        return [blob.size for past in side.transactions() for blob in past.blobs.values()]


@pytest.mark.parametrize('form', FORMS)
def test_a_source_stays_as_it_is(site, form):
    shutil.rmtree(site / 'blobs' / 'tmp')
    for path in site.glob('Data.fs.*'):
        path.unlink()
    before = snapshot(site)
    assert blob_sizes(uri_source(uri(FORMS[form], site))) == [0, 1000, 300_000]
    for mistake in {'file': 'mistyped'}, {'blobs': 'mistyped'}:
        with pytest.raises(MigrationError, match='cannot be opened: .*site/mistyped'):
            uri_source(uri(FORMS[form], site, **mistake))
    assert snapshot(site) == before


def test_a_lost_blob_in_the_base_of_a_demo_storage_is_not_blamed_on_a_pack(site):
    changes = site / 'Changes.fs'
    changed_blobs = site / 'changed-blobs'
    FileStorage(str(changes), blob_dir=str(changed_blobs)).close()
    max((site / 'blobs').rglob('*.blob'), key=lambda path: path.stat().st_size).unlink()
    form = 'demo:(%s)/(file://%s?blobstorage_dir=%s)' % (FILE_URI, changes, changed_blobs)
    source = uri_source(uri(form, site), lost_blobs=True)
    assert blob_sizes(source) == [0, 1000]
    assert len(source.lost_blobs) == 1


@pytest.mark.parametrize('form', WRITABLE)
def test_a_destination_is_not_emptied(site, form):
    before = snapshot(site)
    with pytest.raises(MigrationError, match='blobs is not empty, but .*New.fs is new'):
        uri_target(uri(FORMS[form], site, 'New.fs'))
    assert snapshot(site) == before
    assert len(blob_sizes(uri_target(uri(FORMS[form], site)))) == 3
    (site / 'empty').mkdir()
    for name in 'empty', 'missing':
        with closing(uri_target(uri(FORMS[form], site, name + '.fs', name))) as side:
            assert not side.storage.isReadOnly()


@pytest.mark.parametrize('form', ['zlib', 'uri'])
@pytest.mark.parametrize('length', ['transaction', 'record'])
def test_a_damaged_file_is_not_copied_in_part(site, form, length):
    with closing(ZODB.DB(str(site / 'Data.fs'), blob_dir=str(site / 'blobs'))) as db:
        *_, damaged = db.storage.iterator()
        edit(db)
    with open(site / 'Data.fs', 'r+b') as file:
        file.seek(damaged._tpos + 8 if length == 'transaction' else damaged._pos + 34)
        file.write(b'\0\0\1')
    with pytest.raises(MigrationError, match='is damaged at byte'):
        blob_sizes(uri_source(uri(FORMS[form], site)))


@pytest.mark.parametrize('form', ['file', 'uri'])
def test_a_pack_during_a_copy_without_history(site, tmp_path, form):
    class PackedOnce(StorageSource):
        passes = 0

        def transactions(self, start=0):
            found = list(super().transactions(start))
            self.passes += 1
            if self.passes == 2:        # the first pass only makes the index
                edit(db)
                db.pack()
            yield from found

    with (closing(ZODB.DB(str(site / 'Data.fs'), blob_dir=str(site / 'blobs'))) as db,
          closing(PackedOnce(open_for_reading(uri(FORMS[form], site)), Plan(history=False),
                             quiet_console())) as source,
          closing(file_target(str(tmp_path / 'Copy.fs'), str(tmp_path / 'copies'))) as copy):
        carry_out(state_copy(source, copy, str(tmp_path)))
        assert content(copy.storage) == read(db)


def test_a_zeo_source_is_read_only_and_leaves_the_caches_of_the_site_alone(site):
    address, stop = ZEO.server(str(site / 'Data.fs'), str(site / 'blobs'))
    form = 'zeo://%s:%d?blob_dir={blobs}&client=zope&var=%s&read_only_fallback=1' % (*address, site)
    try:
        before = snapshot(site)
        side = uri_source(uri(form, site, blobs='cache'))
        is_read_only = side.storage.isReadOnly()
        assert len(blob_sizes(side)) == 3 and is_read_only
        assert snapshot(site) == before
    finally:
        stop()


def test_a_fragment_chooses_the_database(site):
    both = uri('<zodb temporary>\n<mappingstorage/>\n</zodb>\n' + FORMS['zodb'], site)
    assert len(blob_sizes(uri_source(both + '#main'))) == 3
    with pytest.raises(MigrationError, match='no such storage'):
        uri_source(both + '#other')


@pytest.mark.parametrize('form', [
    '%import relstorage\n<relstorage>\n<sqlite3>\ndata-dir {blobs}\n</sqlite3>\n</relstorage>',
    'sqlite://?data_dir={blobs}'], ids=['zconfig', 'uri'])
def test_no_sqlite_database_is_created(site, form):
    before = snapshot(site)
    with pytest.raises(MigrationError, match='main.sqlite3: No such file'):
        uri_source(uri(form, site))
    assert snapshot(site) == before


def test_an_empty_source_is_probably_wrong(site):
    FileStorage(str(site / 'Empty.fs')).close()
    with Cluster() as cluster:
        for source in [site / 'Empty.fs'], [uri(FILE, site, 'Empty.fs'), '--no-history']:
            assert 'probably the wrong source' in neomigrate(*into(cluster, *source))[2]


@pytest.mark.release
def test_a_cluster_as_a_uri_and_an_export_to_a_uri(site):
    with Cluster() as cluster:
        assert neomigrate(*into(cluster, uri(FILE, site)))[0] == 0
        before = snapshot(site)
        for form in ('neo://test@%s?blob-dir={blobs}&client=zope&var=%s&read_only_fallback=1',
                     '%%import neo.client\n<NEOStorage>\nname test\nmaster_nodes %s\n'
                     'blob-dir {blobs}\nclient zope\nvar %s\n</NEOStorage>'):
            side = uri_source(uri(form % (cluster.masters, site), site, blobs='cache'))
            cache = side.storage.temporaryDirectory()
            assert side.storage.isReadOnly() and len(blob_sizes(side)) == 3
            assert not os.path.exists(cache)
        export = '-s', cluster.masters, '-c', cluster.name, '-d'
        for destination in [uri(FILE, site, 'New.fs')], [site / 'New.fs', '-b', site / 'blobs']:
            status, _, errors = neomigrate(*export, *destination)
            assert status == 1 and 'is not empty' in errors
        assert snapshot(site) == before
        assert neomigrate(*export, uri(FILE, site, 'New.fs', 'new'))[0] == 0
        copy = FileStorage(str(site / 'New.fs'), blob_dir=str(site / 'new'))
        assert content(copy) == content(cluster.client())
