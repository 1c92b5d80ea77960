"""What the clients of tools/bench do, each in a process of its own.

    work.py PEER ADDRESS

reads lines of JSON, [WORK, ARGUMENT…], and prints the result of each as JSON.  Data are random
bytes, so that nobody gains by compressing them.  A WORK is a method of Work, or a function of
one of the modules *_work.py.
"""
import gc
import json
import os
import sys
import tempfile
import time
from functools import partial
from hashlib import file_digest
from pathlib import Path

sys.path.pop(0)
sys.path.insert(0, str(Path(__file__).resolve().parents[1]))    # tools, for this package
sys.path.insert(0, os.environ.get('NEO_BENCH_ROOT') or str(Path(__file__).resolve().parents[2]))

import ZODB
from BTrees.Length import Length
from persistent import Persistent
from persistent.list import PersistentList
from transaction import TransactionManager
from transaction.interfaces import TransientError
from xxhash import xxh3_64
from ZODB.blob import Blob, is_blob_record
from ZODB.FileStorage import FileStorage
from ZODB.utils import p64, u64

from benchmarks import load_work, restore_work, site_work
from benchmarks.content.stopwatch import Stopwatch
from benchmarks.credentials import Credentials

SIZE = 1024             # of each object
WARM_UP = 5             # commits that are not counted


class Item(Persistent):
    """An object of about SIZE bytes."""

    def __init__(self):
        self.data = os.urandom(SIZE)


def open_storage(peer, contact, **options):
    """Each transaction sees all earlier commits, with every peer: RelStorage always polls."""
    address, _, directory = contact.partition('#')
    credentials = Credentials(Path(directory)) if directory else None
    if peer.startswith('NEO'):
        from neo.client.Storage import Storage
        if credentials:
            options['secret_file'] = credentials.client_secret
        return Storage(master_nodes=address, name='bench', server_sync=True, **options)
    if peer.startswith('ZEO'):
        import uvloop  # noqa: F401     ZEO would silently do without it
        from ZEO.ClientStorage import ClientStorage
        if credentials:
            options['ssl'] = credentials.client_context()
        host, port = address.split(':')
        return ClientStorage((host, int(port)), server_sync=True, **options)
    from relstorage.options import Options
    from relstorage.storage import RelStorage
    options = Options(keep_history=True, shared_blob_dir=False, **options)
    return RelStorage(relstorage_adapter(address, credentials, options), options=options)


def relstorage_adapter(address, credentials, options):
    from relstorage.adapters.postgresql import PostgreSQLAdapter
    host, _, port = address.partition(':')
    dsn = "dbname='bench' user='bench' host='%s' port='%s'" % (host, port)
    if credentials:
        dsn += " sslmode='verify-ca' sslrootcert='%s'" % credentials.ca
    return PostgreSQLAdapter(dsn, options)


def saved(path):
    """What `made_once` has kept of an earlier work."""
    return json.loads(Path(path).read_text())


def repeat(step, seconds):
    """Return the results of calling `step` for so many seconds."""
    end = time.perf_counter() + float(seconds)
    results = [step()]
    while time.perf_counter() < end:
        results.append(step())
    return results


