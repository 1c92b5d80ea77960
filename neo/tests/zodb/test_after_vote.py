"""Which transactions may be retried after a lost vote (docs/guarantees.md)."""
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import transaction
import ZODB
from transaction.interfaces import TransientError
from ZEO.StorageServer import StorageServerDB
from ZODB.MappingStorage import MappingStorage
from ZODB.POSException import ConflictError
from ZODB.utils import z64
from zope.sendmail.delivery import QueuedMailDelivery

from ...client.exception import FailedAfterVote
from ...client.tool_storages import WorkerStorage
from ..daemons import Cluster
from .calls import begin, commit, retried


class Request:
    """Changes the root object.  Its first attempt loses its vote, and then the object."""

    def __init__(self, cluster: Cluster, **options: Any) -> None:
        self.cluster = cluster
        self.attempts = 0
        self.db = ZODB.DB(Interrupted(cluster.client(**options)))
        self.root = self.db.open().root

    def run(self, also: Callable[[], object] = lambda: None) -> None:
        def attempt() -> None:
            self.attempts += 1
            self.root.order = self.attempts
            also()
        self.db.storage.after_vote = self.lose_vote
        transaction.manager.run(attempt)

    def lose_vote(self) -> None:
        self.cluster.kill()
        self.cluster.start()
        retried(self._edit)

    def _edit(self) -> None:
        with closing(ZODB.DB(self.cluster.client())) as db, db.transaction() as connection:
            connection.root.title = 'changed'


class Interrupted:
    """A storage wrapper that calls `after_vote` once, between a vote and its finish."""

    def __init__(self, base: Any) -> None:
        self.base = base
        self.after_vote: Callable[[], None] | None = None

    def __getattr__(self, name: str) -> Any:
        return getattr(self.base, name)

    def tpc_finish(self, *args: Any) -> Any:
        after_vote = self.after_vote
        self.after_vote = None
        if after_vote is not None:
            after_vote()
        return self.base.tpc_finish(*args)


@pytest.fixture(autouse=True)
def own_transactions() -> Iterator[None]:
    """Mail and the indexing queue join the thread's transaction, so these tests use that."""
    transaction.abort()
    yield
    transaction.abort()
    transaction.manager.clearSynchs()


def test_a_request_that_only_indexes_is_retried(cluster: Cluster) -> None:
    """The indexing queue joins every request that changes Plone's content."""
    indexing = pytest.importorskip('Products.CMFCore.indexing')
    request = Request(cluster)
    request.run(indexing.QueueTM(indexing.IndexQueue()).register)
    assert (request.root.order, request.root.title) == (2, 'changed')


def test_a_request_that_sends_mail_is_not_retried(cluster: Cluster, tmp_path: Path) -> None:
    delivery = QueuedMailDelivery(str(tmp_path / 'mail'))
    request = Request(cluster)
    with pytest.raises(FailedAfterVote, match='mail may have been sent'):
        request.run(lambda: delivery.send('shop@example.org', ['me@example.org'], b'Thanks'))
    assert request.attempts == 1
    assert len(list((tmp_path / 'mail' / 'new').iterdir())) == 1


@pytest.mark.release
@pytest.mark.parametrize('options, orders', [({}, 1), ({'retry_after_vote': True}, 2)])
def test_another_database_gets_the_request_once(
        cluster: Cluster, options: dict[str, bool], orders: int) -> None:
    with closing(ZODB.DB(MappingStorage('commits first'))) as db:
        root = db.open().root()

        def order() -> None:
            root['orders'] = root.get('orders', 0) + 1

        request = Request(cluster, **options)
        if options:
            request.run(order)
        else:
            with pytest.raises(FailedAfterVote):
                request.run(order)
        transaction.abort()
        assert root['orders'] == orders


@pytest.mark.release
def test_the_option_forbids_every_retry(cluster: Cluster) -> None:
    with pytest.raises(FailedAfterVote):
        Request(cluster, retry_after_vote=False).run()


@pytest.mark.release
@pytest.mark.parametrize('is_alone, error', [(True, ConflictError), (False, FailedAfterVote)])
def test_an_undo_has_participants_too(
        cluster: Cluster, is_alone: bool, error: type[Exception]) -> None:
    request = Request(cluster)
    request.root.order = 0
    transaction.commit()
    with closing(ZODB.DB(None)) as other:
        request.db.undo(request.db.undoLog()[0]['id'])
        if not is_alone:
            other.open().root.undone = True
        request.db.storage.after_vote = request.lose_vote
        with pytest.raises(error):
            transaction.commit()
        transaction.abort()


@pytest.mark.release
@pytest.mark.parametrize('is_tool, error', [(False, FailedAfterVote), (True, ConflictError)])
def test_a_server_cannot_tell_the_participants_of_its_clients(
        cluster: Cluster, is_tool: bool, error: type[Exception]) -> None:
    """A ZEO server registers itself.  So does a wrapper around the storage of a command."""
    storage = WorkerStorage(cluster.masters, cluster.name) if is_tool else cluster.client()
    with closing(storage):
        storage.registerDB(StorageServerDB(None, '1'))
        voted = begin(storage, (z64, z64, b'mine'))
        storage.tpc_vote(voted)
        cluster.kill()
        cluster.start()
        with closing(cluster.client()) as rival:
            retried(commit, rival, (z64, z64, b'theirs'))
        with pytest.raises(error) as caught:
            storage.tpc_finish(voted)
    assert isinstance(caught.value, TransientError) == is_tool
