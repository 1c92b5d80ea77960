"""Migrations from running sites on real servers, with the storage section that each site uses."""
import os
import signal
import sys
import tempfile
from contextlib import ExitStack, closing

import pytest
import ZEO
import ZODB.config
from zc.zlibstorage import ZlibStorage
from ZODB.blob import Blob
from ZODB.FileStorage import FileStorage

from ...local.ports import Port
from ...migrate.uris import URISide
from .. import databases
from ..buckets import use_bucket
from ..commands import run_command
from ..daemons import Cluster, wait_for
from ..servers.postgresql import PostgreSQL
from ..temporary import TEMPORARY
from .sites import content, edit, read, snapshot
from .test_neomigrate import command, ended, into, neomigrate

pytestmark = pytest.mark.release
# The part `sources` of the release check has such a Python.
PGJSONB = ['pgjsonb', 'pgjsonb-free'] if sys.version_info >= (3, 12) else []
SQL = ['postgresql', 'postgresql-free', 'postgresql-uri', 'mariadb', 'mariadb-free', *PGJSONB]
KINDS = ['file', 'zeo', 'zeo-shared', 'zeo-uri', 'postgresql-shared', *SQL]
WRAPPED = [kind + '-zlib' for kind in KINDS if 'uri' not in kind and 'shared' not in kind]
OLD_MYSQL = '--version=5.7.40-MariaDB'      # for later ones, RelStorage uses SQL that MariaDB lacks


@pytest.fixture(scope='module')
def postgresql():
    with (tempfile.TemporaryDirectory(prefix='neo-postgresql-', dir=TEMPORARY) as directory,
          closing(Port()) as port):
        server = PostgreSQL(directory + '/server', port.host, port.number)
        try:
            server.start()
            yield server
        finally:
            server.stop()


def section(name, *lines):
    return '\n'.join(['<%s>' % name, *lines, '</%s>' % name])


class Source(ExitStack):
    """`kind` is a server with variants: `free` of history, `shared` blobs, `zlib`, or a `uri`."""

    def __init__(self, kind, tmp_path, postgresql):
        super().__init__()
        self.server, *self.variants = kind.split('-')
        self.has_history = 'free' not in self.variants
        self.directory = tmp_path / 'site'
        self.directory.mkdir()
        self.blobs = self.directory / 'blobs'
        self._port = postgresql.port
        self._dsn = 'host=127.0.0.1 port=%d user=bench dbname=' % self._port
        self._shared = 'shared-blob-dir %s' % ('shared' in self.variants)
        package, text = getattr(self, '_' + self.server)()
        if 'zlib' in self.variants:
            # zodb-pgjsonb decodes each record, so it cannot store a compressed one.
            text = section('zlibstorage', 'compress %s' % (self.server != 'pgjsonb'), text)
        self.config = tmp_path / 'storage.conf'
        self.config.write_text('%%import zc.zlibstorage\n%%import %s\n%s' % (package, text))
        if 'uri' not in self.variants:
            self.uri = 'zconfig:%s' % self.config

    def _file(self):
        return 'ZODB', section('filestorage', 'path %s/Data.fs' % self.directory,
                               'blob-dir %s' % self.blobs)

    def _zeo(self):
        address, stop = ZEO.server(str(self.directory / 'Data.fs'), str(self.blobs))
        self.callback(stop)
        cache = self.blobs if 'shared' in self.variants else self.directory / 'cache'
        self.uri = 'zeo://%s:%d?client=zope&var=%s&blob_dir=%s&blob_cache_size=1' % (
            *address, self.directory, cache)
        return 'ZEO', section('zeoclient', 'server %s:%d' % address, 'blob-dir %s' % cache,
                              self._shared, 'client zope', 'var %s' % self.directory)

    def _relstorage(self, adapter):
        return 'relstorage', section(
            'relstorage', 'keep-history %s' % self.has_history, 'blob-dir %s' % self.blobs,
            self._shared, 'cache-local-dir %s/cache' % self.directory, adapter)

    def _postgresql(self):
        dsn = self._new_dsn()
        self.uri = 'postgres://bench:x@127.0.0.1:%d/%s?blob_dir=%s' % (
            self._port, self._name, self.blobs)
        return self._relstorage(section('postgresql', dsn))

    def _mariadb(self):
        server = databases.server(OLD_MYSQL)
        self._name = 'site' + os.urandom(4).hex()
        server.execute('CREATE DATABASE ' + self._name)
        return self._relstorage(section('mysql', 'unix_socket %s' % server.socket, 'user root',
                                        'db ' + self._name))

    def _pgjsonb(self):
        return 'zodb_pgjsonb', section('pgjsonb', self._new_dsn(), 'blob-temp-dir %s' % self.blobs,
                                       'history-preserving %s' % self.has_history)

    def _new_dsn(self):
        self._name = 'site' + os.urandom(4).hex()
        self._execute('bench', 'CREATE DATABASE ' + self._name)
        return 'dsn ' + self._dsn + self._name

    def _execute(self, database, statement):
        import psycopg2
        with closing(psycopg2.connect(self._dsn + database)) as connection:
            connection.autocommit = True
            cursor = connection.cursor()
            cursor.execute(statement)
            return cursor.description and cursor.fetchall()

    def tables(self):
        if self.server == 'mariadb':
            return databases.server(OLD_MYSQL).execute('SHOW TABLES FROM ' + self._name)
        return self._execute(self._name, "SELECT * FROM pg_tables WHERE schemaname = 'public'")

    def forbid_writes(self):
        """Make PostgreSQL refuse the writes of new connections."""
        if self.server in ('postgresql', 'pgjsonb'):
            self._execute('bench', 'ALTER DATABASE %s SET default_transaction_read_only = on'
                          % self._name)

    def _create_mariadb_tables(self):
        """MariaDB refuses the references without a column, which MySQL ignores."""
        from relstorage.adapters.mysql import MySQLAdapter
        from relstorage.options import Options
        schema = MySQLAdapter(Options(keep_history=self.has_history), user='root', db=self._name,
                              unix_socket=str(databases.server(OLD_MYSQL).socket)).schema
        schema.CREATE_OBJECT_STATE_TMPL = schema.CREATE_OBJECT_STATE_TMPL.replace(
            'REFERENCES "transaction"', '')
        schema.prepare()

    def start_site(self):
        if self.server == 'mariadb':
            self._create_mariadb_tables()
        db = ZODB.DB(ZODB.config.storageFromURL(str(self.config)))
        self.callback(db.close)
        edit(db)
        return db

    def wrap(self, storage):
        return ZlibStorage(storage) if 'zlib' in self.variants else storage


