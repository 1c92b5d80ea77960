"""The word to switch is given only if nothing can still write to RelStorage, whatever the site's
Zope file looks like, and a copy that its source has left behind admits no backend."""
import os
import re
import signal
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest
import ZODB.config
from persistent.mapping import PersistentMapping
from ZODB.utils import u64

from ...client.exception import NEOStorageError
from ...client.Storage import Storage
from ...copying.zodb.uris import backend_settings
from ...copying.zodb.writers import LISTED, WRITING, Session, relstorage_writers
from ..advice import advised
from ..commands import Command, run_command
from ..daemons import Cluster, wait_for
from .moves import succeed
from .sites import content, edit, read
from .stores import Store
from .test_backends import ON_NEO, check_backend_cannot_start

VARIABLE = 'RELSTORAGE_READ_ONLY'
LINE = 'read-only $(RELSTORAGE_READ_ONLY)'
SQLITE = '<relstorage>\n%s\n<sqlite3>\ndata-dir /srv/zope\n</sqlite3>\n</relstorage>'
UNFINISHED = 'the migration into the cluster has not finished'


def zope_file(path: Path, storage: str, top: str = '') -> str:
    path.write_text('%%import relstorage\n%s\ninstancehome /app\n<zodb_db main>\n%s\n'
                    'mount-point /\n</zodb_db>\n' % (top, storage))
    return 'zconfig:%s' % path


class Site:
    """A site on RelStorage with a Zope file of its own, and the cluster to which it moves."""

    def __init__(self, store: Store, cluster: Cluster) -> None:
        self.store = store
        self.cluster = cluster
        self.configure()

    def configure(self, line: str = '') -> None:
        _, storage = self.store.config.read_text().split('\n', 1)
        storage = storage.replace('<relstorage>', '<relstorage>\n' + line)
        self.uri = zope_file(self.store.directory / 'zope.conf', storage)

    def edit(self) -> Any:
        """Run a backend that saves and stops, and return the pages."""
        with closing(self.store.create_database()) as backend:
            edit(backend)
            pages = read(backend)
        self.wait_until_stopped()
        return pages

    def wait_until_stopped(self) -> None:
        if self.store.server == 'postgresql':
            wait_for(lambda: not self.store.execute(
                'SELECT 1 FROM pg_stat_activity WHERE datname = current_database()'
                " AND pid <> pg_backend_pid() AND usename = user AND application_name <>"
                " 'neomigrate'"), 'the end of the backend')

    def wait_for_copy(self) -> None:
        """Ask PostgreSQL, because the `lastTransaction` of an open RelStorage can be stale."""
        (last,), = self.store.execute('SELECT max(tid) FROM transaction')
        client = self.cluster.client()
        wait_for(lambda: u64(client.lastTransaction()) == last, 'the copy')

    def move(self) -> str:
        return succeed('neomigrate', '-s', self.uri)

    def refusal(self, *options: str) -> str:
        done = run_command('neomigrate', '-s', self.uri, *options)
        assert done.returncode == 1 and 'has all' not in done.stdout, done.stderr
        return str(done.stderr)


@pytest.fixture
def new_site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(name='main', admin=True))
        monkeypatch.setenv('NEO_MASTERS', cluster.masters)
        monkeypatch.delenv(VARIABLE, raising=False)

        def create(kind: str, name: str = 'old') -> Site:
            return Site(stack.enter_context(Store(kind, tmp_path / name)), cluster)
        yield create


def on_neo() -> Any:
    return content(ZODB.config.storageFromString(ON_NEO))


