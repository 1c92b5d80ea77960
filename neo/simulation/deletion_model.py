"""A model of deletion in a bucket, explored at random (docs/design/buckets.md).

Every actor is a generator, which may be paused at each `yield` for any length of time.  All upload
the same content.  A request to the store may be retried, and its first attempt may arrive at any
later time.  The invariant: no site and no backup refers to an object that is missing.

Clocks play no part, with one exception: a clone is noticed only if each copy of the cluster begins
a round within the grace period.  Change the rules only together with
jobs/bucket_deletion/round.py.
"""
from collections.abc import Generator, Iterator
from copy import deepcopy
from dataclasses import dataclass, field
from heapq import heappop, heappush
from itertools import count
from random import Random
from typing import Any, TypeVar

T = TypeVar('T')
Steps = Generator[None, None, T]
Key = int                       # the generation: there is only one content
List = dict[Key, tuple[int, int]]       # the marker, and the round that sealed it, or 0

# What each planted fault does, and the features of the runs that can show it.
PLANTS = {
    'barrier': ('no wait for open transactions', ''),
    'marked': ('marked objects are reused', ''),
    'listing': ('a listing is trusted', ''),
    'rescan': ('no scan after the marker', ''),
    'term': ('a failover keeps transactions', 'failover'),
    'retry': ('markers go after a retry', 'late'),
    'marker': ('all rounds share one marker', 'late'),
    'overlap': ('a stopped round commits', 'failover late'),
    'standby': ('a standby is not pinned', 'standby'),
    'pack': ('a standby confirms before its pack', 'standby'),
    'generation': ('a standby uploads to a marked key of an old generation',
                   'standby takeover late'),
    'previous': ('the previous owner is not pinned', 'standby takeover'),
    'in-flight': ('a backup omits references that it has read, but not written', 'backup'),
    'ahead': ('a backup gets ahead of its standby', 'standby backup'),
    'clone': ('a clone is not noticed', 'clone'),
    'lone': ('the only readable copy is trusted', 'outage'),
    'stand-in': ('a round outlasts the loss of the second copy', 'outage'),
}
FEATURES = 'failover', 'late', 'standby', 'takeover', 'backup', 'clone', 'revert', 'outage'
GRACE = 2                       # ticks, with clones


class Violation(Exception):
    pass


@dataclass(eq=False)
class Site:
    id: int
    generation: int = 0
    round: int = 0              # the last one that was committed
    revisions: dict[int, Key] = field(default_factory=dict)     # by transaction
    open: dict[int, int] = field(default_factory=dict)          # the generation of each transaction
    standbys: dict[int, int] = field(default_factory=dict)      # and the round each has confirmed
    upstream: 'Site | None' = None
    epoch: int = 0
    term: int = 0
    stops: int = 0              # how often the loss of a copy has stopped its round
    checked: int = -1           # the tick in which it last looked for a twin
    lost: set[Key] = field(default_factory=set)                 # before it was reverted
    lacks: set[int] | None = None       # None, or what the only readable copy has silently lost


