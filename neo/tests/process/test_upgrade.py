"""A cluster of the former release is upgraded node by node, and goes back, while clients commit."""
import random
import socket
import time
from collections.abc import Iterator
from itertools import count
from typing import Any

import pytest
import ZODB
from ZODB.POSException import POSKeyError
from ZODB.utils import p64

from ...cluster.ids import tid_at
from ...protocol.versions import NEO_2_0, NEO_2_1, NEO_2_2, PREAMBLE_SIZE, PRESENT
from ..daemons import Cluster, wait_for
from ..former import Releases
from .clients import Bank
from .copies import check_copies, stop, wait_complete
from .test_hand_over import committing, get_on

LONG_2_1 = pytest.param(NEO_2_1, marks=pytest.mark.long)


@pytest.fixture
def releases(request: pytest.FixtureRequest) -> Iterator[Releases]:
    with Releases(getattr(request, 'param', NEO_2_1)) as releases:
        yield releases


def speaks(daemon: Any) -> int:
    """The highest version of the protocol that it knows."""
    host, port = daemon.address.rsplit(':', 1)
    with socket.create_connection((host, int(port))) as connection:
        said = connection.recv(PREAMBLE_SIZE, socket.MSG_WAITALL)
    return int.from_bytes(said[-2:], 'big')


def versions(cluster: Cluster) -> dict[str, set[int]]:
    """Return the protocol versions in use, by the first letter of the node ids."""
    found: dict[str, set[int]] = {}
    for entry in cluster.describe().protocols:
        found.setdefault(entry.id[0], set()).add(entry.version)
    return found


def upgrade(cluster: Cluster, releases: Releases, daemon: Any) -> None:
    assert speaks(daemon) == releases.version
    releases.upgraded.add(daemon.name)
    assert daemon.stop() == 0, daemon.log()
    daemon.start()
    assert speaks(daemon) == PRESENT
    wait_complete(cluster)


def go_back(cluster: Cluster, releases: Releases, daemon: Any, kill: bool = False) -> None:
    assert speaks(daemon) == PRESENT
    releases.upgraded.remove(daemon.name)
    if kill:
        daemon.kill()
    else:
        assert daemon.stop() == 0, daemon.log()
    daemon.start()
    wait_complete(cluster)
    assert speaks(daemon) == releases.version


@pytest.mark.parametrize('releases', [LONG_2_1, NEO_2_2], indirect=True)
@pytest.mark.parametrize('seed, mysql', [(0, None), (1, [1])])
def test_node_by_node(releases: Releases, seed: int, mysql: list[int] | None) -> None:
    """There and back, in any order, with clients of both releases: nothing is lost.  With the
    second seed, nodes are killed on the way back."""
    with Cluster(storages=2, replicas=1, masters=3, admin=True, spawn=releases,
                 mysql=mysql) as cluster:
        wait_complete(cluster)
        releases.upgraded.add('client0')
        clients = Bank(cluster, seed)
        clients.wait_transfers(20)
        assert not cluster.describe().protocols
        rnd = random.Random(seed)
        for daemon in rnd.sample(cluster.daemons, len(cluster.daemons)):
            upgrade(cluster, releases, daemon)
            clients.wait_everybody()
        # Now that all speak the same, a primary that leads is one of this release.
        cluster.restart()
        clients.wait_everybody()
        wait_complete(cluster)
        wait_for(lambda: versions(cluster) == {
            'M': {PRESENT}, 'S': {PRESENT}, 'A': {PRESENT}, 'C': {releases.version, PRESENT}},
            'the primary tells which clients are older')
        for daemon in rnd.sample(cluster.daemons, len(cluster.daemons)):
            go_back(cluster, releases, daemon, kill=bool(seed))
            clients.wait_everybody()
        clients.finish()
        wait_complete(cluster)
        stop(cluster)
        check_copies(cluster)


@pytest.mark.parametrize('releases', [NEO_2_0], indirect=True)
def test_no_way_back_while_a_newer_feature_is_used(releases: Releases) -> None:
    releases.upgraded.update(['master1', 'master2', 'master3', 'storage1', 'storage2', 'admin',
                              'ctl0', 'ctl1'])
    with Cluster(storages=2, replicas=1, masters=3, admin=True, spawn=releases,
                 placement='modulo') as cluster:
        wait_complete(cluster)
        cluster.drop_policies()
        for master in cluster.master_daemons:       # older releases do not know the option
            at = master.arguments.index('--placement')
            del master.arguments[at:at + 2]
        files = {cluster.storages[0]: 'database', cluster.master_daemons[0]: 'state file'}
        assert cluster.ctl('set', 'pack-gc', 'false')[1] == 0
        for daemon, file in files.items():
            cluster.wait_log(daemon, 'this %s; NEO 2.0 cannot: pack-gc is' % file)
            assert daemon.stop() == 0
            releases.upgraded.remove(daemon.name)
            assert daemon.start().wait() != 0
            assert 'written by a later version' in daemon.log()
            releases.upgraded.add(daemon.name)
            daemon.start()
            wait_complete(cluster)
        assert cluster.ctl('set', 'pack-gc', 'true')[1] == 0
        for daemon, file in files.items():
            cluster.wait_log(daemon, 'the former release can open this %s\n' % file)
            go_back(cluster, releases, daemon)


