"""A site that only its policies look after, while disks are lost and records rot.

The policies are set once, in seconds instead of days.  From then on, nobody sends a command.
"""
import re
import shutil
import sqlite3
from contextlib import closing
from typing import Any

from ....cluster.ids import time_of
from ....cluster.monitoring import health
from ....cluster.monitoring.summary import policies
from ....cluster.table.partition_table import PartitionTable
from ....local.process import Process
from ....protocol.limits import BLOB_CHUNK
from ....protocol.types import CHUNKS, NodeKind, NodeState
from ..life import Life, operation
from ..load import CALM
from ..model import Violation
from ..requests import Request
from ..sites import DEADLINE, Site
from .policies import switch_off

PERIOD = 3                      # seconds: `rebuild-after` at the usual pace
OLDEST = 240.0                  # seconds of history: packs wait for a minute after each failover
COMMAND = 'ordered by A'
PASS_BEGINS = 'check-every is .*: comparing all copies'
REPLACED = 'has replaced'
ROTTEN = b'rotten'


def count_logged(site: Site, pattern: str) -> int:
    return sum(len(re.findall(pattern, master.log())) for master in site.cluster.master_daemons)


def _is_unattended(life: Life) -> bool:
    return life.commands is not None


@operation(0)
def leave_unattended(life: Life) -> None:
    site, cluster = life.live, life.live.cluster
    assert len(cluster.master_daemons) > 2 and len(cluster.storages) > cluster.replicas + 1 > 1, (
        'a machine must be dispensable')
    for _ in range(12):                 # each partition gets a document that can rot
        life.serve(Request.add)
    period = max(1, round(PERIOD * life.pace))
    life.has_workers = True
    for setting in ('keep-history 0 -y', 'collect-every %ds' % (period + 2),
                    'check-every %ds' % (2 * period), 'rebuild-after %ds' % period):
        site.must('set', *setting.split())
    life.commands = count_logged(site, COMMAND)
    life.do('start_continuous_backup')


def _await_health(site: Site) -> None:
    """Wait for a good status, with exactly the storages that run, and all copies in place."""
    def is_healthy(description: Any) -> bool:
        table = PartitionTable.unpack(description.table)
        listed = [it.address.port for it in description.nodes if it.kind == NodeKind.STORAGE]
        started = [int(it.address.rpartition(':')[2]) for it in site.cluster.storages]
        return (not health.check(description)[0] and sorted(listed) == sorted(started)
                and not any(table.rebuild)
                and all(len(cells) == table.replicas + 1 for cells in table.rows))
    site.expect('not healthy', is_healthy)


def _await_redundancy(site: Site, lost: str) -> None:
    """Wait until all partitions have all their copies without this storage."""
    def is_redundant(description: Any) -> bool:
        table = PartitionTable.unpack(description.table)
        running = {it.id for it in description.nodes if it.state == NodeState.RUNNING} - {lost}
        return all(len(running.intersection(ids)) > table.replicas for ids in table.readable)
    site.expect('no redundancy', is_redundant)


def _recover(life: Life) -> None:
    site = life.live
    site.cluster.start()
    _await_health(site)
    life.load.await_commits()
    packed = site.cluster.describe().table.packed or site.head.tid
    if (seconds := site.clock.now() - time_of(packed)) > OLDEST:
        raise Violation('history grows', '%s keeps %.0f s' % (site, seconds))
    assert life.continuous
    if not (backup := life.continuous[-1]).runs:
        raise Violation('crash', backup.tail(20))
    life.pause(6 * PERIOD)              # for packs and collections


def _kill_machine(life: Life, with_master: bool = False) -> tuple[str, list[Process]]:
    """Return the id of a machine's storage, and the killed daemons, with the storage first."""
    cluster = life.live.cluster
    number = life.rnd.randrange(len(cluster.storages))
    daemons = [cluster.storages[number], *cluster.master_daemons[number:number + with_master]]
    id = life.live.node_id(daemons[0])
    life.say(' '.join(daemon.name for daemon in daemons))
    cluster.kill(*daemons)
    return id, daemons


@operation(2, when=_is_unattended, load=CALM)
def lose_disk(life: Life) -> None:
    before = count_logged(life.live, REPLACED)
    id, (storage,) = _kill_machine(life)
    life.live.erase(storage)
    life.pause(2 * PERIOD)
    life.live.cluster.start()
    _await_redundancy(life.live, id)
    _recover(life)
    if count_logged(life.live, REPLACED) > before + 1:
        raise Violation('needless replacement', 'only %s was lost' % id)


@operation(1, when=_is_unattended, load=CALM)
def lose_machine(life: Life) -> None:
    id, daemons = _kill_machine(life, with_master=True)
    for daemon in daemons:
        life.live.erase(daemon)
    _await_redundancy(life.live, id)
    life.load.await_commits()
    _recover(life)


