"""Decides when an admin node sends an alert about a problem, and about its resolution.

Brief problems, such as a restart, are not reported.  Flapping ones are reported ever less often.
"""
import re
from dataclasses import dataclass

from ..cluster import health, summary, wording_2_1
from ..cluster.partition_table import PartitionTable
from ..protocol.packets import DescribeCluster
from ..protocol.types import DiskShortage

LASTS = 30.0                    # seconds until a problem is reported
CONFIRMED = 5.0                 # ... if the primary has already observed it for a while
OVER = 60.0                     # seconds until its resolution is reported; doubled each time …
MOST_OVER = 3600.0              # … that the problem recurs before it is forgotten
LAGS = 600.0                    # seconds after which an incomplete copy is a problem

# Numbers, including a unit that changes with their magnitude.
FIGURES = re.compile(r'\d[\d.,:-]*( (bytes|[KMGT]iB)\b)?')
EXPECTED = 'filling', 'security'        # consequences of other problems, or intended

UNREACHABLE = 'unreachable'             # in a key, regardless of the peers that the text names

Key = tuple[str, str]


@dataclass
class Event:
    text: str
    changed: float              # when it appeared or disappeared
    active: bool = True
    reported: bool = False      # and its resolution was not
    times: int = 0              # how often it was reported
    expected: bool = False      # reported only along with others, and when resolved
    delay: float = LASTS
    about_disk: bool = False

    def is_due(self, now: float) -> bool:
        if self.active and self.expected:
            return False
        over = min(OVER * 2 ** (self.times - 1), MOST_OVER)
        return self.active != self.reported and now - self.changed >= (
            self.delay if self.active else over)


class Lags:
    """Finds running storages that make no progress, or whose copies have been missing for long.
    Rebalancing may take as long as it needs."""

    def __init__(self) -> None:
        # By storage: its progress and since when; since when partitions are short of its copies.
        self._progress_at: dict[str, tuple[tuple[int, int | None], float]] = {}
        self._missed: dict[str, float] = {}

    def check(self, now: float, description: DescribeCluster.Answer) -> dict[Key, str]:
        progress_at, missed, found = {}, {}, {}
        silenced = health.in_maintenance(description)
        for it in summary.filling(description):
            if it['state'] != 'RUNNING' or it['id'] in silenced:
                continue
            id, progress = it['id'], (it['rows'], it['bytes'])
            before, since = self._progress_at.get(id, (progress, now))
            progress_at[id] = progress, since if progress == before else now
            table = PartitionTable.unpack(description.table)
            if any(len(table.readable[partition]) <= table.replicas
                   for partition in table.out_of_date[id]):
                missed[id] = self._missed.get(id, now)
            if now - min(progress_at[id][1], missed.get(id, now)) >= LAGS:
                found[id, 'lags'] = '%s lags: it has not caught up within %d min' % (id, LAGS / 60)
        self._progress_at, self._missed = progress_at, missed
        return found


class Alerts:
    """`check` is called every few seconds."""

    def __init__(self) -> None:
        self._events: dict[Key, Event] = {}
        self._lags = Lags()

    def check(self, now: float, description: DescribeCluster.Answer) -> str | None:
        """Return the alert that is due, if any: a headline, followed by advice."""
        found = problems(description)
        if SERVES not in found:
            found.update(self._lags.check(now, description))
        disks = {info.id: disk for info in description.nodes
                 if (disk := info.disk or wording_2_1.disk_shortage(info.condition))}
        for key, text in found.items():
            event = self._events.setdefault(key, Event(text, now, expected=key[0] in EXPECTED))
            id, event.text = key[0], text
            event.about_disk = id in disks and text.removeprefix(id + ': ') in disks[id].text
            if key[1] == UNREACHABLE:
                event.delay = CONFIRMED
            if not event.active:
                event.active, event.changed = True, now
        # Maintenance resolves nothing that was reported, and cancels the alerts that are to come.
        silenced = health.in_maintenance(description)
        unsilenced = problems(description, silences=False) if silenced else found
        for key, event in list(self._events.items()):
            known = unsilenced if event.reported else found
            if event.active and key not in known and not _is_hidden(key[0], event, known, disks):
                event.active, event.changed = False, now
            if not event.active and not event.reported and now - event.changed >= MOST_OVER:
                del self._events[key]
        news = [event for event in self._events.values() if event.is_due(now)]
        if not news:
            return None
        beside = [event for event in self._events.values()
                  if event.expected and event.active and not event.reported]
        for event in news + beside:
            event.reported = event.active
            event.times += event.active
        return _text(description, news)


SERVES = health.SERVES, ''


def problems(description: DescribeCluster.Answer, silences: bool = True) -> dict[Key, str]:
    """Return the problems to report, by keys that do not depend on the numbers in their text."""
    found: dict[Key, str] = {}
    cut_off = health.unreachable(description)
    for about, text in health.problems(description, silences):
        if about.isupper():             # a node id: the node may have several problems
            for part in text.removeprefix(about + ': ').split('; '):
                what = UNREACHABLE if part == cut_off.get(about) else FIGURES.sub('', part)
                found[about, what] = text if part == text else '%s: %s' % (about, part)
        else:
            found[about, ''] = text
    return found


def _is_hidden(id: str, event: Event, found: dict[Key, str],
               disks: dict[str, DiskShortage]) -> bool:
    """Return whether a worse problem masks this one, so that it must not count as resolved: the
    cluster is not serving, the node is down, or its nearly full disk is now full."""
    return SERVES in found or health.DOWN % id in found.values() or (
        event.about_disk and id in disks and disks[id].full)


def _text(description: DescribeCluster.Answer, news: list[Event]) -> str:
    status, reason = health.check(description)
    texts = [event.text if event.active else 'over: ' + event.text for event in news]
    return '\n'.join(['%s: %s: %s' % (description.cluster, health.NAMES[status], '; '.join(texts)),
                      '', 'Now: ' + reason, *health.advice(description), ''])
