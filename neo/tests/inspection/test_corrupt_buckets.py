"""A corrupt bucket may yet be repaired from a replica, so a rebuild does not just drop it."""
from contextlib import closing

import pytest
from BTrees.OOBTree import OOBTree

from neo.client.exception import BrokenData
from neo.client.repairs import rebuild_btree

from ..daemons import Cluster
from .site import Site


def test_a_corrupt_bucket_is_given_up_only_for_a_past() -> None:
    with Cluster(admin=True) as cluster, closing(Site(cluster)) as site:
        tree = site.root['tree'] = OOBTree({key: 'old' for key in range(100)})
        past = int(site.commit(), 16) + 1
        tree[40] = 'new'
        site.sql("UPDATE obj SET data = x'00' WHERE tid = %d" % int(site.commit(), 16))
        with closing(Site(cluster)) as console:
            with pytest.raises(BrokenData):
                rebuild_btree(console.connection, tree._p_oid)
            rebuild_btree(console.connection, tree._p_oid, past)
            console.connection.sync()
            assert dict(console.root['tree']) == {key: 'old' for key in range(100)}
        assert site.ask('inspect', '--dangling')['notes'] == []
