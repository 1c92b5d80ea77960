"""An ordinary WSGI application, whose database is opened when the module is imported; and the
servers that it is tried with.

    python -m neo.local.child neo.tests.applications.serving MASTERS CLUSTER SERVER DIRECTORY
"""
import ctypes
import json
import os
import signal
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

PR_SET_PDEATHSIG = 1            # of <sys/prctl.h>
ROOT = str(Path(__file__).parents[3])
MODULE = 'neo.tests.applications.serving'

UWSGI = ['uwsgi', '--http-socket', '127.0.0.1:0', '--processes', '2',
         '--home', sys.prefix, '--pythonpath', ROOT, '--module', MODULE]
MASTER = ['--master', '--no-orphans']
THREADS = ['--threads', '4']
GUNICORN = ['gunicorn', '--bind', '127.0.0.1:0', '--workers', '2', '--pythonpath', ROOT,
            MODULE + ':application']
SERVERS = {
    'uwsgi': [*UWSGI, *MASTER],
    'uwsgi with threads': [*UWSGI, *MASTER, *THREADS],
    'uwsgi with threads and no master': [*UWSGI, *THREADS],
    'gunicorn that loads first': [*GUNICORN, '--preload'],
    'gunicorn with gevent': [*GUNICORN, '--worker-class', 'gevent'],
    'gunicorn with gevent that loads first': [*GUNICORN, '--worker-class', 'gevent', '--preload'],
    'eventlet': [sys.executable, '-c', 'import eventlet; eventlet.monkey_patch(); '
                 'from eventlet import wsgi; from %s import application; '
                 'wsgi.server(eventlet.listen(("127.0.0.1", 0)), application)' % MODULE],
}


def main() -> None:
    """Become the server, which ends with who has started it."""
    masters, cluster, server, directory = sys.argv[1:]
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    folder = os.path.dirname(sys.executable)
    program, *arguments = SERVERS[server]
    os.execve(os.path.join(folder, program), [program, *arguments], {
        **os.environ, 'NEO_MASTERS': masters, 'NEO_CLUSTER': cluster, 'NEO_VAR': directory})


def opened() -> tuple[Any, Callable[..., dict[str, int]]]:
    """The database, and a function that counts a hit of this process in it."""
    import transaction
    import ZODB
    from persistent.mapping import PersistentMapping
    from ZODB.POSException import ConflictError

    from neo.client.Storage import Storage
    database = ZODB.DB(Storage(os.environ['NEO_MASTERS'], os.environ['NEO_CLUSTER'],
                               client='served', var=os.environ['NEO_VAR']))

    def count(more: int = 1) -> dict[str, int]:
        """Who has had how many, as the transaction sees it."""
        name = str(os.getpid())
        while True:
            manager = transaction.TransactionManager()
            connection = database.open(manager)
            try:
                hits = connection.root().setdefault('hits', PersistentMapping())
                hits[name] = hits.get(name, 0) + more
                manager.commit()
                return dict(hits)
            except ConflictError:
                pass
            finally:
                manager.abort()
                connection.close()
    count(0)
    return database, count


if 'NEO_MASTERS' in os.environ:
    database, count = opened()


def overwrite_the_stack() -> None:
    """Destroy what a thread of the parent process has left on this thread's stack."""
    json.loads('[' * 200 + ']' * 200)


def hand_over_locks() -> None:
    """Wait for so many locks that each of Python's queues of waiting threads is used."""
    locks = [threading.Lock() for _ in range(1500)]
    for lock in locks:
        lock.acquire()

    def release() -> None:
        for lock in locks:
            time.sleep(0.0003)          # only a thread that really waits enters a queue
            overwrite_the_stack()
            lock.release()
    thread = threading.Thread(target=release)
    thread.start()
    for lock in locks:
        overwrite_the_stack()
        lock.acquire()
    thread.join()


def application(environ: dict[str, Any], start_response: Callable[..., Any]) -> list[bytes]:
    if environ['PATH_INFO'] == '/locks':
        hand_over_locks()
    start_response('200 OK', [('Content-Type', 'application/json')])
    return [json.dumps([os.getpid(), count()]).encode()]
