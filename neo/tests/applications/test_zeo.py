"""A ZEO server with our storage in its configuration: the suites of ZEO, as its clients see it."""
from contextlib import closing

import pytest
import transaction
import ZEO
from ZEO.tests import testZEO
from ZODB.POSException import ConflictError

from ...client.Storage import all_statistics
from ..buckets import use_bucket
from ..daemons import Cluster
from .suites import named_for_unittest


class OnCluster:
    """Put before a TestCase of ZEO."""

    storages, replicas = 1, 0

    def setUp(self):
        self.cluster = Cluster(self.storages, self.replicas)
        self.addCleanup(self.cluster.close)
        super().setUp()

    def getConfig(self):
        return '''
            %%import neo.client
            <NEOStorage 1>
                master_nodes %s
                name %s
                blob-dir blobs
            </NEOStorage>
            ''' % (self.cluster.masters, self.cluster.name)


@pytest.mark.release
@named_for_unittest
class TestServer(OnCluster, testZEO.FullGenericTests):

    # About invalidations by ZEO while its connections are lost: a minute.
    test_race_external_invalidate_vs_disconnect = None
    # Their serial is a str.
    checkDisconnectedOnThread2Close = None
    checkSecondBeginFails = None
    # ZEO's client answers these itself, or they do nothing.
    testAbortNotCommitting = testAbortWrongTrans = testBeginCommitting = None
    testFinishNotCommitting = testFinishWrongTrans = testStoreNotCommitting = None
    testStoreWrongTrans = testInterfaces = testPackUndoLog = checkSortKey = None
    # These make the same calls through ZEO as tests that remain, with other histories or more
    # threads.  zodb/test_suites.py runs them on our storage directly.
    test2ZODBThreads = test7StorageThreads = test7ZODBThreads = None
    testPackLotsWhileWriting = testPackWhileWriting = testPackWithMultiDatabaseReferences = None
    testPackAllRevisions = testPackJustOldRevisions = testPackOnlyOneObject = None
    testPackTomorrow = testPackYesterday = testPackUnlinkedFromRoot = testRedundantPack = None
    testPackAfterUndoDeletion = testTransactionalUndoAfterPackWithObjectUnlinkFromRoot = None
    testTwoObjectUndo = testTwoObjectUndoAgain = testIndicesInUndoLog = None
    testUndoCreationBranch1 = testUndoCreationBranch2 = None
    testLoadBeforeOld = testLoadBeforeConsecutiveTids = testLoadBeforeCreation = None
    testLoadBeforeUndo = testBuggyResolve2 = testIterateRepeatedly = None


def test_a_retry_through_zeo_blocks_nobody(request):
    """The server's threads are not the application's, so a conflict must reserve nothing."""
    server = OnCluster()
    server.cluster = Cluster(name='behind-zeo')
    request.addfinalizer(server.cluster.close)
    address, stop = ZEO.server(storage_conf=server.getConfig().replace('blob-dir blobs', ''))
    request.addfinalizer(stop)
    with closing(ZEO.DB(address, server_sync=True)) as db:
        manager = transaction.TransactionManager()
        root = db.open(manager).root
        for attempt in range(2):
            manager.begin()
            root.value = 'lost'
            with db.transaction() as rival:
                rival.root.value = attempt
            with pytest.raises(ConflictError):
                manager.commit()
            manager.abort()
        assert root.value == 1
    [statistics] = [it for _, it in all_statistics() if it['cluster'] == 'behind-zeo']
    assert statistics['reservations']['granted'] == 0


@pytest.mark.long
@named_for_unittest
class TestBlobsInABucket(OnCluster, testZEO.GenericTestBase, testZEO.CommonBlobTests):

    storages, replicas = 2, 1
    blob_cache_dir, shared_blob_dir = 'blob_cache', False

    def getConfig(self):
        use_bucket(self.cluster)
        return super().getConfig()
