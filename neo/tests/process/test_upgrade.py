"""Rolling upgrades and downgrades from NEO 2.2 on, and upgrades of older, stopped clusters."""
import json
import random
import re
import socket
import sqlite3
import time
from collections.abc import Callable
from contextlib import closing
from itertools import count
from typing import Any

import pytest
import ZODB
from ZODB.POSException import POSKeyError
from ZODB.utils import p64

from ... import __version__
from ...cluster.ids import tid_at
from ...cluster.table.cluster_version import TOO_OLD
from ...protocol.versions import NEO_2_2, NEO_2_3, NEO_2_5, PREAMBLE_SIZE, PRESENT
from ...setup.deploy.agent import older_applications
from ..daemons import Cluster, wait_for
from ..former import NEO_2_0, NEO_2_1, PREVIOUS, Releases
from ..zodb.retry_site import Site
from .clients import Bank
from .copies import check_copies, stop, wait_complete
from .test_hand_over import committing, get_on

COMMANDS = ['ctl%d' % number for number in range(100)]      # as Cluster.ctl names them
CREATE_BANK = '''
import sys
from neo.client.Storage import Storage
from neo.tests.process import bank

def main():
    bank.create(Storage(*sys.argv[1:]))
'''
APPLICATION = '''
import signal, sys, ZODB
from neo.client.Storage import Storage

def main():
    db = ZODB.DB(Storage(*sys.argv[1:]))
    print('is served', flush=True)
    signal.pause()
'''


@pytest.fixture
def releases(request: pytest.FixtureRequest) -> Releases:
    return Releases(getattr(request, 'param', NEO_2_2))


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


@pytest.mark.parametrize('releases, seed, mysql', [
    (NEO_2_2, 0, None), (NEO_2_3, 1, [1]), (PREVIOUS, 1, [1]),
    pytest.param(PREVIOUS, 0, None, marks=pytest.mark.release),
], indirect=['releases'])
def test_node_by_node(releases: Releases, seed: int, mysql: list[int] | None) -> None:
    """There and back, in any order, with clients of both releases: nothing is lost.  With the
    second seed, nodes are killed on the way back."""
    with Cluster(storages=2, replicas=1, masters=3, admin=True, spawn=releases,
                 mysql=mysql) as cluster:
        wait_complete(cluster)
        releases.upgraded.add('client0')
        clients = Bank(cluster, seed)
        clients.wait_transfers(20)
        assert bool(cluster.describe().protocols) == (releases.version > NEO_2_2)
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
        assert older_applications(cluster.describe())
        for daemon in rnd.sample(cluster.daemons, len(cluster.daemons)):
            go_back(cluster, releases, daemon, kill=bool(seed))
            clients.wait_everybody()
        clients.finish()
        wait_complete(cluster)
        stop(cluster)
        check_copies(cluster)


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


@pytest.mark.release
def test_retries_reserve_once_the_storages_are_upgraded() -> None:
    releases = Releases(NEO_2_5)
    with Cluster(storages=2, replicas=1, admin=True, spawn=releases) as cluster:
        wait_complete(cluster)
        for daemon in *cluster.master_daemons, *cluster.storages:
            with Site(cluster) as site:
                site.lose()
                with site.manager:
                    site.root['a']['value'] += 1
                assert site.count('missed') == 1
            upgrade(cluster, releases, daemon)
        with Site(cluster) as site:
            site.lose()
            site.manager.begin()
            site.win()


def contents(cluster: Cluster) -> tuple[list[str], bytes]:
    """Return what the first storage and the first master have stored."""
    with closing(sqlite3.connect(cluster.databases[0])) as database:
        return list(database.iterdump()), (cluster.directory / 'master1.state').read_bytes()


def check_files_are_refused(cluster: Cluster, releases: Releases) -> None:
    releases.upgraded.clear()
    before = contents(cluster)
    for daemon in cluster.storages[0], cluster.master:
        assert daemon.start().wait() != 0
        assert 'written by a later version' in daemon.log()
    assert contents(cluster) == before


def start_application(cluster: Cluster, name: str) -> Any:
    (cluster.directory / 'application.py').write_text(APPLICATION)
    return cluster.process(name, 'application', cluster.masters, cluster.name)


def check_version(cluster: Cluster, is_finalized: bool) -> Any:
    """Check the summary, and what becomes of an application of NEO 2.2, which is returned."""
    line = '^version +' + ('2.3$' if is_finalized else '2.2, not finalized: run `neoctl finalize`')
    wait_for(lambda: re.search(line, cluster.ctl('print', 'summary')[0], re.M), line, interval=.1)
    application = start_application(cluster, 'refused' if is_finalized else 'served')
    cluster.wait_log(application, TOO_OLD if is_finalized else 'is served')
    assert not is_finalized or application.wait() != 0
    return application


@pytest.mark.parametrize('upgraded, text', [
    (['master', 'storage1', 'admin'], '.'.join(__version__.split('.')[:2])),
    (['master'], '2.9 on A1, S1; the other nodes are newer'),
    (['storage1', 'admin'], '2.9 on the primary; other nodes may be newer'),
], ids=['upgraded', 'older admin', 'older primary'])
@pytest.mark.long
def test_the_summary_shows_the_oldest_release(upgraded: list[str], text: str) -> None:
    releases = Releases(PREVIOUS)
    releases.upgraded.update(upgraded, COMMANDS)
    with Cluster(admin=True, spawn=releases) as cluster:
        wait_complete(cluster)
        assert 'release    %s\nversion    2.3' % text in cluster.ctl('print', 'summary')[0]
        found = json.loads(cluster.ctl('--json', 'print', 'summary')[0])
        assert found['release'] == {'oldest': text.split()[0], 'text': text}


