"""Stores the candidates of a garbage collection on all storages, and fetches them from any."""
from collections.abc import Sequence
from typing import Any

from ...client.load.failover import Fetcher, Read
from ...cluster.nodes.node import Peer
from ...protocol.packets import FetchCandidates, KeepCandidates


class Exchange(Read):
    """Asks one running storage after another.  Result: the Candidates that were found, or None."""

    __slots__ = '_served',

    def __init__(self, packet: FetchCandidates | KeepCandidates) -> None:
        super().__init__(packet, 0)
        self._served: set[str] = set()

    def candidates(self, client: Fetcher) -> Sequence[str]:
        return sorted([id for id in client.table.readers()
                       if id not in self._served and client.links.is_running(id)])

    def resume(self, client: Fetcher) -> None:
        if client.phase == self.phase and not self.candidates(client):
            self.succeed(client)
        else:
            super().resume(client)

    def answered(self, client: Fetcher, peer: Peer, answer: Any) -> None:
        found = answer.candidates if type(answer) is FetchCandidates.Answer else None
        if found is not None and found.key == self.packet.key:
            self.succeed(client, found)
        else:
            self.elsewhere(client, peer)

    def elsewhere(self, client: Fetcher, peer: Peer) -> None:
        """Skip a storage that is slow, or refuses: a missing list only delays the collection."""
        self._served.add(peer.id)
        if not self.done:
            self.resume(client)
