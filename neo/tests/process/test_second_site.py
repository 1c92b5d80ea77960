"""docs/second-site.md with real daemons: there and back, with blobs and TLS."""
import json
import os
import re
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
import transaction
import ZODB
from ZODB.blob import Blob
from ZODB.FileStorage import FileStorage
from ZODB.POSException import ReadOnlyError
from ZODB.utils import u64

from neo.admin import prometheus
from neo.scripts import neoadmin, neobackup, neoctl
from neo.standby.connection import Site as SiteConnection

from .. import pages
from ..advice import advised
from ..daemons import Cluster, wait_for
from .terminal import on_a_terminal
from .test_tls import files

PAGE = 'second-site.md'
LARGE = os.urandom(1_200_000)


class Site:
    def __init__(self, name: str, folder: Path, stack: ExitStack, **shape: Any) -> None:
        self.name, self.folder, self._stack = name, folder / name, stack
        for typed in 'init', 'node node', 'client zope':
            self.cert(*typed.split())
        self.cluster = stack.enter_context(Cluster(
            name=name, admin=True, start=False, tls=files(self.folder, 'node'), **shape))
        self.cluster.options = files(self.folder, 'zope')

    def cert(self, *words: str) -> None:
        assert neoctl.main(['cert', *words, '--dir', str(self.folder)]) == 0

    def start(self, other: 'Site') -> None:
        cluster, text = self.cluster, pages.files(PAGE)['neo.conf of lyon']
        for written, here in (('/etc/neo/paris/lyon', other.folder / self.name),
                              ('/etc/neo/paris', other.folder), ('/var/lib/neo', self.folder),
                              ('= paris', '= ' + other.name),
                              ('192.0.2.1:10000', other.cluster.masters)):
            text = text.replace(written, str(here))
        (self.folder / 'neo.conf').write_text(text)
        cluster.admin = cluster.daemon('neoadmin', 'admin', '--bind', cluster.admin_port,
                                       '-f', self.folder / 'neo.conf')
        cluster.start()
        cluster.wait_running()

    def ctl(self, *words: str) -> Any:
        return self.cluster.ctl(*['--%s=%s' % it for it in files(self.folder, 'node').items()],
                                *words)

    def open(self) -> Any:
        return self._stack.enter_context(closing(ZODB.DB(self.cluster.client())))

    def stored(self) -> list[Any]:
        """Which revisions there are, the chunks of blobs included."""
        with closing(self.cluster.client()) as storage:
            site = SiteConnection(storage._access.ready())
            stop = u64(storage.lastTransaction()) + 1
            return [record[:4] for record in site.scan(None, None, 1, stop)]

    def wait_for(self, other: 'Site') -> None:
        def has_all() -> bool:
            found = self.cluster.describe()
            return bool(found.last_tid == other.cluster.describe().last_tid and found.lag
                        and found.lag.transactions == 0)
        wait_for(has_all, '%s has all' % self.name, interval=.1)


def put(db: Any, **blobs: bytes) -> None:
    with db.transaction() as connection:
        connection.root().update({name: Blob(data) for name, data in blobs.items()})


def content(db: Any) -> dict[str, bytes]:
    found = {}
    with db.transaction() as connection:
        for name, blob in connection.root().items():
            with blob.open() as file:
                found[name] = file.read()
    return found


