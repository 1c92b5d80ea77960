"""Current and past throughput and latency, derived from the primary's counters."""
from collections import Counter, deque
from collections.abc import Iterable
from itertools import zip_longest
from typing import Any, NamedTuple

from ..cluster.ids import utc
from ..cluster.monitoring.activity import INTERVAL, NONE, all_since, quantile, since
from ..protocol.limits import SLOW_OF_ALL
from ..protocol.packets import DescribeActivity
from ..protocol.types import Durations, SlowOperation, StorageActivity, Vitals

KEPT = 1800.0                   # seconds of history that are kept
RATES_OVER = 60.0               # … that rates cover …
QUANTILES_OVER = 300.0          # … and that latencies cover
GAP = 4 * INTERVAL              # a longer interval between two answers gives no sample
LOAD_OVER = 3                   # number of Vitals that a node's load covers: about 10 s
PERCENTILES = {'p50': .5, 'p99': .99}
Data = dict[str, Any]


class Sample(NamedTuple):
    """The activity of `seconds`, up to `time`."""
    time: float
    seconds: float
    commits: Durations
    reads: Durations
    conflicts: int
    written: int
    storages: tuple[StorageActivity, ...]
    downtime: float             # seconds for which the cluster did not serve
    slow: tuple[SlowOperation, ...] = ()        # also commits that failed, which are not counted

    def figures(self) -> Data:
        return {'time': round(self.time), **rates([self]), **times([self]),
                'downtime': short(self.downtime)}


class Activity:

    def __init__(self) -> None:
        self.latest: DescribeActivity.Answer | None = None      # from the current primary …
        self._answered = 0.0                                       # … and when
        self._slow: tuple[SlowOperation, ...] = ()              # from the last primary that had any
        self._samples: deque[Sample] = deque(maxlen=int(KEPT / INTERVAL))
        self._figures: deque[Data] = deque(maxlen=self._samples.maxlen)     # one per sample
        self._vitals: dict[str | None, list[Vitals]] = {}       # by id, of one process, in order
        self._unsampled: list[SlowOperation] = []               # not in a sample yet
        self._down_since: float | None = None                   # None: the cluster serves
        self._downtime = 0.0                                    # not in a sample yet
        self.disconnections: Counter[str] = Counter()           # by master or storage

    def set_serving(self, since: float, serves: bool) -> None:
        if not serves and self._down_since is None and self._samples:
            self._down_since = max(since, self._samples[-1].time)
        elif serves and self._down_since is not None:
            self._downtime += since - self._down_since
            self._down_since = None

    def record_outage(self, now: float) -> None:
        """Add an empty sample while there is no primary to ask, so that the charts drop to zero."""
        if self._samples:
            self._add(Sample(now, INTERVAL, NONE, NONE, 0, 0, (), self._pop_downtime(now)))

    def _pop_downtime(self, now: float) -> float:
        seconds, self._downtime = self._downtime, 0.0
        if self._down_since is not None:
            seconds, self._down_since = seconds + now - self._down_since, now
        return seconds

    def _add(self, sample: Sample) -> None:
        self._samples.append(sample)
        self._figures.append(sample.figures())

    def primary_lost(self) -> None:
        """Forget the counters: those of the next primary start from zero."""
        self.latest = None
        self._vitals = {}

    def record_vitals(self, nodes: Iterable[Vitals]) -> None:
        self._vitals = {new.node: [
            *[old for old in self._vitals.get(new.node, ())
              if old.uptime < new.uptime and old.processor <= new.processor], new][-LOAD_OVER:]
            for new in nodes}

    def process(self, id: str) -> Data:
        """Return the vitals of this daemon, with None for unknown values."""
        vitals = self._vitals.get(id)
        if not vitals:
            return dict.fromkeys(('version', 'uptime', 'load', 'memory', 'disk_free', 'disk_size'))
        first, last = vitals[0], vitals[-1]
        load = None if first is last else round(
            (last.processor - first.processor) / (last.uptime - first.uptime), 3)
        return {'version': last.release, 'uptime': last.uptime // 10 ** 6, 'load': load,
                'memory': last.memory, 'disk_free': last.disk_free, 'disk_size': last.disk_size}

    def record(self, now: float, answer: DescribeActivity.Answer) -> None:
        before, self.latest = self.latest, answer
        seconds, self._answered = now - self._answered, now
        if self._samples:
            # A client that was not polled for a long time also reports old operations.
            self._unsampled += [slow for slow in answer.slow if slow not in self._slow
                                and slow.time > self._samples[-1].time - RATES_OVER]
            del self._unsampled[:-SLOW_OF_ALL]
        self._slow = answer.slow or self._slow
        if before is not None and 0 < seconds <= GAP:
            previous = {storage.storage: storage for storage in before.storages}
            storages = tuple([_storage_since(previous[report.storage], report)
                              for report in answer.storages if report.storage in previous])
            self._add(Sample(
                now, seconds, all_since(before.commits, answer.commits),
                all_since(before.reads, answer.reads), since(before.conflicts, answer.conflicts),
                since(before.written, answer.written), storages, self._pop_downtime(now),
                tuple(self._unsampled)))
            self._unsampled = []

    def _last(self, seconds: float) -> list[Sample]:
        return [sample for sample in self._samples if sample.time > self._answered - seconds]

    def now(self) -> Data | None:
        if self.latest is None or not self._last(RATES_OVER):
            return None
        lately, longer = self._last(RATES_OVER), self._last(QUANTILES_OVER)
        downtime = short(sum([sample.downtime for sample in longer]))
        return {**rates(lately), **times(longer), 'downtime': downtime, 'storages': [
            {'id': storage.storage, **_storage(storage.storage, lately, longer)}
            for storage in self.latest.storages]}

    def slow(self) -> list[Data]:
        """Return the slow operations, newest first.  The page needs no login, so this leaves out
        the user and the description of a commit."""
        return [{'time': utc(slow.time), 'client': slow.client,
                 'seconds': short(slow.microseconds / 1e6),
                 'oid': None if slow.oid is None else '0x%016x' % slow.oid,
                 'class': slow.class_name, 'where': slow.where}
                for slow in sorted(self._slow, key=lambda slow: slow.time, reverse=True)]

    def history(self) -> Data:
        """Return a list for each figure, oldest first."""
        return {name: [figures[name] for figures in self._figures]
                for name in next(iter(self._figures), ())}


