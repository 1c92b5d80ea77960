"""The suites of RelStorage that can do with any storage: its zodbconvert, and recovery."""
import pytest
from relstorage.tests import TestCase, test_zodbconvert
from relstorage.tests.RecoveryStorage import UndoableRecoveryStorage
from ZODB.tests.StorageTestBase import StorageTestBase

from ..daemons import Cluster
from ..zodb.base import ClusterTest, Replicated
from .suites import named_for_unittest


class Convert(test_zodbconvert.FSZODBConvertTests):
    """The sides that are `ours` are clusters, the others files."""

    __test__ = False
    ours = ()
    storages, replicas = 1, 0
    # Only a RelStorage can be emptied by its client.
    test_clear_empty_dest = test_clear_full_dest = None

    def setUp(self):
        self.clusters = {}
        super().setUp()

    def _cfg_header(self):
        return '%import neo.client\n'

    def _cfg_one(self, name, path, blob_dir):
        if name not in self.ours:
            return super()._cfg_one(name, path, blob_dir)
        self.clusters[name] = cluster = Cluster(self.storages, self.replicas)
        self.addCleanup(cluster.close)
        return '''
            <NEOStorage %s>
                master_nodes %s
                name %s
                blob-dir %s
            </NEOStorage>
            ''' % (name, cluster.masters, cluster.name, blob_dir)


class TestFromFile(Convert):
    __test__ = True
    ours = 'destination',
    storages, replicas = 2, 1


@pytest.mark.release
class TestToFile(Convert):
    __test__ = True
    ours = 'source',


@pytest.mark.release
class TestToAnotherCluster(Convert):
    __test__ = True
    ours = 'source', 'destination'
    # These copy nothing, and the classes above run them for each side.
    test_dry_run = test_clear_dry_run = test_no_overwrite = test_incremental_empty_src_dest = None


@named_for_unittest
class TestRecovery(ClusterTest, TestCase, StorageTestBase, UndoableRecoveryStorage):

    def open(self):
        super().open()
        self._dst = self.new_cluster().client()


@pytest.mark.release
class TestReplicatedRecovery(Replicated, TestRecovery):
    pass