class Model:

    def __init__(self, seed: int, fault: str = '') -> None:
        rnd = self.rnd = Random(seed)
        self.fault, self.ids = fault, count(1)
        self.features = set(PLANTS[fault][1].split() if fault else
                            [feature for feature in FEATURES if rnd.random() < .5])
        if 'takeover' in self.features:
            self.features.discard('clone')      # only a clone of the owner is noticed
        self.pauses = rnd.choice([.02, .1, .3])
        self.trace: list[str] = []
        self.now, self.tick, self.deleted = 0.0, 0, 0
        self.queue: list[tuple[float, int, Iterator[None]]] = []
        # The store.
        self.objects: set[Key] = set()
        self.markers: set[tuple[Key, int]] = set()
        self.lists: dict[int, tuple[int, list[int], List]] = {}     # cluster, recent rounds, list
        self.announced: set[tuple[int, int]] = set()                # round, cluster
        self.pins: dict[Any, tuple[int, set[Key]]] = {1: (0, set())}
        self.owner = 1, 0                                           # cluster, epoch
        # For the oracle and the clock.
        self.doomed: set[Key] = set()
        self.sealed_at: dict[int, int] = {}
        self.backup: set[Key] = set()
        self.sites: list[Site] = []
        self.add(Site(1))
        for name in sorted(self.features - {'late', 'takeover'}):
            self.start(getattr(self, '_' + name)())

    def run(self, steps: int = 1500) -> int:
        """Return the number of deletions.  Raises Violation."""
        for _ in range(steps):
            self.now, _, actor = heappop(self.queue)
            if next(actor, self) is not self:
                self.start(actor)
            for site in self.sites:
                if lost := {*site.revisions.values()} - self.objects - site.lost:
                    raise Violation('site %d has lost %s' % (site.id, lost))
            if lost := self.backup - self.objects:
                raise Violation('the backup has lost %s' % lost)
        return self.deleted

    def start(self, actor: Iterator[None], delay: float = 0) -> None:
        mean = 60 if self.rnd.random() < self.pauses / 4 else 1
        heappush(self.queue, (self.now + delay + self.rnd.expovariate(1 / mean), next(self.ids),
                              actor))

    def add(self, site: Site) -> None:
        self.sites.append(site)
        for actor in self._application, self._primary:
            self.start(actor(site))

    def sleep(self, steps: int) -> Steps[None]:
        for _ in range(self.rnd.randint(1, steps)):
            yield

    def note(self, site: Site, text: str, *values: Any) -> None:
        self.trace.append('%7.1f site %d: %s' % (self.now, site.id, text % values))

    def request(self, effect: Any, *values: Any) -> Steps[bool]:
        """Return whether the store has answered the first attempt."""
        def arrive() -> Steps[None]:
            effect(*values)
            self.trace.append('%7.1f a late request: %s%s' % (self.now, effect.__name__, values))
            yield
        yield
        is_retried = 'late' in self.features and self.rnd.random() < .4
        if is_retried:
            self.start(arrive(), self.rnd.expovariate(1 / 80))
        effect(*values)
        return not is_retried

    # -- applications -----------------------------------------------------------------------------
    def _application(self, site: Site) -> Steps[None]:
        while site in self.sites:
            yield from self.sleep(25)
            if site.upstream is None and site.revisions and self.rnd.random() < .7:
                self.note(site, 'packs')
                site.revisions = {tid: key for tid, key in site.revisions.items()
                                  if self.rnd.random() < .1}
            elif site.upstream is None:
                self.start(self._transaction(site))

    def _transaction(self, site: Site) -> Steps[None]:
        id, generation = next(self.ids), site.generation
        site.open[id] = generation
        yield
        listed = set(self.objects)
        yield
        marked = set() if self.fault == 'marked' else {key for key, _ in self.markers}
        listed -= marked
        key = self.rnd.choice(sorted(listed)) if listed else None
        yield
        if key is None or key not in self.objects and self.fault != 'listing':
            key = next(number for number in count(generation)
                       if number not in marked or self.fault == 'generation')
            yield from self.request(self.objects.add, key)
        self.note(site, 'transaction %d of generation %d uses %d', id, generation, key)
        yield from self.sleep(4)
        if site.open.pop(id, None) is not None and self.rnd.random() < .6 and not site.upstream:
            site.revisions[id] = key
            self.note(site, 'transaction %d is committed', id)

    # -- rounds -----------------------------------------------------------------------------------
    def _primary(self, site: Site) -> Steps[None]:
        while site in self.sites:
            yield
            if site.upstream is None:
                term, id = site.term, next(self.ids)
                site.generation = id
                while term == site.term and self.fault != 'barrier' and any(
                        opened not in (id, -1) for opened in site.open.values()):
                    yield
                ended: list[bool] = []
                if term == site.term:
                    self.start(self._worker(site, id, ended))
                while term == site.term and not ended:
                    yield

    def _worker(self, site: Site, id: int, ended: list[bool]) -> Steps[None]:
        if site.generation == id:
            yield from self._round(site, id, deepcopy(site.standbys), site.round, site.term)
        ended.append(True)

    def _round(self, site: Site, id: int, standbys: dict[int, int], previous: int,
               term: int) -> Steps[None]:
        tick, stops = self.tick, site.stops
        is_held = site.lacks is not None and self.fault != 'lone'
        if self.owner[1] < site.epoch:
            self.pins.setdefault(site.id, (0, set()))
            if self.fault == 'previous':
                self.pins.pop(self.owner[0], None)
            yield from self.request(setattr, self, 'owner', (site.id, site.epoch))
        if self.owner[0] != site.id:
            return
        for standby, round in standbys.items():
            if standby != site.id and (round or standby not in self.pins):
                yield from self.request(self.pins.__setitem__, standby, (round, set()))
        cluster, recent, before = self.lists.get(previous, (0, [], {}))
        if cluster != site.id:
            recent, before = [previous], {}
        announced, has_twin = set(self.announced), self._has_twin(site, recent)
        if has_twin:
            self.pins['twin'], recent, before = (0, set()), [], {}
        site.checked = tick
        yield
        referenced = {key for tid, key in site.revisions.items() if tid not in (site.lacks or ())}
        yield
        marker = 0 if self.fault == 'marker' else (
            8 * (previous or id) + site.id)
        entries: List = {}
        for key in sorted(self.objects):
            if key in before and (key, before[key][0]) in self.markers and (
                    key not in referenced or self.fault == 'rescan'):
                entries[key] = before[key][0], before[key][1] or id
            elif key not in referenced and not has_twin and not is_held and key != id:
                entries[key] = marker, 0
        obsolete = [(key, mark) for key, mark in self.markers if entries.get(key, [None])[0] != mark
                    and mark in (marker, before.get(key, [None])[0])]
        for key in [key for key in entries if not entries[key][1]]:
            yield from self.request(self.markers.add, (key, marker))
        recent = [id, *recent]
        self.sealed_at[id] = self.tick
        ripe = [] if is_held else (yield from self._ripe(site, recent, entries))
        self.lists[id] = site.id, recent, {key: entry for key, entry in entries.items()
                                           if key not in ripe}
        yield
        if self.fault != 'overlap' and (
                (site.generation, site.term, site.standbys.keys()) != (id, term, standbys.keys())):
            return
        if site.stops != stops:
            return
        site.round = id
        self.doomed.update(ripe)
        self.note(site, 'round %d condemns %s, deletes %s', id, entries, ripe)
        yield
        self.announced.add((id, site.id))
        yield
        if ripe and self._has_twin(site, recent):
            return
        for key in ripe:
            self.deleted += 1
            if (yield from self.request(self.objects.discard, key)) or (
                    self.fault == 'retry'):
                yield from self.request(self.markers.discard, (key, entries[key][0]))
        for stale in obsolete:
            yield from self.request(self.markers.discard, stale)
        self.announced -= announced

    def _has_twin(self, site: Site, recent: list[int]) -> bool:
        return self.fault != 'clone' and any(
            cluster == site.id and round not in recent for round, cluster in self.announced)

    def _ripe(self, site: Site, recent: list[int], entries: List) -> Steps[list[Key]]:
        grace = GRACE if 'clone' in self.features else 0
        ripe = [key for key, (_, sealed) in entries.items()
                if sealed not in (0, recent[0]) and self.tick - self.sealed_at[sealed] >= grace]
        seen = {site.id}
        while ripe and (names := [name for name in self.pins if name not in seen]):
            seen.update(names)
            for name in names:
                yield
                round, needs = self.pins.get(name, (recent[0], set()))
                ripe = [key for key in ripe if key not in needs and round in recent
                        and entries[key][1] <= round]
        return ripe

    # -- features ---------------------------------------------------------------------------------
    def _outage(self) -> Steps[None]:
        """The second copy is away for a while, and the first one lacks some revisions."""
        while True:
            yield from self.sleep(self.rnd.choice([10, 100]))
            site = self.rnd.choice(self.sites)
            site.lacks = {tid for tid in site.revisions if self.rnd.random() < .7}
            self.note(site, 'has one copy, which lacks %s', site.lacks)
            if self.fault != 'stand-in':
                site.stops += 1
            yield from self.sleep(100)
            site.lacks = None

    def _failover(self) -> Steps[None]:
        """End a term.  Its worker and its clients do not notice."""
        while True:
            yield from self.sleep(40)
            site = self.rnd.choice(self.sites)
            self.note(site, 'fails over')
            site.term += 1
            site.open = dict.fromkeys(
                site.open if self.fault == 'term' else (), -1)

    def _standby(self) -> Steps[None]:
        yield from self.sleep(50)
        there = self.sites[0]
        here = Site(2, upstream=there)
        self.add(here)
        while there in self.sites and here in self.sites:
            if self.fault != 'standby':
                there.standbys.setdefault(here.id, 0)
            yield from self.sleep(10)
            state = deepcopy((there.generation, there.round, there.standbys))
            here.revisions |= there.revisions
            kept = set(there.revisions)
            if self.fault != 'generation' or self.rnd.random() < .3:
                here.generation = state[0]
            here.round, here.standbys = state[1], dict.fromkeys(state[2], 0)
            if self.fault != 'pack' or self.rnd.random() < .3:
                yield from self.sleep(30)
                here.revisions = {tid: key for tid, key in here.revisions.items() if tid in kept}
            yield
            if here.id in there.standbys:
                there.standbys[here.id] = state[1]
            if 'takeover' in self.features and self.rnd.random() < .3:
                self.note(here, 'is promoted, while site %d keeps running', there.id)
                here.upstream = None
                here.epoch = there.epoch + 1 if self.rnd.random() < .7 else here.epoch
                yield from self.sleep(200)
                if here.epoch > there.epoch:
                    here, there = there, here
                self.note(here, 'becomes a standby')
                here.upstream, here.term, here.open, here.revisions = there, here.term + 1, {}, {}

    def _backup(self) -> Steps[None]:
        yield from self.sleep(50)
        self.pins['backup'] = 0, set()
        while True:
            yield from self.sleep(8)
            source = self.rnd.choice(self.sites)
            if self.rnd.random() < .3:
                self.backup = set()     # it has expired
            elif self.fault == 'in-flight':
                self.start(self._write_backup({*source.revisions.values()}))
            else:
                yield from self._write_backup({*source.revisions.values()})
            for round, cluster in sorted(self.announced)[-1:]:
                confirmed = {pin[0] for name, pin in self.pins.items() if name in (1, 2)
                             and name != cluster and self.fault != 'ahead'} or {round}
                if len(confirmed) == 1:
                    yield from self.request(self.pins.__setitem__, 'backup',
                                            (confirmed.pop(), set(self.backup)))

    def _write_backup(self, read: set[Key]) -> Steps[None]:
        yield from self.sleep(10)
        self.backup = self.backup | read

    def _copy(self, site: Site) -> Site:
        return Site(site.id, site.generation, site.round, dict(site.revisions), {},
                    dict.fromkeys(site.standbys, 0), None, site.epoch, lost=set(site.lost))

    def _clone(self) -> Steps[None]:
        """Start a copy of the disks.  A tick passes once all copies have looked for a twin."""
        for step in count(-self.rnd.randint(1, 150)):
            yield
            if not step and self.sites[0].upstream is None:
                self.note(self.sites[0], 'is cloned')
                self.add(self._copy(self.sites[0]))
            if all(site.checked == self.tick for site in self.sites if site.id == self.owner[0]):
                self.tick += 1

    def _revert(self) -> Steps[None]:
        """Put an old copy of the disks back.  It lacks what has been deleted since."""
        yield from self.sleep(100)
        site, copy = self.sites[0], self._copy(self.sites[0])
        yield from self.sleep(100)
        if len(self.sites) == 1 and not self.features & {'standby', 'backup'}:
            self.note(site, 'is reverted')
            site.generation, site.open, copy.lost = -1, {}, set(self.doomed)
            site.upstream = copy        # it neither writes nor begins a round any more
            self.sites.remove(site)
            self.add(copy)


def explore(seeds: range, fault: str = '') -> tuple[int, list[str]]:
    """Return the number of deletions, and the trace of the first violation, if there is any."""
    deleted = 0
    for seed in seeds:
        model = Model(seed, fault)
        try:
            deleted += model.run()
        except Violation as violation:
            return deleted, [*model.trace, 'seed %d (%s): %s' % (
                seed, ', '.join(sorted(model.features)) or 'no features', violation)]
    return deleted, []
