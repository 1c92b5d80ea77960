"""*Finish*, and what became of it when the primary was lost meanwhile."""
from ...cluster.ids import without_chunks
from ...cluster.nodes.context import Context
from ...cluster.nodes.node import handles
from ...cluster.table.floor import waiting_text
from ...protocol import limits
from ...protocol.errors import ProtocolError
from ...protocol.packets import Finish, Invalidate, MayBeAhead, WhatBecameOf
from ...protocol.types import MAX_ID, ClusterState, ErrorCode, Imported, NodeKind
from ..cache.catching_up import CatchingUp
from ..core.operation import Operation, failed
from ..core.sites.in_doubt import Search
from ..exception import OutcomeUnknown, PrimaryLost, StoreAgain, TransactionFailed, exception_for
from .states import ENDED, FINISHING, VOTED


class Outcomes:
    """Own transactions in *finish*."""

    def __init__(self):
        # ttid -> its Finishing, from before *finish* is sent until its end is known: whoever
        # replaces this client finds here what it has to ask for.
        self.finishing = {}
        self.unknown = {}               # of these, those in which the primary was lost
        # Those of clients that this one replaces, for whoever waits for them.
        self.inherited = {}
        self._asked = set()             # of these, ttids that the present primary was asked about
        # How often the cluster was met with another history, or with an older copy of the same one:
        # what was read before that may never have been.
        self.era = 0

    def inherit(self, legacy):
        self.era = legacy.era
        self.inherited.update(legacy.settled)
        for ttid, oids, lowest, imposed, cluster_id in legacy.unsettled:
            operation = Finishing(ttid, oids)
            operation.lowest, operation.imposed, operation.cluster_id = lowest, imposed, cluster_id
            self.inherited[ttid] = self.finishing[ttid] = self.unknown[ttid] = operation

    def find_out(self, ttid):
        """What ends when it is known what became of a transaction of a client that was replaced."""
        operation = self.inherited.get(ttid)
        if operation is None:
            # Else it would have been found there.
            return failed(TransactionFailed('the client reconnected before the commit'))
        return operation

    def starting(self, client):
        for operation in self.unknown.values():
            client.operations.wait_for(client, operation)

    def lost(self, operation):
        """There will be no answer to its *finish*."""
        operation.era = self.era
        self.unknown[operation.ttid] = operation

    def primary_lost(self):
        self._asked.clear()

    def answerable(self, client):
        """Return the unknown ones that this site can decide.  The standby of a commit's site
        cannot: the commit may still reach it."""
        return [operation for operation in self.unknown.values()
                if operation.cluster_id == client.cluster_id
                or client.sites is None or client.sites.has_joined_writer(client)]

    def ask(self, client):
        """Ask the primary about those that are unknown."""
        if client.phase == ClusterState.RUNNING and client.waiting_partitions:
            # It gives no answer below the floor, and other threads must read meanwhile.
            if client.told.are_held:
                client.told.release()
                client.operations.resume_stalled(client)
        elif client.phase == ClusterState.RUNNING:
            for operation in self.answerable(client):
                ttid = operation.ttid
                if ttid not in self._asked:
                    self._asked.add(ttid)
                    if operation.cluster_id == client.cluster_id:
                        client.ask(client.primary, WhatBecameOf(ttid), Inquiry(ttid))
                    else:
                        Search(client, operation, self.known).begin(client)

    def ask_again(self, client, ttid):
        self._asked.discard(ttid)
        client.operations.retry_soon(client)

    def known(self, client, ttid, tid, doubt=''):
        operation = self.unknown.pop(ttid, None)
        self._asked.discard(ttid)
        if operation is not None:
            if doubt or tid is None and operation.lowest <= client.table.pruned:
                operation.cannot_be_known(
                    client, doubt or 'packs have removed the transaction metadata of that time')
            elif tid is None:
                operation.not_committed(client)
            else:
                tid = operation.imposed or tid      # a part of an import may have been pruned
                if not client.told.claim(tid, operation):
                    # Others may have been committed before it, which are not known here.
                    client.told.add(tid, None)
                    client.told.add(tid, without_chunks(operation.oids), operation)
                    if tid < client.heard:
                        # At the floor, ZODB may have heard of later ones.  This sets its tid back,
                        # so a snapshot that begins now may miss their invalidations.
                        client.told.add(client.heard, None)
                operation.succeed(client, tid)
            operation.settled(client)
        if not self.answerable(client):
            client.told.release()
            client.operations.resume_stalled(client)