class Work:
    """One connection to the database of a peer."""

    def __init__(self, peer, address, work='commit'):
        self.peer, self.address = peer, address
        self.folder = self.db = None
        options = {}
        if work.endswith('_blobs'):
            # Of this process alone: what is read comes from the server.
            self.folder = tempfile.TemporaryDirectory(prefix='bench-blobs-', dir='.')
            options = {'blob_dir': self.folder.name}
        self.storage = open_storage(peer, address, **options)
        self.manager = TransactionManager()

    saved = staticmethod(saved)

    def new_storage(self):
        return open_storage(self.peer, self.address)

    def another(self):
        """Return a new client of the same database."""
        return Work(self.peer, self.address)

    def open(self, cache=10_000):
        self.db = ZODB.DB(self.storage, cache_size=cache)
        self.connection = self.db.open(self.manager)

    def add(self, count):
        """New objects, which no other process changes."""
        items = [Item() for _ in range(count)]
        for item in items:
            self.connection.add(item)
        self.manager.commit()
        return items

    def commit(self, items):
        """Seconds that a transaction with new data in all these takes, from its `begin()`."""
        changes = [(item, os.urandom(SIZE)) for item in items]
        start = time.perf_counter()
        self.manager.begin()
        for item, data in changes:
            item.data = data
        self.manager.commit()
        return time.perf_counter() - start

    # -- what can be asked for ----------------------------------------------------------------
    def commits(self, seconds, objects):
        """The time of each commit of so many objects, for so many seconds."""
        self.open()
        items = self.add(int(objects))
        for _ in range(WARM_UP):
            self.commit(items)
        return repeat(partial(self.commit, items), seconds)

    def again(self, step):
        """Repeat a transaction after a conflict, or after the client has lost its server."""
        while True:
            try:
                return step()
            except TransientError:
                self.manager.abort()

    def with_others(self, step, seconds):
        """Repeat a transaction from when a line is read: others begin at the same time.  The number
        of commits, and when they have ended, by the clock of the machine."""
        for _ in range(WARM_UP):
            self.again(step)
        load_work.wait_for_start()
        return len(repeat(partial(self.again, step), seconds)), time.perf_counter()

    def together(self, seconds, objects):
        """Commits of so many objects of its own, as `with_others`."""
        self.open()
        items = self.again(partial(self.add, int(objects)))
        return self.with_others(partial(self.commit, items), seconds)

    def fill(self, count):
        """Make objects; gives their oids."""
        self.open()
        oids = []
        while len(oids) < int(count):
            oids += [u64(item._p_oid) for item in self.add(500)]
        return oids[:int(count)]

    def read_again(self, path):
        """Objects per second that are not in the connection of ZODB, but near it."""
        oids = saved(path)
        self.open(cache=len(oids) + 1000)
        objects = [self.connection.get(p64(oid)) for oid in oids]
        for _ in range(2):
            self.connection.cacheMinimize()
            start = time.perf_counter()
            for item in objects:
                item.data                                       # noqa: B018
        return len(oids) / (time.perf_counter() - start)

    def prefetch(self, path):
        """Objects per second that are named first, and then read."""
        oids = saved(path)[:1000]
        self.open()
        start = time.perf_counter()
        self.connection.prefetch(map(p64, oids))
        for oid in oids:
            assert len(self.connection.get(p64(oid)).data) == SIZE
        return len(oids) / (time.perf_counter() - start)

    def count(self, seconds):
        """Increments of one counter that others count with, as `with_others`."""
        self.open()

        def increment():
            self.manager.begin()
            self.connection.root()['counter'].change(1)
            self.manager.commit()

        return self.with_others(increment, seconds)

    def make_counter(self):
        self.open()
        self.connection.root()['counter'] = Length()
        self.manager.commit()

    def large(self, count):
        """MB/s of objects of 4 MiB, a commit each."""
        self.open()
        item, = self.add(1)
        spent = 0
        for _ in range(int(count)):
            item.data = os.urandom(4 << 20)
            start = time.perf_counter()
            self.manager.commit()
            spent += time.perf_counter() - start
        return int(count) * (4 << 20) / 1e6 / spent

    def small(self, count):
        """Transactions of one object each; the first and the last tid."""
        self.open()
        item, = self.add(1)
        tids = []
        for number in range(int(count)):
            item.data = 'number %d' % number
            self.manager.commit()
            if number == 0:
                tids.append(u64(self.storage.lastTransaction()))
        return [*tids, u64(self.storage.lastTransaction())]

    def iterate_small(self, path):
        """Those of them per second that an iterator gives, with their data."""
        first, last = map(p64, saved(path))
        start, count = time.perf_counter(), 0
        for transaction in self.storage.iterator(first, last):
            count += len([record.data for record in transaction])
        return count / (time.perf_counter() - start)

    def copy_blobs(self, path, blob_dir):
        """Copy a FileStorage there."""
        source = FileStorage(path, blob_dir=blob_dir, read_only=True)
        self.storage.copyTransactionsFrom(source)
        source.close()

    def digest_with_blobs(self):
        return digest_history(self.storage)

    def write_blobs(self, size, count):
        """Return the seconds and the CPU seconds of the commits."""
        self.open()
        blobs = self.connection.root()['blobs'] = PersistentList()
        self.manager.commit()
        part, watch = bytearray(os.urandom(1 << 20)), Stopwatch()
        for _ in range(int(count)):
            blob, digest = Blob(), xxh3_64()
            with blob.open('w') as file:
                for left in range(int(size), 0, -len(part)):
                    part[::4096] = os.urandom(len(part) // 4096)     # no two chunks are equal
                    file.write(part[:left])
                    digest.update(part[:left])
            blobs.append((blob, digest.digest()))
            with watch:
                self.manager.commit()
        return watch.seconds, watch.cpu

    def read_blobs(self, size, count):
        """Return the seconds and the CPU seconds to fetch blobs that this client has not seen."""
        self.open()
        blobs, watch = self.connection.root()['blobs'], Stopwatch()
        assert len(blobs) == int(count)
        for blob, digest in blobs:
            with watch:
                file = blob.open()
            with file:
                assert os.fstat(file.fileno()).st_size == int(size)
                assert file_digest(file, xxh3_64).digest() == digest, 'a blob has changed'
        return watch.seconds, watch.cpu

    def close(self):
        self.manager.abort()
        (self.db or self.storage).close()
        if self.folder is not None:
            self.folder.cleanup()


def digest_history(storage):
    """Return a digest of all transactions, records and blobs."""
    digest = xxh3_64()
    for transaction in storage.iterator():
        digest.update(transaction.tid + transaction.user + transaction.description)
        for oid, data in sorted({record.oid: record.data for record in transaction}.items()):
            digest.update(oid + (data or b''))
            if is_blob_record(data):
                digest.update(Path(storage.loadBlob(oid, transaction.tid)).read_bytes())
    return digest.hexdigest()


def main():
    peer, address = sys.argv[1:]
    for line in iter(sys.stdin.readline, ''):
        work, *args = json.loads(line)
        worker = Work(peer, address, work)
        try:
            function = next((getattr(module, work) for module in (
                site_work, load_work, restore_work) if hasattr(module, work)), None)
            result = (partial(function, worker) if function else getattr(worker, work))(*args)
        finally:
            worker.close()
        del worker
        gc.collect()
        print(json.dumps(result), flush=True)


if __name__ == '__main__':
    main()
