"""`tpc_abort` during `tpc_finish` gives up the blobs, so no *finish* may be sent after it."""
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
from ZODB.POSException import POSKeyError
from ZODB.utils import z64

from neo.client.exception import TransactionFailed

from ..alarms import before_line
from ..buckets import new_prefix, use_bucket
from ..daemons import Cluster, wait_for
from .calls import begin, commit


@pytest.mark.release
def test_a_blob_is_not_retried_after_an_abort_in_another_thread(tmp_path):
    """The retry would refer to an object that nothing has protected from deletion."""
    def change_the_bucket():
        cluster.wait_state('RUNNING')
        use_bucket(cluster, new_prefix())

    def finish():
        with before_line(1, lambda code: code.co_name == '_begin_again', change_the_bucket):
            return storage.tpc_finish(transaction)
    with ThreadPoolExecutor(1) as pool, Cluster(admin=True) as cluster:
        use_bucket(cluster)
        storage = cluster.client()
        oid = storage.new_oid()
        path = tmp_path / 'blob'
        path.write_bytes(b'new')
        transaction = begin(storage)
        storage.storeBlob(oid, z64, b'pickle', str(path), '', transaction)
        storage.tpc_vote(transaction)
        cluster.master.signal(signal.SIGSTOP)
        finished = pool.submit(finish)
        wait_for(lambda: storage._access.core.outcomes.finishing, 'finish to be sent')
        storage.tpc_abort(transaction)
        cluster.master.kill()
        cluster.start()
        with pytest.raises(TransactionFailed, match='aborted'):
            finished.result()
        with pytest.raises(POSKeyError):
            storage.load(oid)
        commit(storage, (oid, z64, b'not locked'))


def test_an_abort_in_a_signal_handler_prevents_the_finish(cluster):
    """The handler cannot enter the core, which learns of the abort only later."""
    storage = cluster.client()
    oid = storage.new_oid()
    transaction = begin(storage, (oid, z64, b'aborted'))
    storage.tpc_vote(transaction)
    with (before_line(1, lambda code: code.co_name == '_send_finish',
                      lambda: storage.tpc_abort(transaction)),
          pytest.raises(TransactionFailed, match='aborted')):
        storage.tpc_finish(transaction)
    commit(storage, (oid, z64, b'not locked'))
