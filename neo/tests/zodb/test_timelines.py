"""A transaction that is open across a truncation never mixes two timelines."""
import os
from collections.abc import Iterator
from typing import Any

import pytest
import transaction
import ZODB
from persistent.mapping import PersistentMapping
from zc.zlibstorage import ZlibStorage
from ZODB.blob import Blob

from ...client.exception import TimelineChanged
from ..daemons import Cluster, wait_for
from .blob_calls import restore_blob


class Site:
    """The last commit, which `truncate` removes, adds a document and rewrites a blob."""

    def __init__(self, cluster: Cluster, wrapped: bool) -> None:
        self.cluster, self.storage = cluster, cluster.client()
        self.db = ZODB.DB(ZlibStorage(self.storage) if wrapped else self.storage)
        with self.db.transaction() as connection:
            connection.root().update(folder=PersistentMapping(), links=PersistentMapping(),
                                     other=PersistentMapping(), file=Blob(b'old'))
        self.good = self.db.lastTransaction()
        with self.db.transaction() as connection:
            connection.root()['folder']['document'] = PersistentMapping()
            with connection.root()['file'].open('w') as file:
                file.write(b'new')
        self.db.cacheMinimize()

    def begin(self) -> Any:
        return self.db.open(transaction.TransactionManager())

    def truncate(self) -> None:
        assert self.cluster.ctl('truncate', '-y', '0x' + self.good.hex())[1] == 0
        wait_for(lambda: self.storage.lastTransaction() == self.good, 'the client reconnects')
        self.storage.sync()


@pytest.fixture(params=[False, True], ids=['plain', 'wrapped'])
def site(request: pytest.FixtureRequest) -> Iterator[Site]:
    with Cluster(admin=True) as cluster:
        site = Site(cluster, request.param)
        yield site
        site.db.close()


def test_a_commit_fails_although_nothing_is_loaded_in_between(site: Site) -> None:
    request = site.begin()
    root = request.root()
    root['links']['document'] = root['folder']['document']
    site.truncate()
    with site.db.transaction() as other:        # in the same thread, and it may commit
        other.root()['other']['later'] = True
    with pytest.raises(TimelineChanged):
        request.transaction_manager.commit()
    request.transaction_manager.abort()
    assert not root['folder'] and not root['links']
    root['links']['retried'] = True
    request.transaction_manager.commit()


def test_each_kind_of_load_fails_until_the_transaction_is_aborted(site: Site) -> None:
    request = site.begin()
    root = request.root()
    document, blob = root['folder']['document'], root['file']
    blob._p_activate()
    site.truncate()
    with site.db.transaction() as other:        # fills the cache of the storage
        other.root()['links']._p_activate()
        other.root()['other']['later'] = True
    for load in document._p_activate, root['links']._p_activate, blob.open:
        with pytest.raises(TimelineChanged):
            load()
    request.transaction_manager.abort()
    with blob.open() as file:
        assert file.read() == b'old'


def test_a_tid_that_is_used_again_has_another_blob_file(site: Site) -> None:
    request = site.begin()
    blob = request.root()['file']
    removed, tid = blob.committed(), blob._p_serial
    record = site.storage.loadSerial(blob._p_oid, tid)
    site.truncate()
    restore_blob(site.cluster.client(), blob._p_oid, tid, record, b'NEW')
    site.storage.ping()
    request.transaction_manager.begin()
    with blob.open() as file:
        assert file.read() == b'NEW' and blob.committed() != removed


def test_a_restart_fails_no_transaction(site: Site) -> None:
    request = site.begin()
    root = request.root()
    site.cluster.restart()
    root['links']['document'] = root['folder']['document']
    request.transaction_manager.commit()
    assert request.root()['links']._p_serial == site.db.lastTransaction()


def test_a_blob_load_fails_before_zodb_is_notified(site: Site) -> None:
    """So does one that was waiting for the cluster during the truncation."""
    request = site.begin()
    blob = request.root()['file']
    blob._p_activate()
    os.unlink(blob.committed())
    delivery = site.storage._access.delivery
    delivery.pause(60)
    assert site.cluster.ctl('truncate', '-y', '0x' + site.good.hex())[1] == 0
    wait_for(lambda: site.storage.lastTransaction() == site.good, 'the client reconnects')
    try:
        for load in blob.open, blob.committed:
            with pytest.raises(TimelineChanged):
                load()
        with pytest.raises(TimelineChanged):
            site.storage.blob_url(blob._p_oid, blob._p_serial)
    finally:
        delivery.go_on()
