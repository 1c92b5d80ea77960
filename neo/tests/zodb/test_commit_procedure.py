"""What other calls, other threads and repeated stores must not do to a commit."""
import sys
import threading
from concurrent.futures import Future, ThreadPoolExecutor, wait
from itertools import count

import pytest
import ZODB
from ZODB.utils import p64, z64

from ...client.core import metrics_and_slow_log
from ...client.importing.ledger import ImportLedger
from ...protocol.limits import STORE_BATCH
from ..alarms import before_line
from ..daemons import Cluster
from .calls import begin
from .test_restoring import FIRST, restore


def test_an_invalid_backup_report_spares_open_transactions(cluster: Cluster) -> None:
    storage = cluster.client()
    transaction = begin(storage, (p64(1), z64, b'data'))
    with pytest.raises(ValueError):
        storage.report_backup(b'short')
    storage.tpc_vote(transaction)
    assert storage.tpc_finish(transaction)


def test_a_replaced_record_is_freed(cluster: Cluster) -> None:
    storage = cluster.client()
    data = bytes(STORE_BATCH)
    references = sys.getrefcount(data)
    transaction = begin(storage, (p64(1), z64, data), (p64(1), z64, b'later'))
    storage.tpc_vote(transaction)
    assert sys.getrefcount(data) == references
    storage.tpc_abort(transaction)


def test_the_last_tid_includes_a_restore_that_another_thread_awaits(cluster: Cluster) -> None:
    storage = cluster.client()
    answers: list[Future[bytes]] = []
    done = threading.Event()
    storage._access.later(lambda: done.wait(30))        # the background thread delivers nothing

    def ask() -> None:
        answers.append(pool.submit(storage.lastTransaction))
        wait(answers, timeout=.1)       # it may wait for this thread
    with ThreadPoolExecutor(1) as pool:
        try:
            for number in count(1):
                restore(storage, FIRST + number, b'data')
                with before_line(number, [ImportLedger._end.__code__].__contains__, ask) as struck:
                    storage.sync()
                if not struck:
                    break
                assert answers.pop().result(10) == p64(FIRST + number)
        finally:
            done.set()


def test_a_commit_passes_through_few_files(cluster: Cluster) -> None:
    db = ZODB.DB(cluster.client())
    used = []
    for number in range(5):             # some commits also meet a timer, or ask for ids
        files: set[str] = set()
        with db.transaction() as connection:
            connection.root.number = number
            sys.setprofile(lambda frame, *_, add=files.add: add(frame.f_code.co_filename))
            try:
                connection.transaction_manager.commit()
            finally:
                sys.setprofile(None)
        used.append({name for name in files if '/neo/client/' in name})
    db.close()
    always = set.intersection(*used)
    always.discard(metrics_and_slow_log.__file__)       # on a busy machine, each commit is slow
    assert 0 < len(always) <= 24, sorted(always)
