"""The client of the Plone rows.  It runs in Plone's environment, driven by plone.py.

Starting Plone and compiling its templates takes longer than all measurements.  So this process does
that once, without importing NEO, and forks for each work.  The child imports the client of the
checkout to measure.

It reads lines of JSON, [WORK, ARGUMENT…], and prints `null` after each work.  Before and after each
measured part, it prints a line and waits for one, so that the servers are metered for just that.
"""
import ctypes
import gc
import json
import logging
import multiprocessing
import os
import shutil
import signal
import socket
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import ZODB
from ZODB.Connection import Connection

from ..editors import server
from ..load_work import wait_for_start
from .publisher import file_form, request, rest, serving, start_zope, upload
from .sites import DOCUMENTS, make_editors_site, make_site, open_site
from .stopwatch import Stopwatch
from .texts import Texts, document

PR_SET_PDEATHSIG = 1
FORK = multiprocessing.get_context('fork')
Edits = list[tuple[str, dict[str, Any]]]        # paths, and their new fields


class TimedConnection(Connection):
    """Adds up the time of its two-phase commits, which includes pickling."""

    commits = Stopwatch()

    def tpc_begin(self, transaction: Any) -> None:
        with self.commits:
            super().tpc_begin(transaction)

    def commit(self, transaction: Any) -> None:
        with self.commits:
            super().commit(transaction)

    def tpc_vote(self, transaction: Any) -> None:
        with self.commits:
            super().tpc_vote(transaction)

    def tpc_finish(self, transaction: Any) -> None:
        with self.commits:
            super().tpc_finish(transaction)


class Database(NamedTuple):
    checkout: str
    peer: str
    contact: str

    @contextmanager
    def client(self) -> Iterator[None]:
        """Serve requests through a new client, whose caches and blob directory are empty."""
        os.environ['NEO_BENCH_ROOT'] = self.checkout
        from ..work import open_storage
        import neo
        assert Path(neo.__file__).parents[1] == Path(self.checkout), neo.__file__
        with tempfile.TemporaryDirectory(dir='.') as blobs:
            with serving(open_storage(self.peer, self.contact, blob_dir=blobs)):
                yield


@contextmanager
def measured() -> Iterator[dict[str, float]]:
    """Report the block's times, and the figures that it adds."""
    watch = Stopwatch()
    commits = TimedConnection.commits = Stopwatch()
    more: dict[str, float] = {}
    gc.collect()
    wait_for_start()
    with watch:
        yield more
    print(json.dumps({'seconds': watch.seconds, 'client': watch.cpu, 'commit': commits.seconds,
                      **more}), flush=True)
    sys.stdin.readline()


def fork(function: Callable[..., None], *args: Any) -> Any:
    def run() -> None:
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
        sys.stdin = open(0, closefd=False)      # multiprocessing has replaced it
        function(*args)
    child = FORK.Process(target=run)
    child.start()
    return child


def join(child: Any) -> None:
    child.join()
    if child.exitcode:
        sys.exit(1)


def plan_edits(seed: str, count: int) -> Edits:
    texts = Texts(seed)
    return [('docs/d%d' % number, document(texts))
            for number in texts.random.sample(range(DOCUMENTS), count)]


def verify_edits(database: Database, planned: Edits) -> None:
    with database.client():
        for path, fields in planned:
            assert rest('GET', path)['text']['data'] == fields['text']['data'], path


# Each work begins with a request that is not measured: it pays for the memory that the fork shares.
def pages(database: Database, seed: str, count: int) -> None:
    with database.client():
        request('docs/d0')
    for number in Texts(seed).random.sample(range(1, DOCUMENTS), count):
        path = 'docs/d%d' % number
        with database.client():
            with measured():
                page = request(path)
            with measured():
                request(path)
            assert rest('GET', path)['text']['data'].encode() in b''.join(page), path


def edits(database: Database, seed: str, count: int) -> None:
    planned = plan_edits(seed, 1 + count)
    with database.client():
        rest('PATCH', *planned[0])
        for edit in planned[1:]:
            with measured():
                rest('PATCH', *edit)
    verify_edits(database, planned)


def files(database: Database, seed: str, count: int, size: int) -> None:
    """Upload files, and download them through another client, which lacks only their blobs."""
    contents = {'%s-%d.bin' % (seed, number): os.urandom(size) for number in range(count)}
    with database.client():
        upload(file_form(seed + '.bin', os.urandom(2_000_000)))
        for name, data in contents.items():
            form = file_form(name, data)
            with measured():
                upload(form)
    with database.client():
        request('files/%s.bin/@@download' % seed)
        for name, data in contents.items():
            with measured():
                chunks = request('files/%s/@@download' % name)
            assert b''.join(chunks) == data, name


def serve(database: Database, listener: socket.socket, log: Path) -> None:
    with open(log, 'ab') as file:
        os.dup2(file.fileno(), 1)
        os.dup2(file.fileno(), 2)
    logging.basicConfig(level=logging.INFO, force=True,
                        format='%(asctime)s %(levelname)s %(threadName)s %(name)s: %(message)s')
    os.chdir(log.parent)
    ZODB.DB.klass = Connection
    with database.client():
        server.serve(listener)


def start_zopes(database: Database, directory: str, count: int) -> None:
    """Print their ports.  They run beside the next works, until `stop_zopes`."""
    ports = []
    for number in range(1, count + 1):
        with socket.create_server(('127.0.0.1', 0)) as listener:
            fork(serve, database, listener, Path(directory, 'zope%d.log' % number))
            ports.append(listener.getsockname()[1])
    print(json.dumps(ports), flush=True)


def stop_zopes() -> None:
    for child in FORK.active_children():
        child.kill()
        child.join()


def import_batches(database: Database, seed: str, count: int) -> None:
    from ..editors import scripts       # only once Zope is configured
    with database.client():
        print(json.dumps(scripts.import_batches(seed, count)), flush=True)


def inventory(database: Database, seed: str) -> None:
    from ..editors import scripts
    with database.client():
        print(json.dumps(scripts.inventory()), flush=True)


def warm_up(site: Path) -> None:
    """Let Plone import and compile what the works need, on a copy of the site."""
    with serving(open_site(shutil.copytree(site, Path('warm-up')))):
        request('docs/d0')
        rest('GET', 'docs/d0')
        rest('PATCH', 'docs/d0', document(Texts('warm-up')))
        upload(file_form('warm-up.bin', bytes(1000)))
        request('files/warm-up.bin/@@download')
    gc.collect()
    gc.freeze()


GENERATORS: dict[str, Callable[..., None]] = {'site': make_site, 'editors-site': make_editors_site}
WORKS: dict[str, Callable[..., None]] = {
    'pages': pages, 'edits': edits, 'files': files, 'import': import_batches,
    'inventory': inventory}


def main() -> None:
    start_zope(Path.cwd())
    gc.freeze()
    ZODB.DB.klass = TimedConnection
    for line in iter(sys.stdin.readline, ''):
        work, *args = json.loads(line)
        if work == 'warm-up':
            warm_up(Path(*args))
        elif work == 'start-zopes':
            checkout, peer, contact, directory, count = args
            start_zopes(Database(checkout, peer, contact), directory, int(count))
        elif work == 'stop-zopes':
            stop_zopes()
        elif work in GENERATORS:
            join(fork(GENERATORS[work], *map(Path, args)))
        else:
            checkout, peer, contact, seed, *numbers = args
            join(fork(WORKS[work], Database(checkout, peer, contact), seed, *map(int, numbers)))
        print('null', flush=True)


if __name__ == '__main__':
    main()
