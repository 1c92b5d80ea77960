"""What an admin node tells people by itself: when something is wrong, and when it is over.

What comes and goes at once, as a restart does, is not told.  What comes and goes again and again is
told ever more rarely.
"""
import re
from dataclasses import dataclass

from ..cluster import health, summary, wording_2_1
from ..cluster.partition_table import PartitionTable
from ..protocol.packets import DescribeCluster
from ..protocol.types import DiskShortage

LASTS = 30.0                    # seconds until something is told
CONFIRMED = 5.0                 # ... if the primary has watched it for a while already
OVER = 60.0                     # seconds without it until that is told; twice as many each time …
MOST_OVER = 3600.0              # … that it comes back before it is forgotten
LAGS = 600.0                    # seconds after which a copy that is not complete is a problem

# Numbers, with the unit that they have at their present size.
FIGURES = re.compile(r'\d[\d.,:-]*( (bytes|[KMGT]iB)\b)?')
EXPECTED = 'filling', 'security'        # what follows from something else, or is wanted

UNREACHABLE = 'unreachable'             # in a key, whoever is named in the text

Key = tuple[str, str]


@dataclass
class Event:
    """Something that is wrong, or was."""
    text: str
    changed: float              # when it came, or went
    there: bool = True
    told: bool = False          # and not that it is over
    times: int = 0              # that it was told
    expected: bool = False      # told beside others only, and then that it is over
    delay: float = LASTS
    about_disk: bool = False

    def news(self, now: float) -> bool:
        """Is there something to be told?"""
        if self.there and self.expected:
            return False
        over = min(OVER * 2 ** (self.times - 1), MOST_OVER)
        return self.there != self.told and now - self.changed >= (
            self.delay if self.there else over)


class Lags:
    """Which copies lag: those of a storage that runs and gets no further with them, or that are
    missed for long.  Rows that only move may take as long as they need."""

    def __init__(self) -> None:
        # By storage: how far it was and since when; since when rows are short of its copies.
        self._stands: dict[str, tuple[tuple[int, int | None], float]] = {}
        self._missed: dict[str, float] = {}

    def look(self, now: float, description: DescribeCluster.Answer) -> dict[Key, str]:
        stands, missed, found = {}, {}, {}
        for it in summary.filling(description):
            if it['state'] != 'RUNNING':
                continue
            id, progress = it['id'], (it['rows'], it['bytes'])
            before, since = self._stands.get(id, (progress, now))
            stands[id] = progress, since if progress == before else now
            table = PartitionTable.unpack(description.table)
            if any(len(table.readable[row]) <= table.replicas for row in table.out_of_date[id]):
                missed[id] = self._missed.get(id, now)
            if now - min(stands[id][1], missed.get(id, now)) >= LAGS:
                found[id, 'lags'] = '%s lags: it has not caught up within %d min' % (id, LAGS / 60)
        self._stands, self._missed = stands, missed
        return found


class Alerts:
    """`look` is called every few seconds."""

    def __init__(self) -> None:
        self._events: dict[Key, Event] = {}
        self._lags = Lags()

    def look(self, now: float, description: DescribeCluster.Answer) -> str | None:
        """What is to be told now: a line, and then what to do; None: nothing."""
        found = problems(description)
        if SERVES not in found:
            found.update(self._lags.look(now, description))
        disks = {info.id: disk for info in description.nodes
                 if (disk := info.disk or wording_2_1.disk_shortage(info.condition))}
        for key, text in found.items():
            event = self._events.setdefault(key, Event(text, now, expected=key[0] in EXPECTED))
            id, event.text = key[0], text
            event.about_disk = id in disks and text.removeprefix(id + ': ') in disks[id].text
            if key[1] == UNREACHABLE:
                event.delay = CONFIRMED
            if not event.there:
                event.there, event.changed = True, now
        for key, event in list(self._events.items()):
            if event.there and key not in found and not _is_hidden(key[0], event, found, disks):
                event.there, event.changed = False, now
            if not event.there and not event.told and now - event.changed >= MOST_OVER:
                del self._events[key]
        news = [event for event in self._events.values() if event.news(now)]
        if not news:
            return None
        beside = [event for event in self._events.values()
                  if event.expected and event.there and not event.told]
        for event in news + beside:
            event.told = event.there
            event.times += event.there
        return _text(description, news)


SERVES = health.SERVES, ''


def problems(description: DescribeCluster.Answer) -> dict[Key, str]:
    """What people have to hear of, in words.  The key remains while numbers in the words change."""
    found: dict[Key, str] = {}
    cut_off = health.unreachable(description)
    for about, text in health.problems(description):
        if about.isupper():             # the id of a node, of which several things may be wrong
            for part in text.removeprefix(about + ': ').split('; '):
                what = UNREACHABLE if part == cut_off.get(about) else FIGURES.sub('', part)
                found[about, what] = text if part == text else '%s: %s' % (about, part)
        else:
            found[about, ''] = text
    return found


def _is_hidden(id: str, event: Event, found: dict[Key, str],
               disks: dict[str, DiskShortage]) -> bool:
    """Has something worse taken its place?  Without a cluster that serves, nobody knows what else
    is over; without a node, what was wrong with it."""
    return SERVES in found or health.DOWN % id in found.values() or (
        event.about_disk and id in disks and disks[id].full)


def _text(description: DescribeCluster.Answer, news: list[Event]) -> str:
    status, reason = health.check(description)
    told = [event.text if event.there else 'over: ' + event.text for event in news]
    return '\n'.join(['%s: %s: %s' % (description.cluster, health.NAMES[status], '; '.join(told)),
                      '', 'Now: ' + reason, *health.advice(description), ''])
