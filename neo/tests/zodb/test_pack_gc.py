"""`pack-gc false` as FileStorage has it, for whoever packs: where databases are mounted in each
other, what only another one refers to looks like garbage."""
import json
import time
from typing import Any

import pytest
import transaction
import ZODB.config
from persistent.mapping import PersistentMapping
from ZODB.POSException import POSKeyError
from ZODB.serialize import referencesf

from ...client.packing.pack import Packer
from ..daemons import Cluster, wait_for


def configured(cluster: Cluster, line: str) -> Any:
    return ZODB.config.storageFromString(
        '%%import neo.client\n<NEOStorage>\nmaster_nodes %s\nname %s\n%s\n</NEOStorage>' % (
            cluster.masters, cluster.name, line))


def orphan(storage: Any) -> tuple[ZODB.DB, bytes]:
    """The oid of an object that only another database refers to."""
    db = ZODB.DB(storage)
    manager = transaction.TransactionManager()
    connection = db.open(manager)
    connection.root()['mounted'] = mounted = PersistentMapping()
    manager.commit()
    del connection.root()['mounted']
    manager.commit()
    connection.close()
    return db, mounted._p_oid


def test_it_holds_for_all_that_pack() -> None:
    with Cluster(storages=2, replicas=1, admin=True) as cluster:
        db, oid = orphan(configured(cluster, 'pack-gc false'))
        other = cluster.client(pack_gc=None)
        assert other.pack(time.time() + 1, referencesf) is None
        db.pack()
        assert cluster.ctl('pack')[1] == 0
        assert 'pack-gc    false' in cluster.ctl('print', 'summary')[0]
        assert 'a pack would keep them (pack-gc false)' in cluster.ctl('pack', '--dry-run')[0]
        db.close()
        other.close()

        cluster.stop()
        cluster.start()
        other = configured(cluster, 'pack-gc true')     # what the cluster was told counts
        assert other.pack(time.time() + 1, referencesf) is None
        assert other.load(oid)

        assert other.pack(time.time() + 1, referencesf, dry_run=True).objects == 1
        wait_for(lambda: cluster.ctl('set', 'pack-gc', 'true')[1] == 0, 'the admin')
        assert other.pack(time.time() + 1, referencesf, gc=False) is None and other.load(oid)
        said = cluster.ctl('pack', '--json')[0].splitlines()[-1]
        assert json.loads(said)['objects'] == 1
        with pytest.raises(POSKeyError):
            other.load(oid)
        other.close()


@pytest.mark.parametrize('moment', ['packing the history', 'are unreferenced', 'have removed'])
def test_the_cluster_is_told_while_somebody_packs(moment: str) -> None:
    """Another client opens after the pack has said so."""
    with Cluster() as cluster:
        storage = cluster.client()
        db, oid = orphan(storage)
        said: list[str] = []

        def log(level: int, message: str) -> None:
            if moment in message and not said:
                said.append(message)
                configured(cluster, 'pack-gc false').close()
        packing = Packer(storage._access, storage._history, log)
        assert packing.run(time.time(), referencesf, True, False) is None
        assert said and storage.load(oid)
        db.close()