# -- who can still write --------------------------------------------------------------------------
@pytest.mark.parametrize('top, storage, is_read_only, names_variable', [
    ('', SQLITE % '', False, False),
    ('', SQLITE % LINE, True, True),
    ('', SQLITE % ('# ' + LINE), False, False),
    ('', SQLITE % 'read-only true', True, False),
    ('', SQLITE % 'name $(RELSTORAGE_READ_ONLY)', False, True),
    ('%define FROZEN $(RELSTORAGE_READ_ONLY)', SQLITE % 'read-only $FROZEN', True, True),
    ('', SQLITE.replace('relstorage', 'RelStorage') % '', False, False),
    ('%import zc.zlibstorage', '<zlibstorage>\n%s\n</zlibstorage>' % (SQLITE % ''), False, False),
    ('', '%include included.conf', True, False),
    ('<zodb_db other>\n%s\nmount-point /other\n</zodb_db>' % (SQLITE % LINE), SQLITE % '',
     False, False),
], ids=['own', 'image', 'comment', 'constant', 'other key', 'definition', 'capitals', 'wrapper',
        'include', 'second database'])
def test_each_kind_of_file_is_understood(top: str, storage: str, is_read_only: bool,
                                         names_variable: bool, tmp_path: Path,
                                         monkeypatch: pytest.MonkeyPatch) -> None:
    import relstorage  # noqa: F401  (`make test` deselects the test here)
    monkeypatch.setenv(VARIABLE, 'on')
    (tmp_path / 'included.conf').write_text(SQLITE % LINE)
    backend = backend_settings(zope_file(tmp_path / 'zope.conf', storage, top))
    assert backend is not None
    assert (backend.is_read_only, backend.names_variable) == (is_read_only, names_variable)
    assert ('ignores' in relstorage_writers(backend, [])) != is_read_only


def test_other_storages_have_no_handover(tmp_path: Path) -> None:
    import relstorage  # noqa: F401
    assert backend_settings(zope_file(tmp_path / 'zope.conf', '<mappingstorage/>')) is None


@pytest.mark.release
@pytest.mark.parametrize('kind', ['postgresql', 'sqlite'])
def test_a_file_that_ignores_the_variable(kind: str, new_site: Any,
                                          monkeypatch: pytest.MonkeyPatch) -> None:
    site = new_site(kind)
    site.edit()
    monkeypatch.setenv(VARIABLE, 'on')
    said = site.refusal()
    assert 'Do not switch yet: this backend can still write' in said
    check_backend_cannot_start(UNFINISHED)
    pages = site.edit()

    line, = re.findall('Put the line `(.*?)` into its <relstorage>', said)
    site.configure(line)
    assert ('not checked: whether other' in site.move()) == (kind == 'sqlite')
    assert on_neo() == pages


def test_a_database_that_shows_no_sessions_has_to_be_read_only(new_site: Any) -> None:
    site = new_site('sqlite')
    site.edit()
    assert '`read-only true` is enough' in site.refusal()
    site.configure('read-only true')
    site.move()


def test_a_site_without_the_variable_moves_while_zope_is_stopped(new_site: Any) -> None:
    site = new_site('postgresql')
    site.edit()
    with closing(site.store.create_database()) as zope:
        read(zope)                      # it has not committed yet, but it may
        assert 'or stop them all. PostgreSQL has session' in site.refusal()
        process = Command('neomigrate', '--follow', '-s', site.uri)
        try:
            errors = process.output.with_name('errors')
            wait_for(lambda: 'following: ' in errors.read_text(), 'it follows')
            assert 'before you switch: this backend can still write' in errors.read_text()
            site.wait_for_copy()
            edit(zope)                  # the round that copies this begins after the first one
            pages = read(zope)
            site.wait_for_copy()
        except BaseException:
            process.kill()
            raise
    site.wait_until_stopped()
    process.signal(signal.SIGINT)
    done = process.finish()
    assert done.returncode == 0 and 'not checked: whether' in done.stderr, done.stderr
    assert on_neo() == pages


@pytest.mark.release
def test_sessions_with_a_name_of_the_site(new_site: Any) -> None:
    site = new_site('postgresql')
    config = site.store.config
    config.write_text(config.read_text().replace('dsn ', 'dsn application_name=plone '))
    site.configure()
    with closing(site.store.create_database()):
        assert 'PostgreSQL has session' in site.refusal()
        site.configure('read-only true')
        assert 'not checked: whether other backends' in site.move()


