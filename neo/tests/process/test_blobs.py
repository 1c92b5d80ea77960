"""Blobs on their way, while a client or a storage is killed."""
import os
import signal
import sqlite3
import sys
import threading

import pytest
import ZODB
from ZODB.blob import Blob

from ...client.Storage import Storage
from ...protocol.limits import MiB
from ..daemons import Cluster, wait_for
from ..database_files import large_bytes
from .copies import check_copies, stop, wait_complete

PARTS = 30
PART = bytes(range(256)) * (MiB // 256)


def commit_blob(storage):
    db = ZODB.DB(storage)
    with db.transaction() as connection:
        blob = connection.root()['blob'] = Blob()
        with blob.open('w') as file:
            for _ in range(PARTS):
                file.write(PART)


def check_blob(storage):
    db = ZODB.DB(storage)
    with db.transaction() as connection, connection.root()['blob'].open() as file:
        for _ in range(PARTS):
            assert file.read(MiB) == PART
        assert not file.read()


class Unfinishing(Storage):

    def tpc_finish(self, *arguments):
        signal.pause()


def main():
    """A client process that uploads it, and never finishes the commit."""
    masters, name = sys.argv[1:]
    commit_blob(Unfinishing(masters, name))


def size(cluster):
    """Bytes that the first storage has on its disk."""
    path = str(cluster.databases[0])
    return os.path.getsize(path) + os.path.getsize(path + '-wal') + large_bytes(path)


def wait_for_half(cluster, before):
    wait_for(lambda: size(cluster) > before + PARTS // 2 * MiB, 'half of the blob is there',
             interval=.005)


def has_a_part(folder):
    try:
        return any(entry.stat().st_size > MiB for entry in os.scandir(folder))
    except FileNotFoundError:           # the download has just ended
        return False


def test_a_client_is_killed():
    """Nothing is left of what it has not committed."""
    with Cluster(admin=True) as cluster:
        ZODB.DB(cluster.client()).close()
        before = size(cluster)
        process = cluster.process('uploader', __name__, cluster.masters, cluster.name)
        wait_for_half(cluster, before)
        process.signal(signal.SIGKILL)

        def nothing_is_left():
            stop(cluster)
            connection = sqlite3.connect(cluster.databases[0])
            left = [connection.execute('SELECT COUNT(*) FROM ' + table).fetchone()[0]
                    for table in ('large', 'pending_obj')]
            connection.close()
            cluster.start()
            cluster.client().getSize()          # it runs
            return left == [0, 0] and not large_bytes(cluster.databases[0])
        wait_for(nothing_is_left, 'all of it is removed')


@pytest.mark.release
@pytest.mark.parametrize('reading', [False, True])
def test_a_storage_is_killed(reading):
    """Who reads or writes a blob goes on, and the storage has all of it in the end."""
    with Cluster(storages=2, replicas=1, admin=True) as cluster:
        client = cluster.client()
        before = size(cluster)
        if reading:
            commit_blob(client)
            client = cluster.client()
        errors = []

        def work():
            try:
                (check_blob if reading else commit_blob)(client)
            except BaseException as error:
                errors.append(error)
        thread = threading.Thread(target=work)
        thread.start()
        if reading:
            folder = client.temporaryDirectory()
            wait_for(lambda: has_a_part(folder) or not thread.is_alive(), 'a part of it has come',
                     interval=.005)
        else:
            wait_for_half(cluster, before)
        cluster.storages[1].kill()
        thread.join()
        assert not errors
        cluster.start()
        wait_complete(cluster)
        cluster.storages[0].kill()
        check_blob(cluster.client())
        cluster.start()
        wait_complete(cluster)
        stop(cluster)
        check_copies(cluster)
