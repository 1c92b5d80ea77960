"""What was committed while the primary was lost, so that the cache outlives that
(docs/architecture.md, "Reads and caches")."""
import logging

from ...cluster.ids import tid_text
from ...protocol import limits
from ...protocol.packets import ListTransactions
from ...protocol.types import ClusterState
from ..exception import NEOStorageError
from ..history.scans import Regroup, TransactionsChunk

TIMER = 'catch up'


class Missed(TransactionsChunk):
    """A chunk of what `whole`, a Missing, asks for."""

    __slots__ = 'whole',
    internal = True

    def __init__(self, whole, rows, start, stop):
        super().__init__(ListTransactions(start, stop, rows))
        self.whole = whole

    @property
    def phase(self):
        return self.whole.phase

    def take(self, client, answer):
        self.whole.pruned = max(self.whole.pruned, answer.pruned)
        super().take(client, answer)

    def finished(self, client):
        self.whole.came(client, self)

    def counts(self, client):
        return False                    # all of it has one limit


class Missing:
    """All transactions above `heard` up to `last`.

    `heard` itself has to be there as well.  Else an older copy of the database was put back, and
    others have committed since then: what is known here may never have been.  And none
    above `heard` may have been pruned: its deletions would be invisible.  Each storage says how far
    it has pruned, since the client's table may be older.

    Ends with `_succeed(client)` or `give_up(client, reason)`, in which `stop` is called."""

    phase = ClusterState.RUNNING        # of the client, in which it asks

    def ask_all(self, client, heard, last):
        self.heard, self.last = heard, last
        self._agrees = not heard        # it is there
        self.pruned = 0
        self._found = {}                # tid -> oids
        self._count = 0                 # of both
        self._chunks = set()            # that have not ended
        self._stopped = False
        for rows in client.groups():
            self._ask(client, rows, heard or 1)

    def _ask(self, client, rows, start):
        chunk = Missed(self, rows, start, self.last + 1)
        self._chunks.add(chunk)
        client.attempt(chunk)

    def came(self, client, chunk):
        self._chunks.discard(chunk)
        if self._stopped:
            return
        pruned = min(max(self.pruned, client.table.pruned), self.last)
        if chunk.error is not None:
            self.give_up(client, str(chunk.error))
        elif self.heard < pruned:
            self.give_up(client, 'packs have removed transaction metadata up to %s, so it is'
                                 ' unknown what has changed' % tid_text(pruned))
        elif type(chunk.result) is Regroup:
            for rows in chunk.result.groups:
                self._ask(client, rows, chunk.packet.start)
        else:
            self._take(client, chunk.packet.rows, *chunk.result)
        if not self._chunks and not self._stopped:
            if self._agrees or self.heard == pruned < self.last:
                self._succeed(client)
            else:
                self.give_up(client, 'the cluster has lost transaction %#x: a database was restored'
                                     ' from an old copy' % self.heard)

    def _take(self, client, rows, transactions, next):
        for described in transactions:
            if described.tid == self.heard:
                self._agrees = True
            else:
                self._found[described.tid] = described.oids
                self._count += 1 + len(described.oids)
        if self._count > limits.CATCH_UP_OIDS:
            self.give_up(client, 'more than %d objects have changed' % limits.CATCH_UP_OIDS)
        elif next is not None:
            self._ask(client, rows, next)

    def stop(self, client):
        self._stopped = True
        for chunk in list(self._chunks):
            chunk.fail(client, NEOStorageError('the answer is no longer needed'))


class CatchingUp(Missing):
    """What was committed up to `last`, which the primary has named.  Those of which it tells
    meanwhile wait: what is cached is as of `heard` until everything is known, and nothing else is
    asked for."""

    phase = ClusterState.VERIFYING

    def __init__(self, heard, last):
        self.heard, self.last = heard, last
        self.later = []                 # (tid, oids) above `last`
        self._begun = False

    def begin(self, client):
        """There is a table, which says where to ask."""
        if not self._begun:
            self._begun = True
            client.set_timer(TIMER, client.now + limits.CATCH_UP_TIME)
            self.ask_all(client, self.heard, self.last)

    def abandon(self, client):
        """The primary is lost again."""
        client.set_timer(TIMER, None)
        if self._begun:
            self.stop(client)

    def _succeed(self, client):
        self.abandon(client)
        client.log('%d transactions were committed while this client was disconnected',
                   len(self._found))
        client.caught_up(sorted(self._found.items()), self)

    def give_up(self, client, reason):
        self.abandon(client)
        if not self._agrees:
            client.outcomes.era += 1
            client.oids.clear()
        client.log('clearing the cache: %s', reason, level=logging.WARNING)
        client.cache.clear()
        client.changes.forget(self.last)
        client.caught_up([(self.last, None)], self)
