"""What a load needs of the connections to the readers of storages.

An application has session/read_connections.py, and the simulation has its own.  The answer None
means that the reader has failed, and that the storage has to be asked.
"""
from collections.abc import Callable, Sequence
from typing import Protocol

from ...cluster.nodes.node import Peer
from ...protocol.packets import LeaveTrail, ReadSnapshot

Answer = ReadSnapshot.Answer | None
Packets = Sequence[tuple[Peer, ReadSnapshot]]


class Pipeline(Protocol):
    """Requests whose answers are received later, in the same order."""

    def send(self, peer: Peer, packet: ReadSnapshot) -> bool:
        """Return whether the request was sent.  If not, `receive` may be skipped."""

    def receive(self, peer: Peer, packet: ReadSnapshot) -> Answer: ...
    def close(self) -> None: ...


class Connections(Protocol):

    def now(self) -> float:
        """Return the time by the core's clock."""

    def serves(self, peer: Peer) -> bool:
        """Return whether this storage's readers can be asked."""

    def ask(self, peer: Peer, packet: ReadSnapshot, meanwhile: Callable[[], None]) -> Answer:
        """Return the answer.  If the request is sent, call `meanwhile` while the reader works."""

    def ask_all(self, requests: Packets, needed: Peer | None = None) -> list[Answer]: ...
    def tell(self, peer: Peer, packet: LeaveTrail) -> None: ...
    def pipeline(self) -> Pipeline: ...
