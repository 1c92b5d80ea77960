"""A ZEO server with our storage in its configuration: the suites of ZEO, as its clients see it."""
import pytest
from ZEO.tests import testZEO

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


@pytest.mark.long
@named_for_unittest
class TestBlobsInABucket(OnCluster, testZEO.GenericTestBase, testZEO.CommonBlobTests):

    storages, replicas = 2, 1
    blob_cache_dir, shared_blob_dir = 'blob_cache', False

    def getConfig(self):
        use_bucket(self.cluster)
        return super().getConfig()