@operation(1, when=_is_unattended, load=CALM)
def interrupt_machine(life: Life) -> None:
    """Bring a machine back with its disk, before, during or after the rebuild."""
    id, _ = _kill_machine(life, with_master=life.rnd.random() < .3)
    if life.rnd.random() < .5:
        _await_redundancy(life.live, id)
    life.pause(2 * PERIOD)
    _recover(life)


@operation(1, when=_is_unattended, load=CALM)
def unmount_disk(life: Life) -> None:
    """Start a storage on the empty mount point, and later on its disk again."""
    site = life.live
    _, (storage,) = _kill_machine(life)
    disk = life.directory / life.unique('unmounted')
    disk.mkdir()
    for path in site.files(storage):
        shutil.move(path, disk)
    storage.start().wait_up()
    life.pause(3 * PERIOD)
    storage.kill()
    site.erase(storage)
    for path in disk.iterdir():
        shutil.move(path, site.cluster.directory)
    _recover(life)


@operation(1, when=_is_unattended, load=CALM)
def lose_admin(life: Life) -> None:
    assert life.live.cluster.admin
    life.live.cluster.admin.kill()
    life.pause(PERIOD)
    _recover(life)


@operation(2, when=_is_unattended, load=CALM)
def rot_disk(life: Life) -> None:
    """Corrupt documents, which no client reads, and the metadata of one of their transactions."""
    site, cluster, rnd = life.live, life.live.cluster, life.rnd
    table = PartitionTable.unpack(cluster.describe().table)
    id, (storage,) = _kill_machine(life)
    path = cluster.databases[cluster.storages.index(storage)]
    with closing(sqlite3.connect(path)) as database, database:
        rows = database.execute('SELECT oid, tid FROM obj WHERE INSTR(data, ?) AND INSTR(data, ?)',
                                (b'request', b'text')).fetchall()
        records = [row for row in rows if id in table.readable[table.placement.of_oid(row[0])]]
        tids = [tid for _, tid in rows if id in table.readable[table.placement.of_tid(tid)]]
        assert records, '%s has no document' % storage.name
        database.executemany('UPDATE obj SET data = ? WHERE oid = ? AND tid = ?', [
            (ROTTEN, *row) for row in rnd.sample(records, min(3, len(records)))])
        database.executemany('UPDATE trans SET user = ? WHERE tid = ?', [
            (ROTTEN, tid) for tid in rnd.sample(tids, min(1, len(tids)))])
    cluster.start()
    _await_health(site)
    passes = count_logged(site, PASS_BEGINS)
    site.expect('no complete pass', lambda _: count_logged(site, PASS_BEGINS) >= passes + 2)
    storage.kill()                      # a running storage locks its database
    with closing(sqlite3.connect(path)) as database:
        if database.execute('SELECT tid FROM obj WHERE data = ?1 UNION'
                            ' SELECT tid FROM trans WHERE user = ?1', (ROTTEN,)).fetchone():
            raise Violation('not repaired', 'check-every has left %s corrupt' % storage.name)
    _recover(life)


def _has_no_garbage(description: Any) -> bool:
    figures = policies(description)['collect-every']['figures']
    return not (figures.get('collect_running') or figures.get('collect_spared_objects'))


def _check_chunks(site: Site) -> None:
    """Only the current blobs, and recent revisions, may still have their contents."""
    left = set()
    with site.stopped():
        for path in site.cluster.databases:
            with closing(sqlite3.connect(path)) as database:
                left.update(database.execute('SELECT oid FROM obj WHERE oid >= ?', (CHUNKS,)))
    recent = [value for version in site.head.history() for value in version.written.values()
              if time_of(version.tid) > time_of(site.head.tid) - OLDEST]
    allowed = sum(len(value) // BLOB_CHUNK + 1 for value in {
        value for value in [*recent, *site.head.state.values()] if isinstance(value, bytes)})
    if len(left) > allowed:
        raise Violation('garbage stays', '%d blob chunks are left, not %d' % (len(left), allowed))


@operation(0, when=_is_unattended)
def return_to_site(life: Life) -> None:
    """Let the policies finish, and restore the continuous backup at the other site."""
    site, other = life.sites
    assert life.continuous
    path, last = life.continuous[2], site.head.tid
    site.expect('backup is stuck', lambda it: it.backup and it.backup.last
                and it.backup.last.tid >= last)
    _await_health(site)
    site.expect('garbage stays', _has_no_garbage, 3 * DEADLINE)
    site.await_pack()
    if count_logged(site, COMMAND) != life.commands:
        raise Violation('not unattended', 'somebody has sent a command to %s' % site)
    life.commands = None
    switch_off(life, site)
    life.do('stop_continuous_backup')
    life.must('neobackup', '--restore', path, *other.address)
    other.head = site.head
    _check_chunks(site)
