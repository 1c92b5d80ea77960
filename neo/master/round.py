"""Questions to several nodes: rounds, by which the present term goes on, and periodic polls."""
from collections.abc import Callable
from typing import Any, Protocol

from ..cluster.nodes.context import Context, Gathering
from ..cluster.nodes.node import Node, Peer
from ..protocol.packets import Error
from ..protocol.types import ErrorCode
from .term import Term


class TermTables(Protocol):
    """What a round has to know of the master's tables."""

    term: Term

    def when_in_force(self, then: Callable[[], None]) -> None: ...


class Round(Gathering):
    """Calls `then(answers)` once each of `questions`, {peer: packet}, has answered or was lost, and
    then is out of date in force, with the answers of those that did; not if another term has begun
    meanwhile.  A storage that can't do what it must is no use, and is dropped."""

    __slots__ = '_tables',

    def __init__(self, node: Node, tables: TermTables, questions: dict[Peer, Any],
                 then: Callable[[dict[Peer, Any]], None]) -> None:
        self._tables, term = tables, tables.term

        def done(node: Node, answers: dict[Peer, Any]) -> None:
            if not term.is_over:
                then({peer: answer for peer, answer in answers.items() if answer is not None})
        super().__init__(node, questions, done)

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        node.drop(peer, 'it failed: %s' % error.message)
        self.lost(node, peer)

    def lost(self, node: Node, peer: Peer) -> None:
        # The master has heard of it before: what it does about that is on its way.
        self._tables.when_in_force(lambda: super(Round, self).lost(node, peer))


class Poll(Round):
    """The same, of what a storage may be unable to tell, since that is broken in its database: an
    Error is among the answers then, and no storage is dropped that would be asked the same again
    when it has come back."""

    __slots__ = ()

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        if error.error == ErrorCode.BROKEN_DATA:
            self.answered(node, peer, error)
        else:
            super().refused(node, peer, error)


class Obedience(Context):
    """Nobody waits for its answer; who refuses is no use."""

    __slots__ = ()

    def answered(self, node: Node, peer: Peer, answer: Any) -> None:
        pass

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        node.drop(peer, 'it failed: %s' % error.message)


class Poller(Context):
    """Asks each peer one question at a time.  A refusal or a loss only ends the wait."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._waiting: dict[Peer, Callable[[Peer, Any], None]] = {}

    def ask(self, peer: Peer, packet: Any, on_answer: Callable[[Peer, Any], None]) -> None:
        if peer not in self._waiting:
            self._waiting[peer] = on_answer
            self._node.ask(peer, packet, self)

    def answered(self, node: Node, peer: Peer, answer: Any) -> None:
        on_answer = self._waiting.pop(peer)
        on_answer(peer, answer)

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        del self._waiting[peer]

    def lost(self, node: Node, peer: Peer) -> None:
        del self._waiting[peer]