def _storage_since(before: StorageActivity, now: StorageActivity) -> StorageActivity:
    return StorageActivity(now.storage, since(before.objects, now.objects),
                           since(before.bytes, now.bytes), all_since(before.commits, now.commits))


# -- figures ----------------------------------------------------------------------------------
def rates(samples: list[Sample]) -> Data:
    """Return the rates per second."""
    seconds = sum([sample.seconds for sample in samples])
    given = [storage for sample in samples for storage in sample.storages]
    return {name: short(count / seconds) for name, count in {
        'commits': sum([sum(sample.commits.counts) for sample in samples]),
        'conflicts': sum([sample.conflicts for sample in samples]),
        'reads': sum([storage.objects for storage in given]),
        'bytes_written': sum([sample.written for sample in samples]),
        'bytes_read': sum([storage.bytes for storage in given])}.items()}


def times(samples: list[Sample]) -> Data:
    """Return the median, 99th percentile and maximum in seconds; None without operations."""
    parts = {**PERCENTILES, 'max': 1.0}         # a stall delays too few to move a percentile
    found = {**_quantiles('commit', [sample.commits for sample in samples], parts),
             **_quantiles('read', [sample.reads for sample in samples], parts)}
    for slow in [commit for sample in samples for commit in sample.slow]:
        name = 'commit_max' if slow.oid is None else 'read_max'
        found[name] = max(found[name] or 0, short(slow.microseconds / 1e6))
    return found


def _storage(id: str, lately: list[Sample], longer: list[Sample]) -> Data:
    given = [(sample.seconds, storage) for sample in lately for storage in sample.storages
             if storage.storage == id]
    seconds = sum([seconds for seconds, _ in given]) or 1.0
    commits = [report.commits for sample in longer for report in sample.storages
               if report.storage == id]
    return {'reads': short(sum([storage.objects for _, storage in given]) / seconds),
            'bytes_read': short(sum([storage.bytes for _, storage in given]) / seconds),
            **_quantiles('commit', commits)}


def _quantiles(name: str, durations: Iterable[Durations],
               parts: dict[str, float] = PERCENTILES) -> Data:
    by_bucket = zip_longest(*[part.counts for part in durations], fillvalue=0)
    total = Durations(tuple(map(sum, by_bucket)), 0)
    return {'%s_%s' % (name, label): quantile(total, part) for label, part in parts.items()}


def short(value: float) -> float:
    """Round to three significant digits."""
    return float('%.3g' % value)