def test_there_and_back(tmp_path: Path) -> None:
    commands = re.findall(r'^ +(\w+)\$ neoctl (.*)\n((?: +(?!\w+\$)\S.*\n)*)', pages.text(PAGE),
                          re.M)

    def next_command() -> str:
        """It prints what the page says, but for figures."""
        name, typed, printed = commands.pop(0)
        text, status = {'paris': paris, 'lyon': lyon}[name].ctl(*typed.split())
        assert status == 0, text
        for line in printed.splitlines():
            assert re.sub(r'\d[\da-fx.]*', '0', line.strip()) in re.sub(r'\d[\da-fx.]*', '0', text)
        return str(text)

    with ExitStack() as stack:
        paris = Site('paris', tmp_path, stack, storages=2, partitions=5, placement='modulo')
        lyon = Site('lyon', tmp_path, stack, storages=2, replicas=1, partitions=3)
        typed = commands.pop(0)[1]
        paris.cert(*typed.split()[1:])
        lyon.cert(*typed.replace('lyon', 'paris').split()[1:])
        paris.start(lyon)
        lyon.start(paris)
        first = paris.open()
        put(first, large=b'replaced', small=b'small')
        put(first, large=LARGE)
        first.pack()
        put(first, undone=b'undone')
        with transaction.TransactionManager() as undoing:
            first.undo(first.undoLog(0, 1)[0]['id'], undoing)
        text, status = paris.ctl('set', 'cluster', 'STARTING_BACKUP')
        assert status and 'is empty, and this one is not' in text

        next_command()
        lyon.wait_for(paris)
        next_command()
        second = lyon.open()
        assert content(second) == {'large': LARGE, 'small': b'small'}
        put(first, later=LARGE)
        put(first, later=b'later')
        wait_for(lambda: content(second).get('later') == b'later', 'applications hear of commits')
        assert second.storage.isReadOnly()
        for refused in lambda: put(second, no=b''), second.pack:
            with pytest.raises(ReadOnlyError, match='standby of cluster paris'):
                refused()
        first.pack()
        wait_for(lambda: lyon.stored() == paris.stored(), 'it takes the pack', 10, interval=.1)
        assert 'read-only' in lyon.ctl('truncate', '0x0')[0]
        lyon.wait_for(paris)
        assert json.loads(lyon.ctl('--json', 'print', 'summary')[0])['following'][
            'transactions'] == 0
        assert '\nneo_upstream_lag_transactions 0\n' in prometheus.text(
            lyon.cluster.describe(), None)

        next_command()
        next_command()                  # the switchover
        put(second, new=LARGE[::-1])
        with pytest.raises(ReadOnlyError, match='standby of cluster lyon'):
            put(first, no=b'')
        paris.wait_for(lyon)
        wanted = {'large': LARGE, 'small': b'small', 'later': b'later', 'new': LARGE[::-1]}
        assert content(first) == wanted
        certificate = ['--%s=%s' % it for it in files(paris.folder, 'node').items()]
        for typed in 'switchover', 'takeover':
            status, asked = on_a_terminal(paris.cluster, b'no\n', *certificate, typed)
            assert status == 1 and 'would become' in asked and 'nothing was changed' in asked

        lyon.cluster.admin.kill()       # lyon cannot learn of the takeover
        next_command()
        with second.transaction('x' * 70_000) as connection:
            connection.root()['lost'] = Blob(b'only in lyon')
        put(first, back=b'back')
        lyon.cluster.start()
        wait_for(lambda: 'only this cluster has 1 transaction,' in lyon.ctl(
            'print', 'summary', '--check')[0], 'lyon is fenced', interval=.1)
        metrics = prometheus.text(lyon.cluster.describe(), None)
        assert '\nneo_site_role{role="fenced"} 1\n' in metrics and '\nneo_site_epoch 2\n' in metrics
        with pytest.raises(ReadOnlyError, match='has taken over'):
            put(second, no=b'')

        assert 'Only this cluster has 1 transaction,' in next_command()
        status, asked = on_a_terminal(
            lyon.cluster, b'no\n', *['--%s=%s' % it for it in files(lyon.folder, 'node').items()],
            'set', 'cluster', 'STARTING_BACKUP')
        assert status == 1 and 'has 1 transaction,' in asked and 'nothing was changed' in asked
        said = next_command()
        assert 'Only this cluster had 1 transaction,' in said
        kept = Path(said.rpartition(' saved in ')[2].partition(' on ')[0])
        with closing(FileStorage(str(kept / 'Data.fs'), read_only=True)) as file:
            assert len(list(file.iterator())) == 1
        assert [it.read_bytes() for it in kept.rglob('*.blob')] == [b'only in lyon']
        assert [it.read_bytes() for it in kept.glob('*.description')] == [b'x' * 70_000]
        lyon.wait_for(paris)
        certificate = ['--%s=%s' % it for it in files(lyon.folder, 'node').items()]
        status, asked = on_a_terminal(lyon.cluster, b'no\n', *certificate, 'drill')
        assert status == 1 and 'would accept writes' in asked
        next_command()                  # a drill
        with lyon.open().transaction('a real order') as connection:
            connection.root()['drill'] = Blob(b'of the drill')
        status, asked = on_a_terminal(lyon.cluster, b'no\n', *certificate, 'drill', '--end')
        assert status == 1 and 'a real order' in asked and 'nothing was changed' in asked
        words = advised(next_command(), 'where `neoctl print rescued %s`')
        assert 'a real order' in lyon.ctl(*words)[0]
        assert b'of the drill' in [it.read_bytes() for it in lyon.folder.rglob('*.blob')]
        assert not commands
        lyon.wait_for(paris)
        assert content(first) == content(second) == {**wanted, 'back': b'back'}
        assert not [site for site in (paris, lyon) if 'Traceback' in site.cluster.admin.log()]


