"""ZODB's suites through zc.zlibstorage."""
import subprocess
import sys

from zc.zlibstorage import ZlibStorage
from ZODB.tests import ConflictResolution, IteratorStorage, TransactionalUndoStorage
from ZODB.tests.StorageTestBase import StorageTestBase

from ..daemons import Cluster
from ..forkserver import ROOT
from .base import ClusterTest, UndoPacks


class TestZlib(ClusterTest, StorageTestBase, IteratorStorage.IteratorStorage, UndoPacks,
               ConflictResolution.ConflictResolvingStorage,
               ConflictResolution.ConflictResolvingTransUndoStorage):
    """It leaves small records as they are.  test_suites.py has a wrapper that changes all."""

    use_extension_bytes = True
    _begin_undos_vote = TransactionalUndoStorage.TransactionalUndoStorage._begin_undos_vote

    def new_client(self, cluster, **options):
        return ZlibStorage(super().new_client(cluster, **options))


IMPORT = '''
import sys, threading
def work():
    from neo.client.Storage import Storage
    import ZODB
    db = ZODB.DB(Storage(*sys.argv[1:]))
    with db.transaction() as connection:
        connection.root()['done'] = True
    db.close()
    print('done')
thread = threading.Thread(target=work)
thread.start()
thread.join()
'''


def test_the_first_import_is_in_another_thread():
    """As where an application opens its database when it is first asked for something."""
    with Cluster() as cluster:
        ended = subprocess.run([sys.executable, '-c', IMPORT, cluster.masters, cluster.name],
                               capture_output=True, text=True, timeout=60, cwd=ROOT)
        assert (ended.stdout, ended.stderr, ended.returncode) == ('done\n', '', 0)
