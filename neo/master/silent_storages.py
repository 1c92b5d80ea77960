"""A storage that says nothing is left behind once others have answered that have what it has.

They are asked when it is found silent: what they have said before proves nothing.  Who is cut off
itself notices one silence after the other, and would outdate the first at once; others may receive
such a table, as links may be cut in one direction only, and nobody could go on without whoever is
readable in it.
"""
from collections.abc import Callable, Collection
from typing import Any

from ..cluster.nodes.context import Context
from ..cluster.nodes.node import Node, Peer
from ..protocol.packets import Ping
from .members import Members


class Suspicion(Context):
    """`can_leave_behind(suspect, ids)`: can these storages go on without it?"""

    __slots__ = '_members', '_suspect', '_can_leave_behind', '_speaking'

    def __init__(self, node: Node, members: Members, suspect: Peer,
                 can_leave_behind: Callable[[Peer, Collection[str]], bool]) -> None:
        self._members, self._suspect = members, suspect
        self._can_leave_behind = can_leave_behind
        self._speaking: set[str] = set()
        for peer in list(members.storages.values()):
            if peer is not suspect:
                node.ask(peer, Ping(), self)

    def answered(self, node: Node, peer: Peer, answer: Any) -> None:
        self._speaking.add(peer.id)
        suspect = self._suspect
        if suspect.silent and self._members.joined.get(suspect.id) is suspect and (
                self._can_leave_behind(suspect, self._speaking)):
            node.part(suspect, 'it does not answer, and other storages have copies of its'
                      ' partitions')
