"""The advice of masters and storages about packs, truncations and imports."""
import time
from contextlib import closing

import pytest
import ZODB
from ZODB.Connection import TransactionMetaData
from ZODB.utils import load_current, p64, z64

from neo.client.exception import NEOStorageError
from neo.cluster.ids import tid_at
from neo.protocol.limits import FREE_SPACE_RESERVE, MiB

from ..backup.sites import Site
from ..backup.test_facts import interrupt_restore
from ..daemons import Cluster
from ..full_disk import SmallDisk
from ..migrate.databases import with_ids
from ..migrate.test_neomigrate import into, neomigrate
from ..process.test_full_disk import DATA, commit
from ..simulation import test_keep_history
from ..simulation.test_packing import pack
from . import advised
from .written import Written

DAY = 86400


def test_commands_wait_for_a_running_pack():
    site = Written(clients=2)
    sim, neoctl, tids = site.sim, site.neoctl, site.tids
    first = pack(sim, tids[1])
    assert sim.run_for(5, lambda: sim.primary().tables.in_force.last_pack.tid)
    sim.freeze('S2')
    second = pack(sim, tids[2], 'C2')
    sim.wait(second)
    commands = [
        advised(str(second.error), 'up to %s is running: neoctl print pack', 'history/packing.py'),
        advised(neoctl.refused('truncate', hex(tids[2])), 'has finished (`neoctl print pack`',
                'history/truncation.py')]
    assert all('running' in neoctl(*command) for command in commands)
    sim.thaw('S2')
    sim.wait(first)
    assert all('done' in neoctl(*command) for command in commands)
    second = pack(sim, tids[2], 'C2')
    sim.wait(second)
    assert second.error is None
    neoctl('truncate', hex(tids[2]))
    site.records = {record for record in site.records if record.tid == tids[2]}
    site.check_intact('S1', 'S2')


def test_everything_is_removed():
    site = Written()
    refusal = site.neoctl.refused('truncate', 'tid:5')
    site.neoctl(*advised(refusal, 'everything: neoctl truncate 0x0', 'history/truncation.py'))
    site.sim.run_for(5)
    assert not site.sim.past().transactions
    site.commit()


def root_record():
    with closing(ZODB.DB(None)) as db:
        return load_current(db.storage, z64)[0]


def import_root(client, seconds, data):
    txn, tid = TransactionMetaData(), p64(tid_at(seconds))
    client.tpc_begin(txn, tid)
    try:
        client.restore(z64, tid, data, '', None, txn)
        client.tpc_vote(txn)
        return client.tpc_finish(txn, lambda tid: None)     # without it, imports are batched
    finally:
        client.tpc_abort(txn)


@pytest.mark.long
def test_a_pack_relieves_a_full_disk(tmp_path):
    data = root_record() + DATA
    with closing(SmallDisk(tmp_path / 'disk', FREE_SPACE_RESERVE + 28 * MiB)) as disk, Cluster(
            databases=[disk.folder + '/small.sqlite'], admin=True) as cluster:
        client = cluster.client()
        with pytest.raises(NEOStorageError) as full:
            for age in range(100, 24, -1):
                last = import_root(client, time.time() - age * DAY / 24, data)
        said, status = cluster.ctl(*advised(str(full.value), 'than N days: neoctl pack --days N',
                                            'storage/full_disk.py', N=1))
        assert status == 0, said
        assert load_current(cluster.client(), z64) == (data, last)
        commit(client, z64, last, data)


@pytest.mark.long
def test_a_transaction_of_the_future_is_imported(tmp_path):
    source, when = str(tmp_path / 'source.fs'), time.time() + 800 * DAY
    with_ids(source, tid_at(when))
    with Cluster() as cluster:
        with pytest.raises(NEOStorageError) as refusal:
            import_root(cluster.client(), when, b'data')
        options = advised(str(refusal.value), 'anyway: neomigrate --future', 'commits.py')
        status, _, errors = neomigrate(*into(cluster, source, *options))
        assert status == 0, errors
        assert load_current(cluster.client(), z64) == (b'data', p64(tid_at(when)))


@pytest.mark.long
def test_a_restore_that_prevents_a_pack_is_abandoned(tmp_path):
    with Cluster(admin=True) as source, Cluster(admin=True) as cluster:
        site = Site(source, tmp_path)
        site.commit({0: b'root'})
        site.commit({0: b'later'})
        site.back_up()
        interrupt_restore(site, cluster, 1)
        refusal, _ = cluster.ctl('pack', '--no-gc')
        said, status = cluster.ctl(*advised(refusal, 'abandon it with neoctl truncate 0x0',
                                            'history/handlers.py'))
        assert status == 0, said
        commit(cluster.client(), z64, z64, b'new')
        assert cluster.ctl('pack', '--no-gc')[1] == 0


@pytest.mark.long
def test_a_manual_pack_passes_the_snapshots_of_clients():
    """The warning takes hours, so it comes from a simulation."""
    site, _ = test_keep_history.held_without_end()
    command = advised(site.report()['problem'], 'or run `neoctl pack --no-gc --days %g`')
    with Cluster(admin=True) as cluster:
        client, data = cluster.wait_running().client(), root_record()
        import_root(client, time.time() - 2 * DAY, data)
        with closing(ZODB.DB(cluster.client())) as db, db.transaction() as reader:
            assert not reader.root()
            last = import_root(client, time.time() - DAY, data)
            said, status = cluster.ctl(*command)
            assert status == 0, said
        assert [revision['tid'] for revision in client.history(z64, 9)] == [last]
