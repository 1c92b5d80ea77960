"""A new object is stored under the oid of one that a pack has collected."""
# ruff: noqa: F811
from contextlib import closing

import pytest
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob
from ZODB.POSException import ConflictError, POSKeyError
from ZODB.serialize import ObjectWriter
from ZODB.utils import u64, z64

from neo.protocol.versions import NEO_2_4

from ..buckets import use_bucket
from ..daemons import Cluster
from ..former import Releases
from ..pages import files
from .calls import begin, commit
from .test_collector_steps import Scene, scene, shared_scene  # noqa: F401

MAPPING = ObjectWriter().serialize(PersistentMapping())


def cure(cluster, oid, replacement):
    with closing(ZODB.DB(cluster.client())) as db:
        exec(files('troubleshooting.md')['replace a missing object'],
             {'oid': oid, 'replacement': replacement, 'connection': db.open()})


@pytest.mark.parametrize('kind', ['plain', *[
    pytest.param(kind, marks=pytest.mark.release) for kind in ('beside 2.4', 'bucket')]])
def test_the_cure_of_the_manual(kind):
    options = {}
    if kind == 'beside 2.4':
        options['spawn'] = Releases(NEO_2_4)
        options['spawn'].upgraded.add('storage1')
    with Cluster(storages=2, replicas=1, admin=True, **options) as cluster:
        if kind == 'bucket':
            use_bucket(cluster)
        scene = Scene(cluster)
        scene.begin(2)
        scene.pack()
        scene.link()
        page, file = scene.oids
        with pytest.raises(POSKeyError):
            scene.storage.load(page)
        cure(cluster, page, PersistentMapping(text='new'))
        cure(cluster, file, Blob(b'new'))
        with closing(ZODB.DB(cluster.client())) as db:
            with db.transaction() as connection:
                connection.root.kept = connection[page], connection[file]
            db.pack()
        with closing(ZODB.DB(cluster.client())) as db, db.transaction() as connection:
            with connection[file].open() as blob:
                assert (connection[page]['text'], blob.read()) == ('new', b'new')
        said, status = cluster.ctl('check')
        assert status == 0, said


def test_only_a_new_object_replaces_only_garbage(scene):
    storage, (oid,) = scene.storage, scene.oids
    _, old = storage.load(oid)
    scene.pack()
    with pytest.raises(ConflictError):
        commit(storage, (oid, old, MAPPING))
    serial = commit(storage, (oid, z64, MAPPING))
    assert storage.load(oid) == (MAPPING, serial)
    with pytest.raises(ConflictError):
        commit(storage, (oid, z64, MAPPING))
    transaction = begin(storage)
    storage.deleteObject(oid, serial, transaction)
    storage.tpc_vote(transaction)
    storage.tpc_finish(transaction)
    with pytest.raises(ConflictError):
        commit(storage, (oid, z64, MAPPING))


@pytest.mark.parametrize('first', ['replacement', 'collector'])
def test_a_race_with_the_collector_has_one_winner(scene, first):
    storage, (oid,) = scene.storage, scene.oids
    original, _ = storage.load(oid)
    scene.deleting().end()
    scene.link()
    with scene.found(scene.last()) as collector:
        record = collector._return(u64(oid))
        if first == 'replacement':
            commit(storage, (oid, z64, MAPPING))
        collector._change([record]).end()
        collector.delete()
    with pytest.raises(ConflictError):
        commit(storage, (oid, z64, MAPPING))
    assert storage.load(oid)[0] == (MAPPING if first == 'replacement' else original)
