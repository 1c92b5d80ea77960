"""Waiting for the cluster: until it is usable, or until the client has received all commits."""
from typing import TYPE_CHECKING

from ...cluster.node import Peer
from ...protocol.errors import ProtocolError
from ...protocol.packets import Error, Sync
from .pack_requests import PrimaryRequest

if TYPE_CHECKING:
    from .client import Client


class WhenReady(PrimaryRequest):

    __slots__ = ()

    def send(self, client: 'Client') -> None:
        self.succeed(client)


class Synchronization(PrimaryRequest):
    """Result: the last acknowledged tid; the client has received all invalidations up to it."""

    __slots__ = ()

    def send(self, client: 'Client') -> None:
        client.ask(client.primary, Sync(), self)

    def answered(self, client: 'Client', peer: Peer, answer: Sync.Answer) -> None:
        if answer.last_tid > client.heard:
            client.operations.stall(self)
            raise ProtocolError('the last transaction is %#x according to a sync, but %#x according'
                                ' to invalidations'
                                % (answer.last_tid, client.heard))
        if client.told.are_held:
            client.operations.stall(self)       # ZODB would not have them yet
        else:
            self.succeed(client, answer.last_tid)

    def refused(self, client: 'Client', peer: Peer, error: Error) -> None:
        client.operations.stall(self)
        client.operations.retry_soon(client)