class Finishing(Operation):
    """Result: the tid.  It is the context of its request too."""

    __slots__ = ('ttid', 'oids', 'transaction', 'internal', 'era', 'slowest', 'lowest', 'imposed',
                 'cluster_id')

    def __init__(self, ttid, oids, transaction=None):
        """`transaction` is None if another client has sent it, which this one replaces."""
        super().__init__()
        self.ttid = ttid
        self.oids = oids                # written, ascending
        self.transaction = transaction
        self.internal = transaction is not None and transaction.importing is not None
        self.era = 0                    # in which the primary was lost
        self.slowest = None, 0.0, None  # the storage that took longest, its seconds, and Spent
        self.lowest = 0                 # the lowest tid that it can get
        self.imposed = None             # the last tid of an import
        self.cluster_id = None          # to which it was sent

    def send(self, client):
        transaction, imports, oids = self.transaction, self.transaction.imports, self.oids
        if transaction.imposed is not None:
            imports = Imported(transaction.imposed, oids),
        self.imposed = imports[-1].tid if imports else None
        self.lowest = self.imposed or client.heard + 1
        self.cluster_id = client.cluster_id
        client.outcomes.finishing[self.ttid] = self
        transaction.become(FINISHING)
        client.operations.wait_for(client, self)
        if self.internal and transaction.importing.future:
            client.send(client.primary, MayBeAhead())
        client.ask(client.primary, Finish(
            self.ttid, transaction.table.key, () if imports else oids,
            tuple(sorted(transaction.checks)),
            transaction.ballots(client), imports), self)

    def not_committed(self, client):
        """The primary was lost before.  It can never be committed under this ttid, so it may be
        begun again."""
        message = 'the primary was lost before it committed this transaction'
        transaction = self.transaction
        if transaction is not None:
            transaction.error = PrimaryLost(message, self.era)
            self.fail(client, transaction.error)
        else:
            self.fail(client, TransactionFailed(message))

    def cannot_be_known(self, client, reason):
        """Fail for good, because the evidence is gone or ambiguous."""
        self.fail(client, OutcomeUnknown(
            'transaction %#x may or may not have been committed: %s. Check what it wrote before you'
            ' retry' % (self.ttid, reason)))

    def settled(self, client):
        """It is known what became of it, and so are all who have to know."""
        del client.outcomes.finishing[self.ttid]
        if self.transaction is not None:
            self.transaction.become(ENDED)
            client.forget_transaction(self.transaction)
            if self.transaction.promise is not None and self.transaction.error is None:
                client.promises.end(client, self.transaction.promise, self.transaction)

    def finished(self, client):
        transaction = self.transaction
        if self.error is None and transaction is not None:
            client.activity.written += transaction.size
            if not self.internal:
                seconds = client.now - self.since
                client.activity.commits.add(transaction.took + seconds)
                if transaction.took + seconds >= client.slow.after:
                    client.slow.commit(client, transaction, seconds, *self.slowest)
        elif transaction is not None and not self.internal:
            seconds = client.now - self.since
            if isinstance(self.error, StoreAgain):
                transaction.took += seconds     # it is begun again, and counted when that ends
            elif transaction.took + seconds >= client.slow.after:
                client.slow.commit(client, transaction, seconds, failure=(
                    'outcome unknown' if isinstance(self.error, OutcomeUnknown) else
                    'not committed'))
        if self.internal:
            transaction.importing.finish_ended(client, self)

    def lacks(self, client):
        return client.missing() if self.ttid in client.outcomes.unknown else ''

    def waits_for(self, client):
        if client.phase == ClusterState.RUNNING and client.waiting_partitions:
            return waiting_text(client.table, client.floor)
        if self.ttid in client.outcomes.unknown:
            return '%s, to find out whether transaction %#x was committed' % (
                client.missing() or 'waiting for the primary', self.ttid)
        return 'waiting for the cluster to commit transaction %#x' % self.ttid

    def patience(self, client):
        return limits.OUTCOME_TIMEOUT

    def expired(self, client):
        self.fail(client, OutcomeUnknown(
            'transaction %#x may or may not have been committed: no answer after %.0f s (%s). Check'
            ' what it wrote before you retry' % (self.ttid, client.now - self.since,
                                                self.waits_for(client))))

    # -- as the context of Finish ---------------------------------------------------------
    def answered(self, client, peer, answer):
        fault = self._fault(client, answer)
        if fault:
            client.outcomes.lost(self)
            raise ProtocolError(fault)
        tid, transaction = answer.tid, self.transaction
        self.slowest = answer.slowest, answer.microseconds / 1e6, answer.spent
        client.tickets.advance(answer.sequence, client.now)
        for heard, written in transaction.imports or ((tid, self.oids),):
            client.hear(heard, written)
        if transaction.size <= client.cache.max_size // 2:
            for record in transaction.records.values():
                if record.data is not None:
                    client.cache.add(record.oid, tid, None, record.encoding, None, record.data)
        client.told.add(tid, without_chunks(self.oids), self)
        self.succeed(client, tid)
        self.settled(client)

    def _fault(self, client, answer):
        if answer.ttid != self.ttid or answer.tid != (self.imposed or answer.tid):
            return 'the answer to finish is for another transaction'
        return tid_fault(client, answer.tid)

    def refused(self, client, peer, error):
        # Nothing has been locked.  Who has committed it may have given up.
        del client.outcomes.finishing[self.ttid]
        self.transaction.become(VOTED)
        transaction, failure = self.transaction, exception_for(error, peer)
        if error.error == ErrorCode.READ_ONLY and not client.may_write:
            # The site is fenced.  Its locks would block the follower, and promise nothing there.
            failure = transaction.error = StoreAgain(str(failure), client.outcomes.era)
            self.fail(client, failure)
            client.abort(transaction)
        elif error.error == ErrorCode.RETRY and client.promises.finish_refused(client, transaction):
            transaction.error = StoreAgain(str(failure), client.outcomes.era)
            self.fail(client, transaction.error)
        else:
            if error.error == ErrorCode.RETRY and self.imposed is not None:
                # It has no promise, and is repeated as after a failover.
                failure = StoreAgain(str(failure), client.outcomes.era)
            transaction.error = failure
            self.fail(client, failure)
            client.abort(transaction)

    def lost(self, client, peer):
        client.outcomes.lost(self)