@pytest.fixture
def source(kind, tmp_path, postgresql):
    with Source(kind, tmp_path, postgresql) as source:
        yield source


@pytest.fixture
def cluster():
    with Cluster() as cluster:
        yield cluster


def succeed(*arguments):
    done = run_command(*arguments)
    assert done.returncode == 0, done.stderr
    assert 'probably' not in done.stderr and 'psycopg' not in done.stderr


def last_change(state):
    return max(serial for *_, serial in state.values())


@pytest.mark.parametrize('kind', KINDS + WRAPPED)
def test_everything_is_copied_and_nothing_changed(source):
    db = source.start_site()
    old = read(db)
    edit(db)
    new = read(db)
    source.forbid_writes()
    before = snapshot(source.directory)
    for options in [], ['--no-history']:
        with Cluster() as cluster:
            succeed('neomigrate', *into(cluster, source.uri, '--verify', *options))
            assert snapshot(source.directory) == before
            assert content(source.wrap(cluster.client())) == new
            if source.has_history and not options:
                assert content(source.wrap(cluster.client()), last_change(old)) == old


@pytest.mark.parametrize('kind', KINDS)
def test_following(source, cluster):
    db = source.start_site()
    copy = cluster.client()
    process = command(*into(cluster, source.uri, '--follow'))
    source.callback(process.kill)
    for _ in range(2):
        wait_for(lambda: copy.lastTransaction() == last_change(read(db)), 'it has caught up',
                 interval=.1)
        edit(db)
    process.signal(signal.SIGINT)
    status, _, errors = ended(process)
    assert status == 0, errors
    assert content(cluster.client()) == read(db)


@pytest.mark.parametrize('kind', ['postgresql', *PGJSONB[:1]])
def test_an_undone_creation_is_a_deletion(source, cluster):
    db = source.start_site()
    with db.transaction() as connection:
        db.undo(db.undoLog(0, 1)[0]['id'], connection.transaction_manager.get())
    succeed('neomigrate', *into(cluster, source.uri, '--verify'))
    *_, records = map(list, cluster.client().iterator())
    assert [record.data for record in records].count(None) == 3
    assert content(cluster.client()) == read(db)


@pytest.mark.parametrize('kind', ['postgresql', *PGJSONB])
def test_copy_transactions_from(source, cluster):
    db = source.start_site()
    edit(db)
    with closing(ZODB.config.storageFromURL(str(source.config))) as other:
        cluster.client().copyTransactionsFrom(other)
    assert content(cluster.client()) == read(db)


@pytest.mark.parametrize('kind', ['postgresql-free', *PGJSONB[1:]])
def test_a_revision_that_is_replaced_during_the_copy_is_no_deletion(source):
    db = source.start_site()
    with closing(URISide(source.uri, read_only=True)) as side:
        transactions = side.storage.iterator()
        next(transactions)
        edit(db)
        data = [record.data for transaction in transactions for record in transaction]
    assert data and all(data)


