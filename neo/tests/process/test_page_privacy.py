"""What needs no login shows nothing that the site's users wrote, and nothing about them."""
import json
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
import transaction
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.Connection import TransactionMetaData
from ZODB.POSException import ConflictError
from ZODB.utils import z64

from ...admin.web import ROUTES
from .. import hasty
from ..daemons import Cluster, wait_for

MARK = 'zqx'                    # short, so that a text that was cut still has it
PATHS = '/', *ROUTES, '/up-to-date', '/may-stop?node=S1', '/may-stop?node=C1', '/unknown'


def get(url: str) -> str:
    try:
        with urlopen(url, timeout=20) as answer:
            return str(answer.read().decode())
    except HTTPError as error:
        return error.read().decode()


def url_of(daemon: Any) -> str:
    return str(re.findall(r' on (http://[\d.:]+)', daemon.log())[0])


def wait_status(cluster: Any, text: str) -> None:
    """Wait until the status reports an event, and search all routes of all nodes meanwhile."""
    def has_text() -> bool:
        is_reported = text in json.dumps(json.loads(get(url_of(cluster.admin) + '/status')))
        for daemon in cluster.daemons:
            for path in PATHS:
                answer = get(url_of(daemon) + path)
                assert MARK not in answer and MARK.encode().hex() not in answer, (daemon, path)
        return is_reported
    wait_for(has_text, 'the status has %r' % text, interval=.5)


def edit(db: Any) -> Any:
    """Return the transaction manager of a request that has changed the page."""
    manager = transaction.TransactionManager()
    db.open(manager).root()[MARK + ' title'][MARK + ' field'] = MARK + ' text'
    request = manager.get()
    request.setUser(MARK + ' user')
    request.note('/%s/path' % MARK)
    request.setExtendedInfo(MARK + ' key', MARK + ' value')
    return manager


def metadata() -> Any:
    return TransactionMetaData(MARK + ' user', '/%s/path' % MARK, {MARK: MARK})


@pytest.fixture
def cluster() -> Iterator[Any]:
    with Cluster(admin=True, start=False, spawn=hasty.spawn) as cluster:
        for daemon in cluster.daemons:
            daemon.arguments += ['--http', '127.0.0.1:0']
        cluster.start()
        cluster.wait_running()
        with closing(ZODB.DB(cluster.client())) as db, db.transaction() as connection:
            connection.root()[MARK + ' title'] = PersistentMapping()
        yield cluster


def test_slow_and_conflicting_requests(cluster: Any) -> None:
    with closing(ZODB.DB(cluster.client(slow_after=1e-9))) as db:
        winner, loser = edit(db), edit(db)
        winner.commit()
        with pytest.raises(ConflictError):
            loser.commit()
        loser.abort()
        wait_status(cluster, 'to store and vote')
        wait_status(cluster, '"class": "persistent.mapping.PersistentMapping"')
        wait_for(lambda: MARK in cluster.ctl('top', 'conflicts')[0], 'neoctl names the loser',
                 interval=.5)
        wait_status(cluster, 'RUNNING')
    assert MARK + ' user' in cluster.ctl('log')[0]


@pytest.mark.release
def test_a_request_that_holds_up_others(cluster: Any) -> None:
    storage = cluster.client()
    data, serial = storage.load(z64)
    request = metadata()
    storage.tpc_begin(request)
    storage.store(z64, serial, data, '', request)
    storage.tpc_vote(request)

    def commit_after_it() -> None:
        with closing(ZODB.DB(cluster.client())) as db, db.transaction(MARK) as connection:
            connection.root()[MARK] = MARK

    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(commit_after_it)
        try:
            wait_status(cluster, 'holds up other transactions')
        finally:
            storage.tpc_abort(request)
        waiting.result()


@pytest.mark.release
def test_a_record_that_the_collector_cannot_read(cluster: Any) -> None:
    storage = cluster.client()
    with closing(ZODB.DB(cluster.client())) as db, db.transaction() as connection:
        page = connection.root()[MARK + ' title']
        page._p_activate()
        oid, serial = page._p_oid, page._p_serial
    request = metadata()
    storage.tpc_begin(request)
    storage.store(oid, serial, MARK.encode() * 20, '', request)
    storage.tpc_vote(request)
    storage.tpc_finish(request)
    for policy in 'keep-history', 'collect-every':
        assert cluster.ctl('set', policy, '1s')[1] == 0
    wait_status(cluster, 'cannot be read')
