"""Real storages rewrite their files, while a client commits and their readers serve."""
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.serialize import referencesf
from ZODB.utils import p64, u64, z64

from ...client.exception import NEOStorageError
from ...protocol.limits import INDEX_SPAN
from ...protocol.packets import ReadSnapshot
from ...runtime.threads.blocking import BlockingConnection
from ..buckets import use_bucket
from ..daemons import wait_for
from ..zodb.blob_calls import LARGE
from ..zodb.calls import commit
from .test_moved_blobs import Sites, download, put
from .test_readers import files_of, site_with

REWRITTEN = 'were removed by rewriting the file'


@pytest.mark.release
def test_readers_continue_with_the_new_file() -> None:
    with site_with('--readers', '2', storages=2, replicas=1, admin=True, mysql=()) as site:
        cluster, database = site.cluster, site.cluster.databases[0]
        data, tid = os.urandom(8000), z64
        for _ in range(40):
            tid = commit(site.client, *[(p64(oid), tid, data) for oid in range(10, 110)])
        pids = site.readers(2)
        connections = site.connect(), site.connect()        # one to each reader

        def ask() -> None:
            nonlocal tid
            tid = commit(site.client, (p64(10), tid, b'new'))
            for connection in connections:
                connection.send(ReadSnapshot(u64(tid) + 1, 10, (), None))

        def is_served(connection: BlockingConnection) -> bool:
            """A reader may leave a read to the storage, but never answer with old data."""
            found = [(it.tid, it.data) for it in connection.receive(ReadSnapshot).records]
            assert found in ([], [(u64(tid), b'new')])
            return bool(found)

        def all_serve() -> bool:
            ask()
            return all([is_served(connection) for connection in connections])

        inode = os.stat(database).st_ino
        with ThreadPoolExecutor(1) as pool:
            pack = pool.submit(cluster.ctl, 'pack', '--no-gc', '--days', '0')
            while 'the pack rewrites' not in site.daemon.log() and not pack.done():
                all_serve()
            # This reader will find a request before it learns of the swap.
            os.kill(pids[0], signal.SIGSTOP)
            while os.stat(database).st_ino == inode and not pack.done():
                tid = commit(site.client, (p64(10), tid, b'new'))
            ask()
            os.kill(pids[0], signal.SIGCONT)
            for connection in connections:
                is_served(connection)
            wait_for(all_serve, 'the readers serve again')
            assert pack.result()[1] == 0, pack.result()
        for storage in cluster.storages:
            cluster.wait_log(storage, REWRITTEN)
        assert cluster.ctl('check', ':')[1] == 0
        cluster.wait_log(cluster.master, 'the check of 12 partitions has finished')
        assert 'all copies are equal' in cluster.master.log()
        wait_for(lambda: not any('%s (deleted)' % database in files_of(pid)
                                 for pid in (site.daemon.pid, *pids)), 'the old file is freed')
        assert all_serve() and site.readers() == pids
        assert site.client.load(p64(109))[0] == data


@pytest.mark.release
def test_both_sites_rewrite_and_keep_their_blobs_in_a_bucket(tmp_path: Path) -> None:
    with ExitStack() as stack:
        sites = Sites(stack, tmp_path, mysql=())
        use_bucket(sites.paris)
        db = sites.open()
        put(db, logo=LARGE)
        for _ in range(40):
            data = os.urandom(8000)
            with db.transaction() as connection:
                for number in range(100):
                    page = connection.root().setdefault(number, PersistentMapping())
                    page['text'] = data
        sites.wait_for_lyon()
        assert sites.paris.ctl('pack', '--days', '0')[1] == 0
        put(db, photo=LARGE[1:])
        sites.wait_for_lyon()
        for cluster in sites.paris, sites.lyon:
            cluster.wait_log(cluster.storages[0], REWRITTEN)
            with closing(ZODB.DB(cluster.client())) as fresh, fresh.transaction() as connection:
                root = connection.root()
                assert download(root['logo']) == LARGE
                assert download(root['photo']) == LARGE[1:]
                for number in range(100):
                    assert root[number]['text'] == data
                    assert len(fresh.history(root[number]._p_oid, 2)) == 1


@pytest.mark.release
@pytest.mark.parametrize('readers', ['running', 'frozen', 'none'])
def test_storages_rewrite_while_the_collector_reads(readers: str) -> None:
    count = INDEX_SPAN + 1500
    last = count - 2                    # of the reachable objects

    def state(oid: int) -> bytes:
        """The objects form a chain."""
        reference = b'C\x08%bQ' % p64(oid + 1) if oid < last else b'N'
        padding = os.urandom(8000 if oid % 100 == 99 else 1000)     # readers omit large records
        return b'\x80\x03N.\x80\x03%b.%b' % (reference, padding)

    with site_with('--readers', '0' if readers == 'none' else '1', storages=3, replicas=1,
                   admin=True, mysql=()) as site:
        cluster, client = site.cluster, site.client
        tids = {record.oid: record.tid for records in client.iterator() for record in records}
        for _ in range(5):
            oids = [p64(oid) for oid in range(count)]
            tid = commit(client, *[(oid, tids.get(oid, z64), state(u64(oid))) for oid in oids])
            tids = dict.fromkeys(oids, tid)
        tid = commit(client, (p64(last), tid, b'no pickle'))
        with closing(cluster.client()) as other:
            with pytest.raises(NEOStorageError, match=hex(last)):
                other.pack(time.time(), referencesf)
            for storage in cluster.storages:
                cluster.wait_log(storage, 'the pack rewrites')
        wait_for(lambda: not any(os.path.exists('%s-rewrite' % it) for it in cluster.databases),
                 'the new files are deleted')
        tid = commit(client, (p64(last), tid, state(last)))
        assert len(client.history(p64(last), 10)) == 7
        with ExitStack() as stack:
            for pid in site.readers(1) if readers == 'frozen' else ():
                os.kill(pid, signal.SIGSTOP)
                stack.callback(resume, pid)
            client.pack(time.time(), lambda data: referencesf(data))    # which has no index yet
        for storage in cluster.storages:
            cluster.wait_log(storage, REWRITTEN)
        assert len(client) == count - 1 and len(client.history(p64(last), 10)) == 1


def resume(pid: int) -> None:
    with suppress(ProcessLookupError):
        os.kill(pid, signal.SIGCONT)
