"""docs/replace-relstorage.md: a site's backends move from PostgreSQL to NEO, and back."""
from contextlib import closing

import pytest
import ZODB.config

from ...client.exception import NEOStorageError
from ...copying.endpoints import Destination
from ...copying.filestorage.source import FileSource
from ...copying.filestorage.target import FileTarget
from ...copying.job import Job
from ...copying.plan import Plan
from ...copying.zodb.uris import open_for_reading
from ...history.errors import MigrationError
from ...scripts import neomigrate
from ..advice import advised
from ..backup.watched import console_for
from ..commands import run_command
from ..daemons import Cluster, wait_for
from .moves import succeed
from .sites import content, edit, read
from .stores import Store

# As in Plone's image, only the entrypoint defines most of these variables.
ZOPE_CONF = '''%define HOME {directory}
%define CLIENT $(CLIENT_HOME)
%define CLIENT_LOG $CLIENT/log
%import Products.OfThisSite
instancehome $HOME
debug-mode $(DEBUG_MODE)
<zodb_db temporary>
    <mappingstorage/>
    mount-point /temp_folder
</zodb_db>
<zodb_db main>
    cache-size $(ZODB_CACHE_SIZE)
    %import relstorage
    <relstorage>
        read-only $(RELSTORAGE_READ_ONLY)
        keep-history $(RELSTORAGE_KEEP_HISTORY)
        blob-dir $HOME/blobs
        shared-blob-dir $(RELSTORAGE_SHARED_BLOB_DIR)
        <postgresql>
            dsn $(RELSTORAGE_DSN)
        </postgresql>
    </relstorage>
    mount-point /
</zodb_db>
'''
ON_NEO = '%import neo.client\n<NEOStorageFromEnvironment/>'


def write_zope_conf(directory):
    path = directory / 'relstorage.conf'
    path.write_text(ZOPE_CONF.format(directory=directory))
    return 'zconfig:%s' % path


def check_must_not_switch(arguments, reason):
    done = run_command('neomigrate', *arguments)
    assert done.returncode == 1
    assert 'Do not switch yet: ' + reason in done.stderr


def check_backend_cannot_start(reason):
    with pytest.raises(NEOStorageError, match=reason):
        ZODB.config.storageFromString(ON_NEO)


def test_a_missing_variable_or_database_is_named(tmp_path):
    uri = write_zope_conf(tmp_path)
    with pytest.raises(MigrationError, match='the variable RELSTORAGE_DSN is not set'):
        open_for_reading(uri)
    with pytest.raises(MigrationError, match='append one of #temporary, #main'):
        open_for_reading(uri + '#other')


def test_a_host_name_suffices(monkeypatch):
    monkeypatch.setenv('NEO_MASTERS', 'neo')
    options = neomigrate.parse(['-s', 'zconfig:relstorage.conf'])
    assert (options.destination, options.cluster) == ('neo:10000', 'main')


def test_a_writer_that_commits_and_exits_at_the_last_moment_is_noticed(tmp_path):
    path = str(tmp_path / 'Data.fs')

    class SourceWithLateWriter(FileSource):
        def writers(self):
            with closing(ZODB.DB(path)) as backend, backend.transaction() as connection:
                connection.root()['late'] = True
            return ''

    ZODB.DB(path).close()
    plan, console = Plan(hands_over=True), console_for(print)
    copy = str(tmp_path / 'Copy.fs')
    destination = Destination(lambda spool: FileTarget(copy, None, console), copy)
    with (closing(SourceWithLateWriter(path, None, plan, console)) as source,
          pytest.raises(MigrationError, match='Do not switch yet: .* has new transactions')):
        Job(source, destination, console).run()


@pytest.mark.parametrize('kind', [
    'postgresql-free', pytest.param('postgresql', marks=pytest.mark.release)])
def test_no_step_forks_the_site(kind, tmp_path, monkeypatch):
    import relstorage  # noqa: F401  (`make test` deselects the test here)
    with (Store(kind, tmp_path / 'old') as old, Store(kind, tmp_path / 'new') as new,
          Cluster(name='main', admin=True) as cluster):
        uri = write_zope_conf(old.directory)
        monkeypatch.setenv('NEO_MASTERS', cluster.masters)
        monkeypatch.setenv('RELSTORAGE_DSN', old.dsn)
        if not old.has_history:
            monkeypatch.setenv('RELSTORAGE_KEEP_HISTORY', 'false')

        with closing(ZODB.DB(ZODB.config.storageFromURL(str(old.config)))) as old_backend:
            edit(old_backend)
            with monkeypatch.context() as too_early:
                too_early.setenv('RELSTORAGE_READ_ONLY', 'on')
                check_backend_cannot_start('the cluster is empty')
            check_must_not_switch(['-s', uri], 'this backend can still write')
            edit(old_backend)
            # A new backend has started before the old one stops.
            monkeypatch.setenv('RELSTORAGE_READ_ONLY', 'on')
            check_must_not_switch(['-s', uri], 'another backend or job can still write')
            check_backend_cannot_start('the migration into the cluster has not finished')
            edit(old_backend)
            pages = read(old_backend)
        wait_for(lambda: not old.execute(
            "SELECT 1 FROM pg_stat_activity WHERE application_name = 'RS: Store'"
            ' AND datname = current_database()'), 'the end of the old backend')
        said = succeed('neomigrate', '-s', uri)
        assert 'cluster main has all' in said
        assert ('NEO_KEEP_HISTORY' in said) != old.has_history

        # The move was called off after all, so the finished copy is closed again.
        with monkeypatch.context() as called_off:
            called_off.setenv('RELSTORAGE_READ_ONLY', 'off')
            check_must_not_switch(['-s', uri], 'this backend can still write')
            check_backend_cannot_start('the migration into the cluster has not finished')
        succeed('neomigrate', '-s', uri)

        monkeypatch.setenv('RELSTORAGE_DSN', new.dsn)
        with closing(ZODB.DB(ZODB.config.storageFromString(ON_NEO))) as backend:
            assert read(backend) == pages
            if not old.has_history:
                output, status = cluster.ctl(*advised(said, 'or run `neoctl set keep-history 7d`'))
                assert status == 0, output
                edit(backend)
                # The pack that this begins would interrupt the next copy.
                cluster.wait_log(cluster.master, 'unreferenced blob chunks were removed')
            edit(backend)
            check_must_not_switch(['-d', uri], '1 application can still write')
            edit(backend)
            pages = read(backend)
        monkeypatch.setenv('NEO_READ_ONLY', 'on')
        with closing(ZODB.config.storageFromString(ON_NEO)):
            succeed('neomigrate', '-d', uri)
        assert content(ZODB.config.storageFromURL(str(new.config))) == pages