class Inquiry(Context):
    """The context of WhatBecameOf."""

    __slots__ = 'ttid',

    def __init__(self, ttid):
        self.ttid = ttid

    def answered(self, client, peer, answer):
        if answer.ttid != self.ttid or not (answer.tid is None or 0 < answer.tid < MAX_ID):
            client.outcomes.ask_again(client, self.ttid)
            raise ProtocolError('invalid answer about the outcome of transaction %#x' % self.ttid)
        client.outcomes.known(client, answer.ttid, answer.tid)

    def refused(self, client, peer, error):
        client.outcomes.ask_again(client, self.ttid)

    # When it is lost, the next primary is asked about all.


def tid_fault(client, tid):
    """What is wrong with the tid of a transaction that has just been committed, or None."""
    if not client.heard < tid < MAX_ID:
        return 'transaction %#x was announced after %#x' % (tid, client.heard)


@handles(Invalidate, sender=NodeKind.MASTER)
def invalidated(client, peer, packet, request_id):
    client.tickets.advance(packet.sequence, client.now)
    missing = client.catching_up
    if missing is not None:
        missing.later.append((packet.tid, packet.oids))
        return
    fault = tid_fault(client, packet.tid)
    if fault:
        raise ProtocolError(fault)
    client.hear(packet.tid, packet.oids)
    client.told.add(packet.tid, packet.oids)


def welcomed(client, history, last_tid):
    """Compare with what was heard before the primary was lost."""
    first = client.history is None
    lost = client.lacked or not first and (
        history != client.history or client.replaces and last_tid < client.heard)
    changed = client.replaces or lost
    if lost:
        client.outcomes.era += 1
        client.oids.clear()
    # An older copy of the database may have been restored that lacks only what was not heard of.
    client.cache.forget_after(client.heard)
    if not first and not changed and last_tid != client.heard:
        client.catching_up = CatchingUp(client.heard, last_tid)
    else:
        if last_tid != client.heard:
            client.changes.forget(last_tid)
        client.heard = last_tid
    if first or last_tid < client.last_tid:     # it was truncated
        client.last_tid = last_tid
    client.history = history            # last: it says that the others are known
    if client.outcomes.answerable(client):
        client.told.hold()
    if changed:
        client.changes.forget(last_tid)
        client.cache.clear()
        client.told.add(last_tid, None)
        client.replaces = client.lacked = False