def test_finalize(releases: Releases) -> None:
    releases.upgraded.update(COMMANDS)
    with Cluster(storages=2, replicas=1, masters=2, admin=True, spawn=releases,
                 mysql=()) as cluster:
        def back_up() -> None:
            backup = cluster.process('backup', 'neo.scripts.neobackup', 'nightly',
                                     '-m', cluster.masters, '-c', cluster.name)
            assert backup.wait() == 0, backup.log()

        def refusal() -> str:
            said, status = cluster.ctl('finalize')
            assert status == 1, said
            return str(said)

        wait_complete(cluster)
        ZODB.DB(cluster.client()).close()
        back_up()
        back_up()                       # a directory is registered by its second run
        for daemon in cluster.daemons:
            upgrade(cluster, releases, daemon)
        application = check_version(cluster, is_finalized=False)
        said = refusal()
        assert 'NEO 2.2 still runs on C' in said and 'make one with NEO 2.3' in said

        application.kill()
        back_up()
        assert 'make one with NEO 2.3' in refusal()
        releases.upgraded.add('backup')
        back_up()
        said, status = cluster.ctl('finalize')
        assert status == 0, said

        check_version(cluster, is_finalized=True)
        cluster.stop()
        check_files_are_refused(cluster, releases)


@pytest.mark.parametrize('version', [None, '2.2'])
def test_a_new_cluster_is_finalized_by_default(releases: Releases, version: str | None) -> None:
    releases.upgraded.update(['master', 'storage1', 'admin', *COMMANDS])
    with Cluster(admin=True, spawn=releases, cluster_version=version) as cluster:
        wait_complete(cluster)
        check_version(cluster, is_finalized=version is None)


@pytest.mark.formats
@pytest.mark.parametrize('releases, end', [
    (NEO_2_0, stop), pytest.param(NEO_2_0, Cluster.kill, marks=pytest.mark.release),
    (NEO_2_1, Cluster.kill), pytest.param(NEO_2_1, stop, marks=pytest.mark.release),
], indirect=['releases'])
def test_all_at_once(releases: Releases, end: Callable[[Cluster], None]) -> None:
    """Afterwards the files are those of NEO 2.2, which the original release refuses."""
    with Cluster(storages=2, replicas=1, masters=2, admin=True, spawn=releases,
                 mysql=()) as cluster:
        (cluster.directory / 'create.py').write_text(CREATE_BANK)
        creation = cluster.process('create', 'create', cluster.masters, cluster.name)
        assert creation.wait() == 0, creation.log()
        clients = Bank(cluster, 1, exists=True)
        clients.wait_transfers(50)
        end(cluster)
        cluster.kill(*clients.clients)

        releases.upgraded.update(process.name for process in cluster.daemons + clients.clients)
        cluster.start(cluster.daemons + clients.clients)
        clients.wait_everybody()
        clients.finish()
        wait_complete(cluster)
        cluster.stop()

        check_files_are_refused(cluster, releases)

        releases.version = NEO_2_2
        cluster.start()
        wait_complete(cluster)
        clients.finish()
        cluster.stop()
        check_copies(cluster)


@pytest.mark.parametrize('replicated', [False, True])
def test_an_undo_that_points_to_a_packed_deletion(releases: Releases, replicated: bool) -> None:
    """The copy that NEO 2.1 has packed, or replicated after the pack, equals that of NEO 2.2."""
    releases.versions['storage2'] = NEO_2_1
    with Cluster(storages=2, replicas=1, partitions=1, admin=True, spawn=releases) as cluster:
        wait_complete(cluster)
        first, second = cluster.storages
        assert second.stop() == 0       # this client cannot write to it
        storage, tid = cluster.client(cache_size=0), tid_at(time.time() - 60)
        list(storage.import_transactions([
            [(tid + step, ' ', b'', b'', b'', [(1, data, data_tid)], {})]
            for step, (data, data_tid) in enumerate([
                (b'one', None), (None, None), (b'one', tid), (None, tid + 1)])]))
        if not replicated:
            second.start()
            wait_complete(cluster)
        storage.pack(time.time(), None, gc=False)
        cluster.wait_log(first, '3 revisions were removed')
        cluster.start()
        wait_complete(cluster)
        cluster.wait_log(second, 'revisions were removed')
        cluster.stop()
        releases.upgraded.update(daemon.name for daemon in cluster.daemons)
        cluster.start()
        wait_complete(cluster)
        assert cluster.ctl('check', ':')[1] == 0
        cluster.wait_log(cluster.master, 'all copies are equal')
        assert first.stop() == 0
        with pytest.raises(POSKeyError):
            cluster.client().load(p64(1))


def test_a_missed_pack(releases: Releases) -> None:
    """A storage catches up from a source of NEO 2.2, without replicating everything again."""
    releases.upgraded.add('storage2')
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
        second.start()
        wait_complete(cluster)
        assert 'from scratch' not in second.log()
        assert '1 revisions of deleted objects' in second.log()
        cluster.close_clients()
        stop(cluster)
        check_copies(cluster)