@pytest.mark.release
def test_the_session_of_a_stopped_backend_can_be_ended(new_site: Any) -> None:
    import psycopg2
    site = new_site('postgresql')
    site.edit()
    site.configure('read-only true')
    with closing(psycopg2.connect(site.store.dsn, application_name='RS: Store')) as left:
        said = site.refusal()
        pid = left.get_backend_pid()
        assert re.search(r'are session %d from 127.0.0.1, last used \d+ s ago\.' % pid, said)
        statement, = re.findall('`(SELECT .*?)`', said)
        site.store.execute(statement)
        site.wait_until_stopped()
        site.move()


@pytest.mark.release
def test_a_writer_of_another_role_is_found_among_many_readers(new_site: Any) -> None:
    import psycopg2
    site = new_site('postgresql')
    site.edit()
    site.configure('read-only true')
    role = 'job' + os.urandom(4).hex()          # all tests share the server
    site.store.execute('CREATE ROLE %s LOGIN' % role)
    with ExitStack() as sessions:
        for _ in range(LISTED + 1):
            reader = psycopg2.connect(site.store.dsn, application_name='RS: Load')
            sessions.callback(reader.close)
        writer = psycopg2.connect(site.store.dsn, user=role, application_name=WRITING)
        sessions.callback(writer.close)
        assert 'The writers are session %d ' % writer.get_backend_pid() in site.refusal()


@pytest.mark.release
def test_a_replica_is_not_asked(new_site: Any, tmp_path: Path) -> None:
    site = new_site('postgresql')
    site.edit()
    replicas = tmp_path / 'replicas'
    replicas.write_text(str(tmp_path / 'no-server'))
    site.configure('ro-replica-conf %s' % replicas)
    site.move()


