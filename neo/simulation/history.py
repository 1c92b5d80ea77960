"""What clients were told, as it happened: the oracles compare it with what is there at the end."""

from collections import Counter
from copy import copy

from ..cluster.ids import term_of
from ..cluster.table.timelines import is_removed

OPEN, FINISHING = 'open', 'finishing'
COMMITTED, ABORTED, UNKNOWN = 'committed', 'aborted', 'unknown'


class Attempt:
    """One transaction that a client tried to commit, and how it ended as far as it knows."""

    __slots__ = ('number', 'client', 'kind', 'ttid', 'writes', 'checks', 'chunks', 'state', 'tid',
                 'imposed', 'wanted', 'began', 'told', 'collected', 'term', 'blobs')

    def __init__(self, number, client, kind):
        self.number = number
        self.client = client        # label of its process
        self.kind = kind            # of the workload
        self.ttid = None
        self.writes = {}            # oid -> (base, data); no data: it is deleted
        self.checks = {}            # oid -> serial
        self.chunks = {}            # of blobs: oid -> data
        self.blobs = {}             # of an import's first transaction: oid -> data of its chunks
        self.state = OPEN
        self.tid = None
        self.imposed = ()           # of an import: [(tid, {oid: data})]
        self.collected = set()      # oids of those that it deletes as garbage
        self.wanted = None          # the tid that it is to have
        self.began = None           # when *finish* was called
        self.told = None            # when it was answered with a tid
        self.term = 0               # in which it was committed, if it is an import

    def __repr__(self):
        return '%s %d of %s (ttid %s, tid %s, %s)' % (
            self.kind, self.number, self.client, self.ttid, self.tid, self.state)


class History:
    def __init__(self):
        self.attempts = []
        self.commits = Counter()    # by client
        self.loads = []             # (client, oid, before, tid, next tid, data); no data: no object
        self.latest = []            # of loads of what is current: (client, oid, the highest tid it
                                    # had heard of when it asked, tid or None, data)
        self.chunks = []            # of iterations: (client, start, stop, {tid: (ttid, oids)} or
                                    # None, {(tid, oid): data} or None)
        self.revisions = []         # of object histories: (client, oid, before, limit, tids)
        self.imported = {}          # imposed tid -> the attempt
        self.returned = set()       # of these, what was removed before
        self.heard = {}             # client label -> [(tid, oids or None)] as delivered to ZODB;
                                    # None: everything may have changed
        self.syncs = []             # (client, when it was asked, last tid)
        self.conflicts = []         # (attempt, oid, base, serial that is current instead)
        self.oids = {}              # oid -> client it was given to
        self.problems = []          # what was wrong at once
        self.suspects = []          # (before, the same): not if that snapshot was removed meanwhile
        self.missed = []            # (before, what was not found in that snapshot)
        self.backwards = []         # (client, tid, oids, what it had heard of before)
        self.lost = set()           # (oid, tid) of what some disk has lost without a trace, so that
                                    # who reads from there may not find it
        self.truncated = []         # tids to which an operator was told that all was brought back

    def attempt(self, client, kind):
        attempt = Attempt(len(self.attempts), client, kind)
        self.attempts.append(attempt)
        return attempt

    def given(self, oid, client):
        if oid in self.oids:
            self.problems.append('oid %d was given to %s and to %s'
                                 % (oid, self.oids[oid], client))
        self.oids[oid] = client

    def hears(self, client, tid, oids):
        heard = self.heard.setdefault(client, [])
        # Twice of one is no harm: as everything that has changed, and as an own one.
        if heard and heard[-1][0] > tid:
            self.backwards.append((client, tid, oids, heard[-1][0]))
        heard.append((tid, None if oids is None else frozenset(oids)))

    def told(self):
        """Tids of which anybody has heard."""
        tids = {attempt.tid for attempt in self.attempts}
        tids.update(tid for heard in self.heard.values() for tid, _ in heard)
        tids.update(tid for *_, tid in self.syncs)
        return tids

    def died(self, client):
        """A process is gone: nobody was told what became of its transactions in finish."""
        for attempt in self.attempts:
            if attempt.client == client:
                if attempt.state == FINISHING:
                    attempt.state = UNKNOWN
                elif attempt.state == OPEN:
                    attempt.state = ABORTED

    def without(self, cuts, back=()):
        """What of this is to be compared with a past from which these Cuts have removed something.
        Who had begun before may have seen some of both.  Of `back`, tids that are there again, it
        is not known who has seen them before and who since."""
        def gone(tid):
            return tid is not None and is_removed(cuts, tid)

        def seen(before):
            return bool(back) and gone(before - 1)
        left = copy(self)
        left.attempts = [_without(attempt, cuts) for attempt in self.attempts]
        left.imported = {tid: left.attempts[attempt.number]
                         for tid, attempt in self.imported.items()}
        # A removed revision may be read only in a removed snapshot.
        left.loads = [it for it in self.loads if not (
            (it[3] is None or gone(it[3])) and gone(it[2] - 1) or gone(it[4]) or seen(it[2]))]
        left.latest = [it for it in self.latest if it[3] is not None and not (
            gone(it[3]) or seen(it[2] + 1))]
        left.chunks = [(*place, _present(transactions, gone), records and {
            key: data for key, data in records.items() if not gone(key[0])})
            for *place, transactions, records in self.chunks
            if not any(place[1] <= tid < place[2] for tid in back)]
        left.revisions = [it for it in self.revisions if not (
            any(map(gone, it[-1])) or seen(it[2]))]
        left.heard = {client: [(tid, oids) for tid, oids in heard if oids is None or not gone(tid)]
                      for client, heard in self.heard.items()}
        left.backwards = [it for it in self.backwards if it[2] is not None or not gone(it[3])]
        left.syncs = [it for it in self.syncs if not gone(it[-1])]
        left.conflicts = [it for it in self.conflicts if not (gone(it[2]) or gone(it[3]))]
        left.suspects = [it for it in self.suspects if not gone(it[0] - 1)]
        left.missed = [it for it in self.missed if not gone(it[0] - 1)]
        return left

    def without_tids(self, tids):
        """The same without all that was told of these.  Their clients may have said that they have
        changed what they have not: then it is read again."""
        left = copy(self)
        left.loads = [(*it[:4], None if it[4] in tids else it[4], it[5]) for it in self.loads]
        left.chunks = [(*place, _present(transactions, tids.__contains__), records and {
            key: data for key, data in records.items() if key[0] not in tids})
            for *place, transactions, records in self.chunks]
        left.heard = {client: [it for it in heard if it[1] is None or it[0] not in tids]
                      for client, heard in self.heard.items()}
        left.syncs = [it for it in self.syncs if it[-1] not in tids]
        return left


def _present(transactions, gone):
    return transactions and {tid: it for tid, it in transactions.items() if not gone(tid)}


def _without(attempt, cuts):
    term = attempt.term if attempt.ttid is None else term_of(attempt.ttid)

    def gone(tid):
        return tid is not None and was_removed(cuts, tid, term)
    if not gone(attempt.tid) and not any(gone(tid) for tid, _ in attempt.imposed):
        return attempt
    attempt = copy(attempt)
    attempt.told = None
    if attempt.imposed:
        attempt.imposed = [it for it in attempt.imposed if not gone(it[0])]
    if not attempt.imposed and attempt.state == COMMITTED:
        attempt.state = UNKNOWN
    return attempt


def was_removed(cuts, tid, term):
    """Return whether a transaction of this term was removed.  Its tid may have come back."""
    return is_removed([cut for cut in cuts if not cut.term or term <= cut.term], tid)