@pytest.mark.parametrize('kind', ['zeo', 'zeo-zlib'])
def test_a_damaged_file_on_a_server_is_not_copied_in_part(source, cluster):
    db = source.start_site()
    path = source.directory / 'Data.fs'
    damaged = path.stat().st_size
    for _ in range(3):
        edit(db)
    with open(path, 'r+b') as file:
        file.seek(damaged + 8)
        file.write(b'\0\0\1')
    status, _, errors = neomigrate(*into(cluster, source.uri))
    assert status == 1 and 'is damaged after' in errors, errors


@pytest.mark.parametrize('kind', ['zeo-uri'])
def test_zeo_needs_no_blob_directory(source, cluster):
    db = source.start_site()
    succeed('neomigrate', *into(cluster, source.uri.partition('?')[0], '--verify'))
    assert content(cluster.client()) == read(db)


@pytest.mark.parametrize('kind', ['zeo-uri'])
def test_a_fallback_does_not_make_the_source_writable(source):
    with closing(URISide(source.uri + '&read_only_fallback=1', read_only=True)) as side:
        assert side.storage.isReadOnly()


@pytest.mark.parametrize('kind', ['postgresql', 'postgresql-free'])
def test_the_way_back(source, cluster):
    db = ZODB.DB(cluster.client())
    export = '-s', cluster.masters, '-c', cluster.name, '-d', source.uri
    for options in [], ['--quick'], ['--verify']:
        edit(db)
        edit(db)
        succeed('neomigrate', *export, *options)
    assert not os.listdir(source.directory)
    assert content(ZODB.config.storageFromURL(str(source.config))) == read(db)
    if not source.has_history:
        for damage, said in [('DELETE FROM object_state WHERE zoid = 1', 'lacks object 0x1'),
                             ("UPDATE object_state SET state = 'x' WHERE zoid = 0", 'differs')]:
            source._execute(source._name, damage)
            status, _, errors = neomigrate(*export)
            assert status == 1 and said in errors and 'truncate' not in errors, errors


@pytest.mark.parametrize('kind', ['postgresql', 'postgresql-free'])
def test_the_way_back_after_a_pack_and_an_undo(source, cluster):
    db = ZODB.DB(cluster.client())
    edit(db)
    edit(db)
    with db.transaction() as connection:
        del connection.root()['1000']
    db.pack()
    for _ in range(2):
        edit(db)
        with db.transaction() as connection:
            connection.root()['0']['file'] = Blob(b'undone')
        with db.transaction() as connection:
            db.undo(db.undoLog()[0]['id'], connection.transaction_manager.get())
        succeed('neomigrate', '-s', cluster.masters, '-c', cluster.name, '-d', source.uri)
    assert content(ZODB.config.storageFromURL(str(source.config))) == read(db)


@pytest.mark.parametrize('kind', SQL)
def test_a_wrong_database_gets_no_tables(source, cluster):
    status, _, errors = neomigrate(*into(cluster, source.uri))
    assert status == 1 and 'cannot be opened' in errors, errors
    assert not source.tables() and not os.listdir(source.directory)


@pytest.mark.parametrize('kind', ['postgresql-shared'])
def test_shared_blobs_that_are_configured_as_a_cache(source, cluster):
    source.start_site()
    source.config.write_text(source.config.read_text().replace('shared-blob-dir True', ''))
    status, _, errors = neomigrate(*into(cluster, source.uri))
    assert status == 1 and 'shared-blob-dir' in errors, errors


@pytest.mark.parametrize('in_bucket', [False, True])
@pytest.mark.parametrize('kind', PGJSONB[:1] or ['postgresql'])
def test_imported_blobs_stay_blobs(source, tmp_path, in_bucket):
    """They survive a pack, a backup with its restore, an export, and replication to a standby."""
    db = source.start_site()
    edit(db)
    backup, file, blobs = (str(tmp_path / name) for name in ('backup', 'Copy.fs', 'copy'))
    with Cluster(admin=True) as cluster, Cluster() as restored:
        if in_bucket:
            use_bucket(cluster)
        succeed('neomigrate', *into(cluster, source.uri))
        with closing(ZODB.DB(cluster.client())) as copy:
            copy.pack()
        succeed('neobackup', backup, '-m', cluster.masters, '-c', 'test')
        succeed('neobackup', '--restore', backup, '-m', restored.masters, '-c', 'test')
        succeed('neomigrate', '-s', cluster.masters, '-c', 'test', '-d', file, '-b', blobs)
        for storage in cluster.client(), restored.client(), FileStorage(file, blob_dir=blobs):
            assert content(storage) == read(db)
        with Cluster(name='standby', admin=True, start=False) as standby:
            standby.admin = standby.daemon(
                'neoadmin', 'admin', '--bind', standby.admin_port, '--upstream-cluster', 'test',
                '--upstream-masters', cluster.masters, '--rescue-dir', tmp_path)
            standby.start()
            standby.wait_running()
            assert standby.ctl('standby')[1] == 0
            last = cluster.describe().last_tid
            wait_for(lambda: standby.describe().last_tid == last, 'the standby has caught up')
            assert content(standby.client(read_only=True)) == read(db)
