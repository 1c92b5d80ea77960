"""Packs: who orders them, and what may be gone because of them.

The metadata of transactions, pruned or not (pruning.py), shows what there was.  That is put back
for the oracles, and what is gone has to be exactly what the last pack removes.
"""
from ..client.exception import NEOStorageError, RequestRefused
from ..protocol.types import NO_PACK

PAUSE = 3.0                     # seconds between two orders, on average
# In refusals that may occur while nothing is wrong.  These packs take no turn, unlike a collector.
EXCUSED = 'is running', 'was reverted', 'another one took over', 'keep-history is'


class Packer:
    """Lets some client order a pack, from time to time, up to any transaction of which that has
    heard."""

    def __init__(self, sim, calm, rnd):
        self.sim, self.calm, self.rnd = sim, calm, rnd
        self.active = False
        self.collects = True            # may it say anything of what was collected?
        self.last = 0                   # up to where the last one was ordered

    def begin(self):
        self.active = True
        self._next()

    def _next(self):
        self.sim.world.scheduler.after(self.rnd.expovariate(1 / PAUSE), self._order)

    def _order(self):
        if self.active:
            applications = self.sim.applications
            application = applications[self.rnd.choice(sorted(applications))]
            if not application.process.dead:
                application.spawn(self._pack(application))
            self._next()

    def _pack(self, application):
        client, counts = application.client, self.sim.world.counts
        tids = [attempt.tid for attempt in self.sim.history.attempts[-300:]
                if attempt.tid is not None and attempt.tid <= client.heard]
        began = self.sim.world.now
        # Another one up to the same tid removes what was collected since.
        if self.last not in tids or self.rnd.random() < .5:
            self.last = self.rnd.choice(tids or [0])
        try:
            collected = self.rnd.choice([0, *tids])
            yield client.order_pack(self.last, collected if self.collects else 0)
            counts['packs'] += 1
        except RequestRefused as error:
            if not any(text in str(error) for text in EXCUSED):
                self.calm.failed(None, began, error)
            counts['packs refused'] += 1
        except NEOStorageError as error:
            self.calm.failed(None, began, error)


def put_back(history, past):
    """Add to a Past what is not there any more, as its transactions have written it: `past.packed`
    are the keys."""
    by_ttid = {attempt.ttid: attempt for attempt in history.attempts if attempt.ttid is not None}
    for tid, (ttid, oids) in past.transactions.items():
        for oid in oids:
            if (oid, tid) not in past.data and past.pack != NO_PACK:
                written = _written(history, by_ttid, tid, ttid)
                if oid in written:
                    past.packed.add((oid, tid))
                    past.data[oid, tid] = written[oid]
                    past.revisions.setdefault(oid, []).append(tid)
    for tids in past.revisions.values():
        tids.sort()


def _written(history, by_ttid, tid, ttid):
    """{oid: data} of a transaction."""
    attempt = history.imported.get(tid)
    if attempt is not None:
        return dict(attempt.imposed).get(tid, {})
    attempt = by_ttid.get(ttid)
    return {} if attempt is None else {
        oid: data for oid, (_, data) in attempt.writes.items()}


def is_packed_deletion(past, oid, tid):
    """Is it gone that this object was there once?"""
    return (oid, tid) in past.packed and past.data[oid, tid] is None


def packed(history, past):
    """Exactly that is gone which the last pack is about, once that has ended."""
    pack, collected, truncated = past.pack, {}, {}
    tids = {ttid: tid for tid, (ttid, _) in past.transactions.items()}
    for attempt in history.attempts:
        for oid in attempt.collected:
            if attempt.ttid in tids:        # its client may have died before it heard of that
                collected.setdefault(oid, set()).add(tids[attempt.ttid])
            elif attempt.tid is not None:       # an operator has removed it, maybe after a pack
                truncated[oid] = max(attempt.tid, truncated.get(oid, 0))
    for oid, tids in past.revisions.items():
        # What has collected an object may have been removed since.
        known = {tid for tid in collected.get(oid, ()) if tid <= pack.collected}
        doubtful = collected.get(oid, set()) - known
        floor = max(known.intersection(tids), default=0)
        for tid in tids:
            next = min([later for later in tids if later > tid and later not in doubtful],
                       default=pack.tid + 1)
            goes = (next <= pack.tid or tid < floor or tid <= pack.tid
                    and past.data[oid, tid] is None and tid not in doubtful)
            gone = (oid, tid) in past.packed
            if gone and not goes and tid >= max([truncated.get(oid, 0), *known]):
                yield 'object %d of %d is gone: %s, then %d' % (oid, tid, pack, next)
            elif goes and not gone:
                yield 'object %d of %d is there: %s, then %d' % (oid, tid, pack, next)