def test_no_request_fails_while_nodes_of_this_release_restart() -> None:
    """Without caches, so that each commit reads as well."""
    with Cluster(storages=3, replicas=1, masters=3, admin=True) as cluster:
        wait_complete(cluster)
        db = ZODB.DB(cluster.client(cache_size=0), cache_size=0)
        with committing(db) as threads:
            for daemon in cluster.daemons:
                get_on(threads)
                assert daemon.stop() == 0, daemon.log()
                get_on(threads)
                daemon.start()
                wait_complete(cluster)
            get_on(threads)
        assert any('hands over to this master' in it.log() for it in cluster.master_daemons)
        db.close()


@pytest.mark.parametrize('releases', [NEO_2_0, LONG_2_1, NEO_2_2], indirect=True)
def test_what_was_stored_is_there(releases: Releases) -> None:
    """A database of an older release, all of whose nodes are replaced at once."""
    with Cluster(storages=2, replicas=1, admin=True, spawn=releases) as cluster:
        wait_complete(cluster)
        clients = Bank(cluster, 1)
        clients.wait_transfers(50)
        releases.upgraded.update(daemon.name for daemon in cluster.daemons)
        stop(cluster)
        cluster.start()
        clients.wait_everybody()
        clients.finish()
        wait_complete(cluster)
        wait_for(lambda: cluster.ctl('print', 'cluster') == ('RUNNING', 0), 'neoctl sees it')
        stop(cluster)
        check_copies(cluster)


@pytest.mark.parametrize('replicated', [False, True])
def test_an_undo_that_points_to_a_packed_deletion(releases: Releases, replicated: bool) -> None:
    """Each release reads what the other one has packed or replicated, and the copies are equal."""
    releases.upgraded.update(['master', 'admin', *map('ctl{}'.format, range(9))])
    releases.upgraded.add('storage2' if replicated else 'storage1')
    with Cluster(storages=2, replicas=1, partitions=1, admin=True, spawn=releases) as cluster:
        def verify(times: int) -> None:
            assert cluster.ctl('check', ':')[1] == 0
            cluster.wait_log(cluster.master, 'the check of 1 partition has finished', times)
            assert cluster.master.log().count('all copies are equal') == times
            with pytest.raises(POSKeyError):
                storage.load(p64(1))

        wait_complete(cluster)
        first, second = cluster.storages
        if replicated:
            assert second.stop() == 0
        storage, tid = cluster.client(cache_size=0), tid_at(time.time() - 60)
        list(storage.import_transactions([
            [(tid + step, ' ', b'', b'', b'', [(1, data, data_tid)], {})]
            for step, (data, data_tid) in enumerate([
                (b'one', None), (None, None), (b'one', tid), (None, tid + 1)])]))
        storage.pack(time.time(), None, gc=False)
        cluster.wait_log(first, '3 revisions were removed')
        if replicated:
            second.start()
            wait_complete(cluster)
        cluster.wait_log(second, 'revisions were removed')
        newer, older = (second, first) if replicated else (first, second)
        verify(1)
        go_back(cluster, releases, newer)
        verify(2)
        upgrade(cluster, releases, older)
        upgrade(cluster, releases, newer)
        verify(3)


@pytest.mark.parametrize('older', ['source', 'destination halfway', None])
def test_a_missed_pack(releases: Releases, older: str | None) -> None:
    """The primary is of NEO 2.1.  So is the source, or a storage that is downgraded
    while it catches up: then everything is replicated again."""
    releases.upgraded.update(['storage2'] if older == 'source' else ['storage1', 'storage2'])
    with Cluster(storages=2, replicas=1, partitions=1, admin=True, spawn=releases) as cluster:
        def commit(*records: tuple[int, bytes | None]) -> None:
            list(storage.import_transactions([[(next(tids), ' ', b'', b'', b'', [
                (oid, data, None) for oid, data in records], {})]]))

        wait_complete(cluster)
        second = cluster.storages[1]
        storage, tids = cluster.client(cache_size=0), count(tid_at(time.time() - 60))
        commit((1, b'deleted'), (2, b'replaced'))
        commit((3, b'kept'))            # now the storages know that the first one is acknowledged
        assert second.stop() == 0
        commit((1, None), (2, random.randbytes(100_000)))
        storage.pack(time.time(), None, gc=False)
        if older == 'destination halfway':
            second.arguments += ['--fill-rate', '0.001']        # it pauses after the records
            second.start()
            cluster.wait_log(second, 'serving', 2)
            wait_for(lambda: cluster.describe().filling, 'replication has begun')
            del second.arguments[-2:]
            go_back(cluster, releases, second)
        else:
            second.start()
            wait_complete(cluster)
        assert ('from scratch' in second.log()) == (older == 'source')
        assert ('1 revisions of deleted objects' in second.log()) == (older is None)
        cluster.close_clients()
        stop(cluster)
        check_copies(cluster)
