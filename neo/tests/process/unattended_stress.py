"""Real daemons that only their policies look after, while disks are lost and records rot.

The policies are set once, in seconds instead of days, and garbage is spared for a second instead of
a day (neo/tests/hasty.py).  From then on the cluster is only asked for its status.
"""
import re
import shutil
import sqlite3
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from random import Random
from typing import Any

import ZODB

from ...cluster.ids import time_of
from ...cluster.monitoring import health
from ...cluster.monitoring.summary import pack as pack_state
from ...cluster.table.partition_table import PartitionTable
from ...local.process import poll
from ...protocol.types import CHUNKS, NodeKind, NodeState
from ...runtime.ask import NoAnswer
from .. import hasty
from ..daemons import Cluster
from ..database_files import remove
from . import archive, bank
from .clients import Bank
from .copies import check_copies

DEADLINE = 60.0                 # seconds for the redundancy, a repair or a good status
OLDEST = 240.0                  # seconds of history: packs wait for a minute after each failover
TICK = .1
PASS_BEGINS = 'check-every is .*: comparing all copies'
ROTTEN = b'rotten'
Fault = Callable[[int], None]   # takes the index of a machine


class UnattendedStress:
    """Machine n has storage n, and master n if there is one.  `period` is `rebuild-after`."""

    def __init__(self, seed: int, say: Callable[[str], None], masters: int = 3, storages: int = 3,
                 replicas: int = 1, directory: str | None = None, period: int = 3) -> None:
        assert masters > 2 and storages > replicas + 1 > 1, 'a machine must be dispensable'
        self.seed, self._say, self.period = seed, say, period
        self.rnd = Random(seed)
        self.counts: Counter[str] = Counter()
        self.longest = 0.0              # seconds without full redundancy
        self.cluster: Any = Cluster(storages, replicas, masters=masters, admin=True, start=False,
                                    directory=directory, mysql=(), spawn=hasty.spawn)
        for number, storage in enumerate(self.cluster.storages):
            storage.arguments += ['--topology', 'zone%d/%s' % (number % 3, storage.name)]
        self._backups = self.cluster.directory / 'backups'
        self._began = time.monotonic()

    def __enter__(self) -> 'UnattendedStress':
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.cluster.close()

    def say(self, line: str) -> None:
        self._say('%7.1f s  %s' % (time.monotonic() - self._began, line))

    # -- the run ------------------------------------------------------------------------------
    def run(self, seconds: float) -> None:
        self.run_faults(self._during(seconds))

    def _during(self, seconds: float) -> Iterator[Fault]:
        """Yield all kinds of faults in turn, with pauses in which packs and collections run."""
        end, kinds = time.monotonic() + seconds, list[Fault]()
        while time.monotonic() < end:
            if not kinds:
                kinds = [self.lost_disk, self.lost_machine, self.outage, self.unmounted_disk,
                         self.rot, self.rot, self.lost_disk, self.lost_admin]
                self.rnd.shuffle(kinds)
            yield kinds.pop()
            self._pass(self.rnd.uniform(0, 4) * self.period)

    def run_faults(self, faults: Iterable[Fault]) -> None:
        self._begin()
        for fault in faults:
            machine = self.rnd.randrange(len(self.cluster.storages))
            name = fault.__name__.replace('_', ' ')
            self.say('%s, on machine %d' % (name, machine + 1))
            self.counts['faults'] += 1
            fault(machine)
            self._require('the status is OK', self._problems)
            self.bank.wait_everybody()
            packed = self.cluster.describe().table.packed
            history = time.time() - time_of(packed) if packed else time.monotonic() - self._began
            assert history < OLDEST, 'the history is %.0f s long' % history
            self.say('  OK; %d transfers, %.0f s of history' % (sum(self.bank.counts()), history))
        self._end()

    def _begin(self) -> None:
        cluster = self.cluster
        cluster.start()
        cluster.wait_running()
        for setting in ('keep-history 0 -y', 'collect-every %ds' % (2 * self.period - 1),
                        'check-every %ds' % (2 * self.period), 'rebuild-after %ds' % self.period):
            said, status = cluster.ctl('set', *setting.split())
            assert status == 0, said
            self.say('neoctl set ' + setting)
        self._commands = self._logged(r'ordered by A')
        self.bank: Any = Bank(cluster, self.seed, archive)
        self.backup = self._neobackup(cluster, 'backup', '--follow')
        self.bank.wait_transfers(30)

    def _neobackup(self, cluster: Any, name: str, option: str) -> Any:
        return cluster.process(name, 'neo.scripts.neobackup', self._backups, option,
                               '-m', cluster.masters, '-c', cluster.name)

    def _logged(self, pattern: str) -> list[str]:
        return [found for master in self.cluster.master_daemons
                for found in re.findall(pattern, master.log())]

    # -- waiting ------------------------------------------------------------------------------
    def _check_processes(self) -> None:
        self.cluster.check()
        for process in self.backup, *self.bank.clients:
            assert process.runs or not process.started, process.tail(20)

    def _pass(self, seconds: float) -> None:
        poll(self._check_processes, seconds, TICK)

    def _require(self, what: str, obstacle: Callable[[], object],
                 seconds: float = DEADLINE) -> None:
        found: object = 'the admin node does not answer'

        def is_over() -> bool:
            nonlocal found
            self._check_processes()
            with suppress(NoAnswer):
                found = obstacle()
            return not found
        assert poll(is_over, seconds, TICK), 'not within %.0f s: %s: %s\n%s' % (
            seconds, what, found, self.cluster.ctl('print', 'summary')[0])

    def _problems(self) -> object:
        description = self.cluster.describe()
        status, text = health.check(description)
        if status:
            return text
        table = PartitionTable.unpack(description.table)
        storages = [it.address.port for it in description.nodes if it.kind == NodeKind.STORAGE]
        started = [int(it.address.rpartition(':')[2]) for it in self.cluster.storages]
        return (sorted(storages) != sorted(started) or any(table.rebuild) or any(
            len(cells) != table.replicas + 1 for cells in table.rows)) and table

    def _await_redundancy(self, lost: str) -> None:
        """Wait until all partitions have all their copies without this storage."""
        def lacking() -> object:
            description = self.cluster.describe()
            if description.table is None:
                return description.reason or 'no primary'
            table = PartitionTable.unpack(description.table)
            running = {it.id for it in description.nodes if it.state == NodeState.RUNNING} - {lost}
            return any(len(running.intersection(ids)) <= table.replicas
                       for ids in table.readable) and table
        self._require('the redundancy is restored', lacking)
        seconds = time.monotonic() - self._lost_at
        self.longest = max(self.longest, seconds)
        self.say('  all copies exist again without %s, after %.1f s' % (lost, seconds))

    # -- faults -------------------------------------------------------------------------------
    def _kill(self, machine: int, with_master: bool = False) -> str:
        """Return the id of the storage."""
        cluster, storage = self.cluster, self.cluster.storages[machine]
        id: str = next(it.id for it in cluster.describe().nodes if it.name == storage.name)
        cluster.kill(storage, *cluster.master_daemons[machine:machine + with_master])
        self._lost_at = time.monotonic()
        return id

    def _files(self, machine: int) -> list[Path]:
        return list(self.cluster.directory.glob(self.cluster.databases[machine].name + '*'))

    def _erase(self, machine: int) -> None:
        for path in self._files(machine):
            remove(path)

    def lost_disk(self, machine: int) -> None:
        id = self._kill(machine)
        self._erase(machine)
        self._pass(self.rnd.uniform(0, 1.5) * self.period)
        self.cluster.start()
        self._await_redundancy(id)

    def lost_machine(self, machine: int) -> None:
        id = self._kill(machine, with_master=True)
        self._erase(machine)
        for path in self.cluster.directory.glob('master%d.state*' % (machine + 1)):
            path.unlink()
        self._await_redundancy(id)
        self.bank.wait_everybody()
        self.cluster.start()

    def outage(self, machine: int) -> None:
        id = self._kill(machine, with_master=self.rnd.random() < .3)
        if self.rnd.random() < .5:
            self._await_redundancy(id)
        self._pass(self.rnd.uniform(0, 1.5) * self.period)
        self.cluster.start()

    def unmounted_disk(self, machine: int) -> None:
        self._kill(machine)
        hidden = self.cluster.directory / 'unmounted'
        hidden.mkdir(exist_ok=True)
        for path in self._files(machine):
            shutil.move(path, hidden)
        self.cluster.start()
        self._pass(self.rnd.uniform(.5, 2) * self.period)
        self.cluster.storages[machine].kill()
        self._erase(machine)
        for path in hidden.iterdir():
            shutil.move(path, self.cluster.directory)
        self.cluster.start()

    def lost_admin(self, machine: int) -> None:
        self.cluster.admin.kill()
        self._pass(self.rnd.uniform(0, self.period))
        self.cluster.start()

    def rot(self, machine: int) -> None:
        """Damage old receipts, and the metadata of old transactions, in a stopped storage."""
        description = self.cluster.describe()
        table, id = PartitionTable.unpack(description.table), self._kill(machine)
        place = table.placement
        with closing(sqlite3.connect(self.cluster.databases[machine])) as database, database:
            receipts = database.execute('SELECT oid, tid FROM obj WHERE tid < ? AND INSTR(data, ?)',
                                        (description.last_tid, archive.RECEIPT.encode())).fetchall()
            records = [it for it in receipts if id in table.readable[place.of_oid(it[0])]]
            tids = [tid for _, tid in receipts if id in table.readable[place.of_tid(tid)]]
            database.executemany('UPDATE obj SET data = ? WHERE oid = ? AND tid = ?', [
                (ROTTEN, *it) for it in self.rnd.sample(records, min(3, len(records)))])
            database.executemany('UPDATE trans SET user = ? WHERE tid = ?', [
                (ROTTEN, tid) for tid in self.rnd.sample(tids, min(1, len(tids)))])
        count = self._rotten(machine)
        self.cluster.start()
        self._require('the status is OK', self._problems)
        passes = len(self._logged(PASS_BEGINS))
        self._require('a whole pass of check-every',
                      lambda: len(self._logged(PASS_BEGINS)) < passes + 2)
        self._kill(machine)             # a running storage has locked its database
        assert not self._rotten(machine), 'check-every has left rotten records'
        self.cluster.start()
        self.counts['repaired records'] += count
        self.say('  %d rotten records are repaired' % count)

    def _rotten(self, machine: int) -> int:
        with closing(sqlite3.connect(self.cluster.databases[machine])) as database:
            return int(database.execute(
                'SELECT (SELECT COUNT(*) FROM obj WHERE data = ?1)'
                ' + (SELECT COUNT(*) FROM trans WHERE user = ?1)', (ROTTEN,)).fetchone()[0])

    # -- the end ------------------------------------------------------------------------------
    def _end(self) -> None:
        cluster = self.cluster
        self.bank.stop()
        logs = [[tuple(map(int, line.split())) for line in log.read_text().splitlines()]
                for log in self.bank.logs]
        for log in logs:                # a client would repeat the number of a lost transfer
            assert all(one[0] < other[0] for one, other in zip(log, log[1:])), log
        last, transfers = max(log[-1][1] for log in logs), [log[-1][0] for log in logs]
        self._verify(cluster, transfers)
        self._require('the backup has the last transfer', lambda: self._backed_up() < last)
        self.backup.kill()
        with Cluster(admin=True, mysql=()) as restored:
            restore = self._neobackup(restored, 'restore', '--restore')
            assert restore.wait(10 * DEADLINE) == 0, restore.log()
            self._verify(restored, transfers)
        self.say('the cluster and its restored backup have all %d transfers' % sum(transfers))
        self._require('the status is OK', self._problems)
        self._require('packs and collections come to rest', self._work, 3 * DEADLINE)
        assert self._logged(r'ordered by A') == self._commands, 'somebody has sent a command'
        cluster.kill(*cluster.master_daemons)       # so that no copy is marked as out of date
        cluster.terminate()
        check_copies(cluster)
        self._check_chunks([tid for log in logs for number, tid in log
                            if number % archive.BLOB_EVERY == 1])
        self._report()

    def _check_chunks(self, writes: list[int]) -> None:
        """Only the current blobs, and those of recent `writes`, may still have their contents."""
        left: set[tuple[int]] = set()
        for path in self.cluster.databases:
            with closing(sqlite3.connect(path)) as database:
                left.update(database.execute('SELECT DISTINCT oid FROM obj WHERE oid >= ?',
                                             (CHUNKS,)))
        recent = sum(time_of(tid) > time_of(max(writes)) - OLDEST for tid in writes)
        assert len(left) <= archive.BLOB_CHUNKS * (bank.CLIENTS + recent), len(left)
        self.say('%d of %d blob chunks are left' % (len(left), archive.BLOB_CHUNKS * len(writes)))

    def _backed_up(self) -> int:
        backup = self.cluster.describe().backup
        return int(backup.last.tid) if backup and backup.last else 0

    @staticmethod
    def _verify(cluster: Any, transfers: list[int]) -> None:
        with closing(ZODB.DB(cluster.client(read_only=True))) as db, closing(db.open()) as opened:
            bank.check(opened.root())
            for client, count in enumerate(transfers):
                archive.check(opened.root(), client, count)

    def _work(self) -> object:
        description = self.cluster.describe()
        figures = {it.name: it.value for policy in description.policies for it in policy.figures}
        return (figures.get('collect_running') or figures.get('collect_spared_objects')
                or (pack_state(description) or {}).get('state', 'done') != 'done') and figures

    def _report(self) -> None:
        counts = self.counts
        for name, pattern in {'rebuilds': 'rebuilding the copies', 'replacements': 'has replaced',
                              'passes of check-every': 'the pass is complete'}.items():
            counts[name] = len(self._logged(pattern))
        counts['collected objects'] = sum(map(int, self._logged(r'(\d+) objects removed')))
        self.say(', '.join(['%d %s' % (count, name) for name, count in counts.items()]))
        self.say('nothing lost, all copies equal, no command sent; a lost storage was made up for'
                 ' within %.1f s' % self.longest)
