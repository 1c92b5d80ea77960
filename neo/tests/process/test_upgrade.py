"""Rolling upgrades from the previous release, and downgrades to it."""
import json
import random
import socket
from typing import Any

import pytest
import ZODB

from ... import __version__
from ...protocol.versions import PREAMBLE_SIZE, PRESENT
from ..daemons import Cluster, wait_for
from ..former import PREVIOUS, Releases
from .clients import Bank
from .copies import check_copies, stop, wait_complete
from .test_hand_over import committing, get_on

COMMANDS = ['ctl%d' % number for number in range(100)]      # as Cluster.ctl names them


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
    assert speaks(daemon) == PREVIOUS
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
    assert speaks(daemon) == PREVIOUS


@pytest.mark.parametrize('seed, mysql', [
    (1, [1]), pytest.param(0, None, marks=pytest.mark.release)])
def test_node_by_node(seed: int, mysql: list[int] | None) -> None:
    """There and back, in any order, with clients of both releases: nothing is lost.  With the
    second seed, nodes are killed on the way back."""
    releases = Releases()
    with Cluster(storages=2, replicas=1, masters=3, admin=True, spawn=releases,
                 mysql=mysql) as cluster:
        wait_complete(cluster)
        releases.upgraded.add('client0')
        clients = Bank(cluster, seed)
        clients.wait_transfers(20)
        rnd = random.Random(seed)
        for daemon in rnd.sample(cluster.daemons, len(cluster.daemons)):
            upgrade(cluster, releases, daemon)
            clients.wait_everybody()
        # Now that all speak the same, a primary that leads is one of this release.
        cluster.restart()
        clients.wait_everybody()
        wait_complete(cluster)
        wait_for(lambda: versions(cluster) == {
            'M': {PRESENT}, 'S': {PRESENT}, 'A': {PRESENT}, 'C': {PREVIOUS, PRESENT}},
            'the primary tells which clients are older')
        for daemon in rnd.sample(cluster.daemons, len(cluster.daemons)):
            go_back(cluster, releases, daemon, kill=bool(seed))
            clients.wait_everybody()
        clients.finish()
        wait_complete(cluster)
        stop(cluster)
        check_copies(cluster)


@pytest.mark.release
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


@pytest.mark.parametrize('upgraded, text', [
    (['master', 'storage1', 'admin'], '.'.join(__version__.split('.')[:2])),
    (['master'], '2.9 on A1, S1; the other nodes are newer'),
    (['storage1', 'admin'], '2.9 on the primary; other nodes may be newer'),
], ids=['upgraded', 'older admin', 'older primary'])
@pytest.mark.long
def test_the_summary_shows_the_oldest_release(upgraded: list[str], text: str) -> None:
    releases = Releases()
    releases.upgraded.update(upgraded, COMMANDS)
    with Cluster(admin=True, spawn=releases) as cluster:
        wait_complete(cluster)
        assert 'release    %s\n' % text in cluster.ctl('print', 'summary')[0]
        found = json.loads(cluster.ctl('--json', 'print', 'summary')[0])
        assert found['release'] == {'oldest': text.split()[0], 'text': text}