# -- a switch that is postponed -------------------------------------------------------------------
@pytest.fixture
def copied(new_site: Any, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    def create(kind: str) -> Site:
        site: Site = new_site(kind)
        site.configure(LINE)
        site.edit()
        monkeypatch.setenv(VARIABLE, 'on')
        site.move()
        return site
    yield create


@pytest.mark.release
@pytest.mark.parametrize('kind', ['postgresql', 'postgresql-free'])
def test_a_run_that_fails_before_it_copies_closes_a_stale_copy(kind: str, copied: Any) -> None:
    site = copied(kind)
    pages = site.edit()
    site.store.execute('ALTER TABLE blob_chunk RENAME COLUMN chunk TO hidden')
    assert 'cannot be read' in site.refusal()
    check_backend_cannot_start(UNFINISHED)
    site.store.execute('ALTER TABLE blob_chunk RENAME COLUMN hidden TO chunk')
    site.move()
    assert on_neo() == pages


@pytest.mark.release
def test_a_source_that_is_refused_closes_a_stale_copy(copied: Any) -> None:
    site = copied('postgresql')
    site.store.execute("SELECT setval('zoid_seq', %d)" % (1 << 50))
    with closing(site.store.create_database()) as backend, backend.transaction() as connection:
        connection.add(PersistentMapping())
    site.wait_until_stopped()
    assert '--future' in site.refusal()
    check_backend_cannot_start(UNFINISHED)
    succeed('neomigrate', '-s', site.uri, '--future')
    on_neo()


@pytest.mark.release
def test_a_stale_copy_that_was_packed_is_made_again(copied: Any) -> None:
    site = copied('postgresql')
    output, status = site.cluster.ctl('pack', '--days', '0', '-y')
    assert status == 0, output
    pages = site.edit()
    said = site.refusal()
    check_backend_cannot_start(UNFINISHED)
    output, status = site.cluster.ctl(*advised(
        said, 'emptied by `neoctl truncate 0x0`', 'copying/cluster/target.py'), '-y')
    assert status == 0, output
    site.move()
    assert on_neo() == pages


@pytest.mark.release
def test_a_source_that_has_not_moved_on_leaves_the_copy_open(copied: Any) -> None:
    site = copied('postgresql')
    site.store.execute('ALTER TABLE blob_chunk RENAME COLUMN chunk TO hidden')
    site.refusal()
    on_neo()


@pytest.mark.release
def test_another_database_leaves_the_copy_open(new_site: Any, copied: Any) -> None:
    older = new_site('postgresql', 'older')
    older.edit()
    copied('postgresql')
    for other in older, new_site('postgresql', 'newer'):
        other.edit()
        assert 'truncate' not in other.refusal()
        on_neo()


@pytest.mark.release
def test_a_site_that_has_switched_is_left_alone(copied: Any) -> None:
    site = copied('postgresql')
    with closing(ZODB.DB(ZODB.config.storageFromString(ON_NEO))) as backend:
        edit(backend)
        pages = read(backend)
    site.edit()
    assert 'truncate' not in site.refusal()
    assert 'migration' not in site.cluster.ctl('print', 'summary')[0]
    assert on_neo() == pages


@pytest.mark.release
def test_only_a_site_that_has_gone_live_starts_on_a_marked_copy(new_site: Any) -> None:
    site = new_site('postgresql')
    site.edit()
    with closing(site.store.create_database()) as zope:
        edit(zope)
        site.refusal()
    with pytest.raises(NEOStorageError, match='Repeat it until'):
        on_neo()
    with closing(ZODB.DB(Storage(site.cluster.masters, 'main'))) as application:
        edit(application)
    assert on_neo()


@pytest.mark.release
def test_a_backend_may_have_read_the_file_before_its_correction(
        new_site: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    site = new_site('postgresql')
    site.edit()
    site.configure('read-only false')
    monkeypatch.setenv(VARIABLE, 'on')
    with closing(site.store.create_database()) as backend:
        read(backend)
        assert 'in place of any other `read-only`' in site.refusal()
        site.configure(LINE)
        assert 'not checked: whether' in run_command('neomigrate', '-s', site.uri).stderr
    site.wait_until_stopped()
    with closing(ZODB.DB(ZODB.config.storageFromString(
            site.store.config.read_text().replace('<relstorage>', '<relstorage>\nread-only on')))):
        done = run_command('neomigrate', '-s', site.uri)
    assert done.returncode == 0 and 'not checked: whether' not in done.stderr


def test_a_session_that_is_no_backend_has_its_name() -> None:
    assert str(Session(7, 'pg_dump', None, None)) == 'session 7 (pg_dump)'
    for name in 'RS: Store', '':
        assert str(Session(7, name, None, None)) == 'session 7'


@pytest.mark.release
def test_a_copy_without_history_says_that_it_sees_no_writers(new_site: Any) -> None:
    site = new_site('postgresql')
    site.edit()
    done = run_command('neomigrate', '-s', site.uri, '--no-history')
    assert done.returncode == 0 and 'does not check for writers' in done.stderr


@pytest.mark.release
def test_the_way_back_into_a_file_that_is_read_only(new_site: Any) -> None:
    site = new_site('postgresql')
    pages = site.edit()
    site.move()
    back = new_site('postgresql', 'back')
    back.configure('read-only true')
    with closing(ZODB.config.storageFromString(ON_NEO)):
        done = run_command('neomigrate', '-d', back.uri)
    assert done.returncode == 1 and 'Do not switch yet' in done.stderr, done.stdout
    succeed('neomigrate', '-d', back.uri)
    with closing(back.store.create_database()) as backend:
        assert read(backend) == pages


def test_an_online_cluster_is_exported_into_a_writable_file(new_site: Any) -> None:
    site = new_site('sqlite')
    with closing(ZODB.DB(ZODB.config.storageFromString(ON_NEO))) as backend:
        edit(backend)
        assert 'has all' in succeed('neomigrate', '-d', site.uri)
