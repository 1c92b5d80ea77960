"""A process whose threads are greenlets, to be run by test_greenlets.py: it ends with status 0 if
everything has gone as it has to.

    python -m neo.tests.applications.greenlets MASTERS CLUSTER gevent|eventlet first|after PID

PID is that of the storage's reader.
"""
import os
import sys

masters, cluster, library, order, reader_pid = sys.argv[1:]


def patch() -> None:
    """As people do it, before anything else is imported, or as they had better not."""
    if library == 'gevent':
        from gevent import monkey
        monkey.patch_all()
    else:
        import eventlet
        eventlet.monkey_patch()


if order == 'first':
    patch()

import threading                                                                # noqa: E402

import transaction                                                              # noqa: E402
import ZODB                                                                     # noqa: E402
from ZODB.Connection import TransactionMetaData                                 # noqa: E402
from ZODB.POSException import ConflictError                                     # noqa: E402
from ZODB.utils import p64, z64                                                 # noqa: E402

from neo.bucket.content import PART                                                    # noqa: E402
from neo.client.Storage import Storage                                          # noqa: E402
from neo.protocol import limits                                                 # noqa: E402
from neo.tests.daemons import wait_for                                          # noqa: E402
from neo.tests.forks import fork                                                # noqa: E402
from neo.tests.zodb.blob_calls import commit, read                              # noqa: E402
from neo.tests.zodb.reading import Asker, frozen                                # noqa: E402

if order == 'after':
    patch()


def count(database: ZODB.DB, times: int = 1) -> None:
    """One more, so many times, in transactions that conflict with those of others."""
    for _ in range(times):
        while True:
            manager = transaction.TransactionManager()
            connection = database.open(manager)
            try:
                root = connection.root()
                root['n'] = root.get('n', 0) + 1
                manager.commit()
                break
            except ConflictError:
                pass
            finally:
                manager.abort()
                connection.close()


def win_a_retry(database: ZODB.DB) -> None:
    """A rival greenlet neither uses nor releases the reservation.  It waits, and loses."""
    manager = transaction.TransactionManager()
    connection = database.open(manager)
    transactions = database.storage.internals.access.core.transactions
    rivals = []

    def edit() -> None:
        connection.root.n += 1
        rival = threading.Thread(target=count, args=(database,))
        rivals.append(rival)
        rival.start()
        if len(rivals) <= 2:            # the third attempt has a reservation
            rival.join(30)
        wait_for(lambda: not rival.is_alive() or any(it.is_ranked for it in transactions.values()),
                 'the vote of the rival')
    manager.run(edit, 3)
    rivals[2].join(30)
    connection.close()


def stored(storage: Storage, data: bytes) -> TransactionMetaData:
    txn = TransactionMetaData()
    storage.tpc_begin(txn)
    storage.store(p64(77), z64, data, '', txn)
    storage.tpc_vote(txn)
    return txn


def wait_for_each_other(storage: Storage) -> None:
    """One has a lock that the other one waits for, and has to go on meanwhile."""
    first, begun, ended = stored(storage, b'first'), threading.Event(), []

    def second() -> None:
        begun.set()
        txn = stored(storage, b'second')
        storage.tpc_finish(txn)
        ended.append(1)
    thread = threading.Thread(target=second)
    thread.start()
    assert begun.wait(30) and not ended
    storage.tpc_abort(first)
    thread.join(30)
    assert ended and storage.load(p64(77))[0] == b'second'


def wait_for_a_reader(storage: Storage) -> None:
    """Others run meanwhile.  Few of them get a connection, and killing one costs only its own."""
    asker = Asker(storage)
    peer, request, answers = asker.peer(), asker.request(77), []

    def ask() -> None:
        answers.append(asker.readers.ask(peer, request))
    wait_for(lambda: asker.readers.ask(peer, request), 'a reader answers')
    with frozen(int(reader_pid)):
        greenlets = [sys.modules[library].spawn(ask) for _ in range(1000)]
        wait_for(lambda: len(answers) >= 1000 - limits.READ_CONNECTIONS, 'most get no connection')
        greenlets[0].kill()
        assert len(asker.connections()) == limits.READ_CONNECTIONS - 1 and not any(answers)
    wait_for(lambda: len(answers) == 999, 'the others get their answers')
    assert all(answers[1 - limits.READ_CONNECTIONS:]) and not asker.session.threads.lost


def work_in_a_worker(database: ZODB.DB) -> None:
    """A server in C has forked it, and a thread of its own runs before it uses the database."""
    if library == 'gevent':
        import gevent
        gevent.reinit()
    end = threading.Event()
    thread = threading.Thread(target=end.wait)
    thread.start()
    count(database)
    assert thread.is_alive()
    end.set()
    thread.join()


def transfer_blobs() -> None:
    """Parts and blobs go to and from the bucket concurrently, and only that loads boto3."""
    writer, reader = Storage(masters, cluster), Storage(masters, cluster)
    assert 'boto3' not in sys.modules
    blobs = {'small': b'small', 'large': bytes(PART + 1)}
    places = commit(writer, **blobs)
    reader.sync()
    assert {name: read(reader, place) for name, place in places.items()} == blobs
    assert reader.statistics()['bucket']['downloads'] == 2
    writer.close()
    reader.close()


def main() -> None:
    limits.READ_PATIENCE = 15           # the machine may be busy
    database = ZODB.DB(Storage(masters, cluster))
    threads = [threading.Thread(target=count, args=(database, 5)) for _ in range(5)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    win_a_retry(database)
    wait_for_each_other(database.storage)
    wait_for_a_reader(database.storage)
    for make_child, work in (os.fork, count), (fork, work_in_a_worker):
        child = make_child()
        if not child:
            try:
                work(database)
                os._exit(7)
            finally:
                os._exit(1)
        count(database)
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 7
        count(database)
    with database.transaction() as connection:
        assert connection.root()['n'] == 35
    if order == 'first':                # others leave it to the end of the process
        database.close()
        transfer_blobs()


main()