def restores(directory: Path, wanted: dict[str, bytes]) -> bool:
    with TemporaryDirectory(dir=directory.parent) as to:
        path, blobs = to + '/Data.fs', to + '/blobs'
        if neobackup.main(['--restore', str(directory), '--to-filestorage', path,
                           '--blob-dir', blobs]):
            return False
        with closing(ZODB.DB(FileStorage(path, blob_dir=blobs))) as restored:
            return content(restored) == wanted


@pytest.mark.release
def test_backups_continue_across_switchovers_between_two_engines(tmp_path: Path) -> None:
    with Cluster(name='paris', admin=True, start=False) as paris, Cluster(
            name='lyon', admin=True, start=False, mysql=[1]) as lyon:
        for here, there in (paris, lyon), (lyon, paris):
            here.admin = here.daemon(
                'neoadmin', 'admin', '--bind', here.admin_port, '--upstream-cluster', there.name,
                '--upstream-masters', there.masters, '--rescue-dir', tmp_path)
            here.start()
        dbs = [ZODB.DB(paris.client())]
        wait_for(lambda: not lyon.ctl('set', 'cluster', 'STARTING_BACKUP')[1], 'lyon follows',
                 interval=.1)
        wait_for(lambda: lyon.describe().last_tid, 'lyon has the root object')
        dbs.append(ZODB.DB(lyon.client()))
        for site in paris, lyon:
            site.process('backup', 'neo.scripts.neobackup', '-m', site.masters, '-c', site.name,
                         '--follow', tmp_path / site.name)
        for epoch in 1, 2:              # each command begins as soon as the last one has ended
            text, status = paris.ctl('switchover')
            assert status == 0 and 'active site in epoch %d' % epoch in text, text
            put(dbs[epoch % 2], **{'epoch%d' % epoch: b'blob'})
        for name in 'paris', 'lyon':
            wait_for(partial(restores, tmp_path / name, {'epoch1': b'blob', 'epoch2': b'blob'}),
                     'the backup of %s has everything' % name, interval=.1)


@pytest.mark.parametrize('options, said', [
    ('--upstream-cluster paris', 'needs both NEO_UPSTREAM_CLUSTER and NEO_UPSTREAM_MASTERS'),
    ('--upstream-cluster paris --upstream-masters 127.0.0.1:1 --upstream-ca x', 'all three'),
    ('--rescue-dir missing', 'missing is not a writable directory')])
def test_options_that_do_not_fit(options: str, said: str, capsys: Any) -> None:
    assert neoadmin.main(['-c', 'lyon', '--check-config', *options.split()]) == 2
    assert said in capsys.readouterr().err
