"""Clients who block others and say nothing: no lock is kept for good by somebody who is frozen, cut
off, or has no end in sight.

Who waits, here or elsewhere, is not silent: its client is asked what keeps the transaction, and if
that is the cluster, its patience begins anew.  Who gives no sign of life at all is reported
sooner: its transaction can't go on here.  Not as soon as a daemon is given up: the process of a
client has other work.
"""
from ...cluster.context import Context
from ...protocol.limits import CLIENT_PATIENCE, LOCK_PATIENCE, SILENCE_TOLD, WATCH_INTERVAL
from ...protocol.packets import ClientIsSilent, DoesWait, TransactionBlocks

SILENCE = 'silence'             # timer
LOOKS = 4                       # in the time of LOCK_PATIENCE


class Question(Context):
    """The context of DoesWait."""

    __slots__ = 'txn',

    def __init__(self, txn):
        self.txn = txn

    def answered(self, node, peer, answer):
        self.txn.questioned = False
        if answer.waits:
            self.txn.heard = node.now
        if not answer.waits or node.now - self.txn.wanted_since >= LOCK_PATIENCE:
            node.silence.tell(self.txn)

    def refused(self, node, peer, error):
        self.lost(node, peer)

    def lost(self, node, peer):
        self.txn.questioned = False


class Silence:

    def __init__(self, node):
        self._node = node
        self._due = None            # when the timer fires
        self._blocking = frozenset()    # transactions that blocked others at the last look

    def watch(self):
        """Somebody waits: look again and again, as long as anybody does."""
        if self._due is None:
            silent = any(map(self._is_silent, self._node.clients.values()))
            self._due = self._node.now + (WATCH_INTERVAL if silent else LOCK_PATIENCE / LOOKS)
            self._node.set_timer(SILENCE, self._due)

    def look(self):
        """At whoever blocks others: it is time to, or a client has just become mute."""
        # What this storage did not hear while it stood still itself, nobody is blamed for.
        late = 0 if self._due is None else max(0, self._node.now - self._due)
        self._due = None
        locks = self._node.transactions.locks
        wanted = locks.wanted()
        for txn in self._blocking.difference(wanted):
            txn.blocks_since = None     # if it does so once more, its time begins anew
        self._blocking = frozenset(wanted)
        if locks.contended:
            for txn in wanted:
                self._look_at(txn, late)
            self.watch()

    def _look_at(self, txn, late):
        now = self._node.now
        if txn.blocks_since is None:
            txn.wanted_since = now
        else:
            txn.blocks_since = min(now, max(txn.heard, txn.blocks_since) + late)
        if txn.tid is None and self._is_mute(txn.client):
            self.report(txn.client)
        elif txn.tid is not None or (txn.waiting and txn.asked != txn.round):
            txn.blocks_since = None             # in finish, or it waits itself, rightly
        elif txn.blocks_since is None:
            txn.blocks_since = now
            if self._is_decided_elsewhere(txn):
                self._question(txn)
        else:
            silent = now - txn.blocks_since
            if self._is_decided_elsewhere(txn):
                if silent >= LOCK_PATIENCE / 2:
                    self.tell(txn)
                self._question(txn)
            elif silent >= LOCK_PATIENCE:
                self.report(txn.client)
            elif silent >= LOCK_PATIENCE / 2:
                self._question(txn)

    def _is_decided_elsewhere(self, txn):
        """The primary says for how long that may be so, unless it is of the former release, or the
        client can't be reached here: then what it has voted ends only with it."""
        master = self._node.master
        return txn.client.peer is not None and master is not None and (
            master.knows(TransactionBlocks))

    def tell(self, txn):
        """It blocks others, and waits for its application, or does not answer.  Or it waits for
        others, as its client says, and has done so for long."""
        if txn.blocks_since is not None and self._is_decided_elsewhere(txn):
            self._node.send(self._node.master, TransactionBlocks(
                txn.client.id, txn.ttid, int(self._node.now - max(txn.heard, txn.blocks_since))))

    def _is_silent(self, client):
        """Not if it may be this storage that is cut off, as its master is not heard either."""
        master = self._node.master
        return client.peer is not None and client.peer.silent and (
            master is not None and self._node.now - master.heard < SILENCE_TOLD - WATCH_INTERVAL)

    def _is_mute(self, client):
        return self._is_silent(client) and self._node.now - client.peer.heard >= CLIENT_PATIENCE

    def _question(self, txn):
        peer = txn.client.peer
        if peer is not None and not txn.questioned:
            txn.questioned = True
            self._node.ask(peer, DoesWait(txn.ttid), Question(txn))

    def report(self, client, why='blocks other transactions, and does not answer'):
        """The primary disconnects it."""
        node = self._node
        if not client.reported and node.master is not None:
            client.reported = True
            node.log('%s %s', client.id, why)
            node.send(node.master, ClientIsSilent(client.id))
