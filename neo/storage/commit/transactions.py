"""Transactions on their way at one storage: stores, votes, locks (docs/architecture.md, "Life of a
transaction").

Plain state above the engine: no peers, no clock.  What has to be told to clients is collected in
`conflicts`, `votes`, `leased` and `in_the_way`, which the caller sends and empties.
"""
from ...cluster.ids import without_chunks
from ...protocol.limits import AMOUNTS, IMPORT_FACTOR
from ...protocol.types import Unfinished
from ..engine.interface import BrokenData
from .conflicts import CurrentTids
from .locks import Locks
from .transaction import (ENDED, LEASED, LOCKED, LOCKING, OPEN, RESERVED, VOTED, VOTING,
                          Transaction, rank_of)

NONE = -1                       # a serial that is never current
RECORD_OVERHEAD = 100           # bytes, roughly: what a record takes beside its data


class Transactions:

    def __init__(self, engine, amounts=AMOUNTS):
        self.engine = engine
        self.amounts = amounts
        # Voted for a primary that is lost: ttid -> Transaction.  They are not in `by_ttid`, and
        # `settle` ends them.
        self.kept = {}
        self.blind = None           # (placement, rows that are being filled), or None
        self.doubted = frozenset()  # rows that have become blind since `Blind` has begun to look
        self.written = 0            # bytes that clients have stored
        self._clear()

    def _clear(self):
        self.conflicts = {}         # Transaction -> [(oid, current tid)]
        self.votes = []             # (Transaction, request id) to be answered
        self.leased = {}            # an ordered set of Leases that have got all their locks
        self.in_the_way = []        # Transactions that have to give way
        self.by_ttid = {}
        self.locks = Locks()
        self.locked = {}            # ttid -> lowest tid: others may not know of them yet
        self.settled = set()        # those among them that a former primary had left
        self.refresh()

    def refresh(self):
        """The history has changed in other ways than by the locks of transactions."""
        self.current = CurrentTids(self.engine, self.amounts.current_tids)
        self.last_tid = self.engine.last_tid()

    def reset(self):
        """The primary is lost: keep what was voted, drop the rest.  What was locked is in the
        engine."""
        for txn in self.by_ttid.values():
            if txn.state is LOCKING:
                # The engine has shown nothing of it; it may go on when it is settled.
                txn.become(VOTED)
            if txn.state is VOTED:
                self.kept[txn.ttid] = txn
            elif txn.state not in (LOCKED, RESERVED):
                self.engine.forget(txn.ttid)
        for txn in self.kept.values():
            if txn.state is LOCKING:
                txn.become(VOTED)         # it was about to be settled
        self._clear()

    # -- what a former primary has left -------------------------------------------------------
    def unfinished(self):
        """`Unfinished`s, by ttid."""
        return sorted([Unfinished(*locked) for locked in self.engine.locked()]
                      + [Unfinished(ttid, None, None, ()) for ttid in self.kept])

    def next_oid(self):
        """No oid below this may be given again if what was voted is settled."""
        return 1 + max([max(without_chunks(txn.writes), default=-1)
                        for txn in self.kept.values()], default=-1)

    def settle(self, keep, placement):
        """Drop all of it but these `Unfinished`s.  Returns those that are only voted here: each of
        them is locked by `prepare` and `lock_kept`, and then `settled` ends it."""
        keep = {kept.ttid: kept for kept in keep}
        for ttid, *_ in self.engine.locked():
            if ttid not in keep:
                self.engine.drop(ttid)
        told = dict(self.engine.told())
        for ttid, txn in list(self.kept.items()):
            # What was told here is in the history: its ttid was used again.
            if ttid not in keep or any(told.get(row, 0) >= keep[ttid].tid
                                       for row in keep[ttid].rows):
                self.engine.forget(ttid)
                del self.kept[ttid]
        for txn in self.kept.values():
            _, first, tid, rows = keep[txn.ttid]
            if not (txn.fits(first, tid)
                    and set(placement.of_oids(txn.writes)).issubset(rows)):
                self._empty(txn)
            txn.become(LOCKING)
            txn.be_locked_as(first, tid, rows)
        return sorted(self.kept.values(), key=lambda txn: txn.tid)

    def _empty(self, txn):
        """What its client has stored here is not what it has told the primary: nothing of it is
        kept.  It is locked all the same, so that these rows do not lack what others know was
        told."""
        self.engine.forget(txn.ttid)
        txn.in_engine = False
        txn.records.clear()
        txn.metadata = ()

    def lock_kept(self, txn):
        self._lock(txn)
        del self.kept[txn.ttid]

    def are_settled(self):
        """What is locked now is unlocked by the primary.  Which objects are in it is not known
        here: it is in the way of every read."""
        self.settled = {ttid for ttid, *_ in self.engine.locked()}
        self.locked = dict.fromkeys(self.settled, 0)
        self.refresh()

    def drop_kept(self):
        """The cluster runs without having settled what was voted here."""
        for ttid in self.kept:
            self.engine.forget(ttid)
        self.kept.clear()

    def reserve(self, txn):
        """Give a Reservation its locks.  Nobody else has them, as it held them before."""
        self.by_ttid[txn.ttid] = txn
        for oid in txn.oids():
            self.locks.take(oid, txn, oid not in txn.writes)

    def unlock_settled(self, ttid):
        """Returns whether there was one."""
        if ttid not in self.settled:
            return False
        self.settled.remove(ttid)
        del self.locked[ttid]
        self.engine.unlock(ttid)
        return True

    # -- stores ---------------------------------------------------------------------------
    def begin(self, ttid, client, precedence, ticket=None):
        txn = Transaction(ttid, client, precedence, ticket)
        self.by_ttid[ttid] = client.transactions[ttid] = txn
        return txn

    def promote(self, txn, precedence, ticket=None):
        """Move it ahead of the transactions that have a later precedence."""
        self.locks.promote(txn, txn.oids(), rank_of(precedence, txn.ttid, ticket))
        waiting, txn.waiting = sorted(txn.waiting), set()
        for oid in waiting:
            self._take(txn, oid, oid not in txn.writes)

    def store(self, txn, records, checks):
        """Ask for the locks; what is granted at once is compared with the current tids.  Returns
        whether the engine was given something."""
        if txn.state is VOTED:
            txn.become(OPEN)            # that vote was for what was stored before
        if records and records[0].tid is not None:      # and so in all of them: see claims
            txn.impose([record.tid for record in records])
        held, writes, size = txn.records, txn.writes, RECORD_OVERHEAD * len(records)
        locked = txn.locks()
        if len(records) + len(checks) > 1:
            self.current.look_up([record.oid for record in records if record.base is not None]
                                 + [oid for oid, _ in checks])
        for record in records:
            oid, base, imposed, _, _, data, _ = record
            held[oid if imposed is None else (oid, imposed)] = record
            if data is not None:
                size += len(data)
            if base is None and imposed is not None and oid in writes and writes[oid] is None:
                continue                # an earlier revision in this import has asked for the lock
            writes[oid] = base
            self._take(txn, oid, False)
        txn.size += size
        self.written += size
        for oid, serial in checks:
            if txn.checks.setdefault(oid, serial) != serial:
                txn.checks[oid] = NONE      # they can't both be current
            self._take(txn, oid, True)
        client = txn.client
        client.locked += txn.locks() - locked
        most = self.amounts.pending_in_memory * (IMPORT_FACTOR if txn.imposed else 1)
        pended = txn.size > min(most, self.amounts.client_in_memory // len(client.transactions))
        if pended:
            self.engine.pend(txn.ttid, list(txn.records.values()))
            txn.in_engine = True
            txn.records.clear()
            txn.size = 0
        if txn.vote is not None:
            # What was stored may have resolved the conflicts that it waits for.
            self._end_vote(txn)
        return pended

    def _take(self, txn, oid, shared):
        if txn.is_withdrawn:
            txn.waiting.add(oid)
            txn.conflicts.pop(oid, None)
        elif self.locks.take(oid, txn, shared):
            self._compare(txn, oid)
        else:
            txn.waiting.add(oid)
            txn.conflicts.pop(oid, None)
            holder = self.locks.holder(oid, txn)
            if holder is not None:
                txn.behind = holder.client.id
            for other in self.locks.in_the_way(oid, txn):
                # One that has its tid waits for nobody.
                if other.asked != other.round and other.tid is None:
                    other.asked = other.round
                    self.in_the_way.append(other)

    def _compare(self, txn, oid):
        """It has the lock: is the current revision the expected one?"""
        if self.blind is not None and (row := self.blind[0].of_oid(oid)) in self.blind[1]:
            # The data to tell are not here: who can read that row tells.
            txn.blind = txn.blind | {row}
            txn.conflicts.pop(oid, None)
            return
        try:
            current = self.current.in_conflict(txn, oid)
        except BrokenData as error:
            txn.trouble = error
            return
        if current is None:
            txn.conflicts.pop(oid, None)
        else:
            txn.conflicts[oid] = current
            self.conflicts.setdefault(txn, []).append((oid, current))

    # -- votes ----------------------------------------------------------------------------
    def vote(self, txn, request_id, metadata, size):
        """To be answered once all is granted.  `size` are the bytes of the metadata."""
        txn.become(VOTING)
        txn.vote, txn.metadata = request_id, metadata
        txn.client.described += size - txn.described
        self.written += size + RECORD_OVERHEAD
        txn.described = size
        imposed = [described.tid for described in metadata if described.tid is not None]
        if imposed:
            txn.impose(imposed)
        self._end_vote(txn)

    def _end_vote(self, txn):
        if txn.vote is None:
            if txn.state is LEASED and not txn.waiting:
                self.leased[txn] = None
            return
        if txn.trouble is None:
            if txn.waiting or txn.conflicts or txn.imposed and self.engine.hides(
                    min(txn.imposed), max(txn.imposed)):
                return
            txn.become(VOTED)
        self.votes.append((txn, txn.vote))
        txn.vote = None

    def cleaned(self):
        """Nothing is left any more of what was removed: imports may have waited for that."""
        for txn in [txn for txn in self.by_ttid.values() if txn.imposed]:
            self._end_vote(txn)

    def give_way(self, txn, round, withdraws=False):
        """What others wait for is asked for anew, and a vote that was given is undone.  One that
        `withdraws` gives up all its locks, until it gives way without that."""
        txn.round = round
        if txn.state is VOTED:
            txn.become(OPEN)
        wanted = self.locks.contended.keys()
        if withdraws or txn.is_withdrawn:
            wanted = set(txn.oids())
        txn.is_withdrawn = withdraws
        written, checked = sorted(wanted & txn.writes.keys()), sorted(wanted & txn.checks.keys())
        txn.waiting.clear()
        for oid in written + checked:
            txn.conflicts.pop(oid, None)
        self.conflicts.pop(txn, None)
        self.leased.pop(txn, None)
        if txn.conflicts:                       # its client waits for the answers of this round
            self.conflicts[txn] = list(txn.conflicts.items())
        self._release(txn, dict.fromkeys(written + checked))
        for oid in written:
            self._take(txn, oid, False)
        for oid in checked:
            self._take(txn, oid, True)
        self._end_vote(txn)

    # -- leases, which are only in the lock table -----------------------------------------
    def begin_lease(self, lease: Transaction) -> None:
        for oid in lease.oids():
            self._take(lease, oid, oid not in lease.writes)
        self._end_vote(lease)

    def end_lease(self, lease: Transaction) -> None:
        lease.become(ENDED)
        self.leased.pop(lease, None)
        self._release(lease, lease.oids())

    # -- ends -----------------------------------------------------------------------------
    def forget(self, txn):
        """Drop one that is not locked."""
        assert txn.state is not LOCKED
        if txn.state is not RESERVED:
            self.engine.forget(txn.ttid)
        self._end(txn)

    def begin_lock(self, txn, first, tid, rows):
        """It gets its tid: from now on reads have to wait for it.  It is locked by `prepare`, as
        often as that is needed, and `lock`."""
        txn.become(LOCKING)
        txn.be_locked_as(first, tid, rows)
        self.locked[txn.ttid] = first
        self.last_tid = tid

    def prepare(self, txn, amount):
        """Do about `amount` rows of what `lock` would have to do; true if nothing is left of it."""
        return not txn.in_engine or self.engine.prepare_lock(txn.ttid, txn.first, txn.tid, amount)

    def lock(self, txn):
        """Put it into the history."""
        self._lock(txn)
        self.current.changed(txn.writes, None if txn.imposed else txn.tid)

    def _lock(self, txn):
        txn.become(LOCKED)
        self.engine.lock(txn.ttid, txn.first, txn.tid, txn.rows, txn.metadata,
                         list(txn.records.values()))
        txn.records.clear()
        txn.size = 0

    def unlock(self, txn):
        """Everybody knows it."""
        # First, so that reads need not wait if the engine has to wait for a locked database.
        del self.locked[txn.ttid]
        self.engine.unlock(txn.ttid)
        self._end(txn)

    def drop_locked(self, txn):
        """It was told to nobody, and will not be."""
        self.engine.drop(txn.ttid)
        del self.locked[txn.ttid]
        self.refresh()
        self._end(txn)

    def _end(self, txn):
        txn.become(ENDED)
        del self.by_ttid[txn.ttid]
        txn.client.transactions.pop(txn.ttid, None)
        txn.client.locked -= txn.locks()
        txn.client.described -= txn.described
        self.conflicts.pop(txn, None)
        self._release(txn, txn.oids())

    def _release(self, txn, oids):
        granted = self.locks.release_all(oids, txn)
        for oid, other in granted:
            other.waiting.discard(oid)
            self._compare(other, oid)
        for _, other in granted:
            self._end_vote(other)

    # -- rows that are being filled -------------------------------------------------------------
    def fill(self, placement, rows):
        """These are not compared with what is stored; others are, also such as were not before.
        What was found to differ from what is here may be right all the same: who knows tells.  And
        what was found to be the same there by now may differ from what was missed."""
        rows = frozenset(rows)
        new = rows.difference(self.blind[1]) if self.blind else rows
        self.doubted |= new
        for txn in self.by_ttid.values() if new else ():
            if txn.state is not RESERVED:
                txn.blind = txn.blind.union(
                    new.intersection(placement.of_oids(txn.oids())))
        self.blind = (placement, rows) if rows else None
        self.current = CurrentTids(self.engine, self.amounts.current_tids)
        for txn in [txn for txn in self.by_ttid.values() if txn.conflicts]:
            for oid in placement.within(txn.conflicts, rows):
                self._compare(txn, oid)
            self._end_vote(txn)

    def written_blindly(self):
        """Rows of which some transaction has a lock that was not compared with all there is."""
        return frozenset().union(*[txn.blind for txn in self.by_ttid.values()])

    def compare_again(self, txn, oids):
        """These were not compared when `txn` was given their locks, and can be now.  False: it has
        voted, and would not by what is here."""
        self.current.look_up(without_chunks(oids))
        if txn.state is VOTED:
            return all([self._is_current(txn, oid) for oid in oids])
        for oid in oids:
            if oid not in txn.waiting:      # else it is compared when it is granted
                self._compare(txn, oid)
        self._end_vote(txn)
        return True

    def _is_current(self, txn, oid):
        try:
            return self.current.in_conflict(txn, oid) is None
        except BrokenData:
            return False

    # -- what is in the way of reads ----------------------------------------------------------
    def locked_object(self, oid, before):
        """The ttid of a transaction of which it is not known yet whether a read of `oid` below
        `before` has to show it, or None."""
        if self.locks.held:
            for txn in self.locks.writers(oid):
                if txn.ttid in self.locked and txn.first < before:
                    return txn.ttid
        return min(self.settled, default=None) if self.settled else None

    def conceal_only(self, ttids):
        """Let reads wait for these transactions only, until `conceal_all`."""
        self._concealed = self.locked, self.settled
        self.locked = {ttid: tid for ttid, tid in self.locked.items() if ttid in ttids}
        self.settled = self.settled & ttids

    def reveal(self, ttid):
        """Let no read wait for this one either, whose `unlock` has to wait."""
        self.locked.pop(ttid, None)
        self.settled.discard(ttid)

    def conceal_all(self):
        self.locked, self.settled = self._concealed
        del self._concealed

    def locked_below(self, stop):
        """The ttid of one with any tid below `stop`, or None."""
        for ttid, tid in self.locked.items():
            if tid < stop:
                return ttid
        return None
