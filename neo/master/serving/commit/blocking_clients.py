"""Clients whose open transactions keep others waiting: they are reported to the operator, and
transactions that stay idle too long are aborted.

Moved partitions stay on their old storage while a transaction may have written only there; a pack
waits for undos; and storages report contended locks.  Only the client knows when its application
was last active, so it is asked, and aborts the transaction itself
(neo/client/commit/idle_timeout.py): an active one is never aborted.
"""
from collections.abc import Callable
from math import inf
from typing import Any

from ....cluster.monitoring.problems import BLOCKS_OTHERS
from ....cluster.nodes.context import Context
from ....cluster.nodes.node import Node, Peer
from ....protocol import limits
from ....protocol.packets import EndIdle
from ....protocol.types import TableKey
from ...announcements import Announcements
from ...members import Members

IDLE = 'idle'                   # timer
LOOK = 5.0                      # seconds between polls


class BlockingClients:
    """Polls clients during one term, as long as any of them keeps others waiting."""

    def __init__(self, node: Node, members: Members, announcements: Announcements,
                 idle_timeout: float, vote_timeout: float,
                 on_taken: Callable[[Peer, TableKey, TableKey], None]) -> None:
        self._node, self._members, self._announcements = node, members, announcements
        self._idle_timeout, self._on_taken = idle_timeout, on_taken
        self._vote_timeout = vote_timeout
        # By client: {ttid: when a storage last reported that others wait for it}.
        self._blocking: dict[Peer, dict[int, float]] = {}
        self._answered: dict[Peer, float] = {}  # when it last reported on its transactions
        self._denied: dict[Peer, set[int]] = {}         # ttids that it denied then
        self._asked: dict[Peer, float] = {}     # since when it owes an answer
        self._lagging: set[Peer] = set()        # at the last poll
        self._watched = False                   # the timer is set

    def watch(self) -> None:
        if not self._watched:
            self._watched = True
            self._node.set_timer(IDLE, self._node.now + LOOK)

    def poll(self, routing: TableKey, undos: TableKey, undos_of: Callable[[Peer], TableKey],
             in_force: TableKey) -> None:
        """Query the clients that have kept others waiting since the last poll.  Moved partitions
        wait for clients with a table older than `routing`; a pack waits for those whose `undos_of`
        is older than `undos`.  No client is asked for a table newer than `in_force`: it may begin a
        transaction with that one right after answering."""
        self._watched = False
        lagging = set()
        for peer in list(self._members.clients.values()):
            blocking = self._blocks(peer)
            what = ['moved partitions'] * (peer.data.taken < routing) + [
                'a pack'] * (undos_of(peer) < undos)
            if what:
                lagging.add(peer)
            if blocking:
                what.append('other transactions')
            if blocking or what and peer in self._lagging:
                self._ask(peer, EndIdle(min(routing, in_force), undos, blocking,
                                        int(self._idle_timeout), int(self._vote_timeout)),
                          ' and '.join(what))
            else:
                self._say(peer, '')
        self._lagging = lagging
        there = self._members.clients.values()
        for known in self._blocking, self._answered, self._denied, self._asked:
            for peer in known.keys() - set(there):
                del known[peer]
        if lagging or self._blocking:
            self.watch()

    def _ask(self, peer: Peer, packet: EndIdle, what: str) -> None:
        if self._node.now - self._asked.setdefault(peer, self._node.now) > limits.LOCK_PATIENCE:
            self._node.drop(peer, 'it holds up %s, and does not answer' % what)
        else:
            self._node.ask(peer, packet, IdleQuestion(self, packet, what))

    def answered(self, peer: Peer, packet: EndIdle, answer: EndIdle.Answer, what: str) -> None:
        if self._members.clients.get(peer.id) is not peer:
            return
        self._answered[peer] = self._node.now
        self._asked.pop(peer, None)
        slots = {peer.data.slot(ttid): ttid for ttid in answer.ended}
        ended = [ttid for slot, ttid in slots.items() if slot in peer.data.ttids]
        for ttid in ended:
            del peer.data.ttids[peer.data.slot(ttid)]
            self._blocking.get(peer, {}).pop(ttid, None)
        if ended:
            self._node.log('%s has aborted transaction %#x%s, idle or failed, which held up %s',
                           self._members.describe(peer.id), ended[0],
                           ' and %d others' % (len(ended) - 1) if len(ended) > 1 else '', what)
        if answer.left is not None:
            self._say(peer, 'transaction %#x, open for %d s and idle for %d s, holds up %s' % (
                answer.left, answer.age, answer.idle, what))
            return
        # Nothing that it has open is routed by an older table, whether it has said so or not.
        self._on_taken(peer, packet.key, packet.undos)
        # Storages repeat their report if that is not true.
        denied = set(self._blocking.pop(peer, ()))
        false = denied & self._denied.get(peer, set())
        self._denied[peer] = denied
        self._say(peer, false and 'transaction %#x holds up %s, but is unknown to its client. To'
                  ' abort it: neoctl kill %s' % (min(false), what, peer.id) or '')

    def _say(self, peer: Peer, text: str) -> None:
        if text and peer.data.name:
            text = '%s: %s' % (peer.data.name, text)        # its process and machine
        problems = (BLOCKS_OTHERS.problem(text=text),) if text else ()
        if problems != peer.data.problems:
            peer.data.problems = problems
            self._announcements.condition_changed(peer)

    # -- locks --------------------------------------------------------------------------------
    def blocks(self, peer: Peer, ttid: int, seconds: int) -> None:
        """Handle a storage's report.  A client that does not answer is disconnected.  Any other
        aborts the transaction only if it is idle: it may be storing elsewhere."""
        now = self._node.now
        patience = self._idle_timeout + limits.LOCK_PATIENCE
        answers = now - self._answered.get(peer, -inf) < limits.LOCK_PATIENCE
        if self._idle_timeout and seconds >= patience and not answers:
            self._node.drop(peer, 'it blocks other transactions, and does not answer')
        else:
            self._blocking.setdefault(peer, {})[ttid] = now
            self.watch()

    def _blocks(self, peer: Peer) -> tuple[int, ...]:
        """Return the ttids of this client that a storage has recently reported as blocking."""
        known = self._blocking.pop(peer, {})
        lately = {ttid: said for ttid, said in known.items()
                  if self._node.now - said < limits.LOCK_PATIENCE / 2}
        if lately:
            self._blocking[peer] = lately
        return tuple(sorted(lately))


class IdleQuestion(Context):

    __slots__ = '_asked_by', '_packet', '_what'

    def __init__(self, asked_by: BlockingClients, packet: EndIdle, what: str) -> None:
        self._asked_by, self._packet, self._what = asked_by, packet, what

    def answered(self, node: Node, peer: Peer, answer: Any) -> None:
        self._asked_by.answered(peer, self._packet, answer, self._what)
