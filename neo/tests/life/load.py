"""Client processes that commit concurrently during faults, and what the model makes of that.

Their commits enter the model when they stop.  In the order of the tids, each attempt must have read
one version, and each commit must have changed only objects that nobody had changed since.
"""
import pickle
import signal
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, suppress
from typing import NamedTuple

from ZODB.utils import p64, u64

from ...local.process import Process, poll
from . import client
from .client import Attempt
from .model import Model, Objects, Violation, difference, references
from .sites import DEADLINE, Site

CLIENTS = range(3)


class Workload(NamedTuple):
    pause: float = 0            # seconds before each request
    relinks: bool = False       # garbage is linked again


BUSY, CALM, RELINKING = Workload(), Workload(pause=.15), Workload(relinks=True)


class Load:
    """Client n runs on machine n.  `packed` is the last tid up to which a pack was started."""

    def __init__(self, site: Site, workload: Workload, unique: Callable[[str], str]) -> None:
        self.site, self.workload, self._unique = site, workload, unique
        self.packed = 0
        self._killed: list[Process] = []
        self.clients = [self._start(number) for number in CLIENTS]

    def _start(self, number: int) -> Process:
        cluster, name = self.site.cluster, self._unique('client')
        for suffix in '.attempts', '.commits':
            (cluster.directory / (name + suffix)).touch()
        process: Process = cluster.process(
            name, client.__name__, cluster.masters, cluster.name, name, *self.workload,
            machine=cluster.machine(number + 1))
        return process

    def kill(self, number: int) -> None:
        """Kill a client, and start another one in its place."""
        self.clients[number].kill()
        self._killed.append(self.clients[number])
        self.clients[number] = self._start(number)

    def check(self) -> None:
        self.site.cluster.check()
        for process in self.clients:
            if not process.runs:
                raise Violation('crash', '%s: %s' % (process.name, process.tail(20)))

    def run_for(self, seconds: float) -> None:
        poll(self.check, seconds, .02)

    def counts(self, numbers: Iterable[int] = CLIENTS) -> list[int]:
        """Return how many commits were acknowledged to each of these clients."""
        return [len(_acknowledged(self.clients[number])) for number in numbers]

    def await_commits(self, count: int = 1, numbers: Iterable[int] = CLIENTS,
                      seconds: float = DEADLINE / 2) -> None:
        """Wait until each of these clients has committed so many more times."""
        before = self.counts(numbers)

        def have_committed() -> bool:
            self.check()
            return all(now >= then + count for now, then in zip(self.counts(numbers), before))
        if not poll(have_committed, seconds, .01):
            raise Violation('no progress', 'from %s to %s commits in %.0f s: %s\n%s' % (
                before, self.counts(numbers), seconds, [it.tail(1) for it in self.clients],
                self.site.ctl('print', 'summary')[0]))

    def stop(self, model: Model) -> int:
        """Stop the clients, add their commits to the model, and return how many there were."""
        self.await_commits()
        self.site.wait()
        for process in self.clients:
            process.signal(signal.SIGTERM)
        for process in self.clients:
            if process.wait():
                raise Violation('crash', '%s: %s' % (process.name, process.tail(20)))
        site = self.site
        attempts = {it.name: it for process in self._killed + self.clients
                    for it in _attempts(process)}
        commits = self._commits(attempts)
        _replay(site, model, attempts, commits)
        packed = site.cluster.describe().table.packed
        site.packed = max(site.packed, site.head.at(packed), key=lambda it: it.tid)
        self.packed = max(self.packed, packed)
        return sum(name in attempts for name in commits.values())

    def _commits(self, attempts: dict[str, Attempt]) -> dict[int, str]:
        """Return the names of all new transactions by their tids."""
        site = self.site
        acknowledged = {int(tid): name for process in self._killed + self.clients
                        for name, tid in map(str.split, _acknowledged(process))}
        in_doubt = {it.name for process in self._killed for it in list(_attempts(process))[-1:]}
        with closing(site.client(read_only=True)) as storage:
            stored = {u64(it.tid): it.description.decode()
                      for it in storage.iterator(p64(site.head.tid + 1))}
        packed = site.cluster.describe().table.packed
        for tid, name in acknowledged.items():
            if tid > packed and stored.get(tid) != name:
                raise Violation('lost', '%s was acknowledged as %#018x' % (name, tid))
        for tid, name in stored.items():
            if name in attempts and name not in in_doubt and acknowledged.get(tid) != name:
                raise Violation('not exactly once', '%s is also stored as %#018x' % (name, tid))
        return stored | acknowledged


def _acknowledged(process: Process) -> list[str]:
    return process.output.with_suffix('.commits').read_text().split('\n')[:-1]


def _attempts(process: Process) -> Iterator[Attempt]:
    with process.output.with_suffix('.attempts').open('rb') as file:
        with suppress(EOFError, pickle.UnpicklingError):    # a killed client may leave a part
            while True:
                yield pickle.load(file)


def _replay(site: Site, model: Model, attempts: dict[str, Attempt],
            commits: dict[int, str]) -> None:
    objects = dict(site.head.objects)
    counter = references(objects[0])['counter']
    by_snapshot = defaultdict(list)
    for attempt in attempts.values():
        by_snapshot[attempt.count_seen].append(attempt)

    def check_reads() -> int:
        value = objects[counter]
        assert isinstance(value, dict)
        for attempt in by_snapshot.pop(value['count'], []):
            _compare('mixed reads', attempt, pickle.loads(attempt.seen), objects)
        return int(value['count'])

    count = check_reads()
    for tid, name in sorted(commits.items()):
        if name not in attempts:
            site.head = model.add(site.head, tid, 'pack', {})
            continue
        attempt = attempts[name]
        seen = pickle.loads(attempt.seen)
        _compare('lost update', attempt, {
            oid: seen[oid] for oid in attempt.written if oid in seen and oid != counter}, objects)
        created = attempt.written.keys() - seen.keys()
        if reused := created & site.oids:
            raise Violation('oid reused', '%s hands out %#x again' % (site, min(reused)))
        site.oids |= created
        written = {**attempt.written, counter: {'name': 'counter', 'count': count + 1}}
        site.head = model.add(site.head, tid, name, written)
        site.head.is_concurrent = True
        objects.update(written)
        count = check_reads()
    if by_snapshot:
        raise Violation('state never existed', 'clients have counted %s' % sorted(by_snapshot))


def _compare(rule: str, attempt: Attempt, seen: Objects, objects: Objects) -> None:
    if wrong := difference(seen, {oid: objects.get(oid) for oid in seen}):
        raise Violation(rule, 'for %s, %s' % (attempt.name, wrong))
