"""What an application has asked for, and what has become of it."""
from collections.abc import Callable
from typing import Protocol, Self

from ...cluster.nodes.context import Context
from ...cluster.nodes.node import Peer
from ...cluster.table.partition_table import PartitionTable
from ...protocol.types import ClusterState
from ..exception import ClusterUnavailable

LOOK = 1.0                      # seconds between two looks at what waits


class Messenger(Protocol):
    """The clock, the connections and the effects that the client has as a Node."""

    now: float
    peers: dict[object, Peer]

    def send(self, peer: Peer, packet: object) -> None: ...
    def ask(self, peer: Peer, packet: object, context: Context) -> None: ...
    def answer(self, peer: Peer, request_id: int, packet: object) -> None: ...
    def log(self, message: str, *args: object, level: int = ...) -> None: ...
    def set_timer(self, name: str, at: float | None,
                  then: Callable[[Self], object] | None = None) -> None: ...


class Member(Messenger, Protocol):
    """What the client knows about its cluster; node.py explains the fields."""

    cluster: str
    cluster_id: bytes
    history: bytes | None
    phase: ClusterState
    primary: Peer
    table: PartitionTable
    heard: int

    @property
    def past(self) -> tuple[bytes | None, int]: ...
    @property
    def sites(self) -> object | None: ...


class Operation(Context):
    """Ends with either a `result` or an `error` (an exception instance).  Many are the context of
    their requests too."""

    __slots__ = 'done', 'result', 'error', 'since', 'looked', 'waited'

    since: float                        # … it waits
    internal = False                    # part of another operation: the driver never sees it

    def __init__(self, done=False, result=None, error=None):
        self.done = done
        self.result = result
        self.error = error
        self.waited = 0.0               # seconds that count against its patience

    # -- its end ----------------------------------------------------------------------------
    def succeed(self, client, result=None):
        if not self.done:
            self.result, self.done = result, True       # others look at `done` first
            client.operations.ended(client, self)

    def fail(self, client, error):
        if not self.done:
            self.error, self.done = error, True
            client.operations.ended(client, self)

    # -- called by the core: what a kind of operation does in these cases -------------------
    def resume(self, client):
        """Something has changed: try again what could not be done."""

    def finished(self, client):
        """It has just ended."""

    def look(self, client):
        """It still waits; called now and then."""

    # -- waiting ----------------------------------------------------------------------------
    def waits_for(self, client):
        """For what and whom, in words."""
        return self.lacks(client) or 'waiting for an answer'

    def lacks(self, client):
        """What is not there that it needs, in words; false if it has only to be answered."""
        return client.missing()

    def is_routine(self, client):
        """Return whether a long wait is expected, and needs no warning."""
        return False

    def counts(self, client):
        """Does time count against its patience?  Not what others may rightly take."""
        return True

    def patience(self, client):
        """Seconds until it has `expired`."""
        return client.wait_timeout

    def account(self, seconds):
        """Add to what it has waited, and return that."""
        self.waited += seconds
        return self.waited

    def left(self, client):
        """Seconds that it will still wait; None: as long as it takes.  To be called now and
        then."""
        # Time in which this process stood still is not held against anybody.
        seconds = min(client.now - self.looked, 2 * LOOK)
        self.looked = client.now
        if not self.counts(client):
            return None
        return self.patience(client) - self.account(seconds)

    def expired(self, client):
        self.fail(client, ClusterUnavailable(client.unavailable(self)))

    def __repr__(self):
        return '%s(%s)' % (type(self).__name__, (
            'error=%r' % self.error if self.error else 'result=%r' % (self.result,))
            if self.done else 'waiting')


def succeeded(result=None):
    return Operation(True, result)


DONE = succeeded()              # for what is done as soon as it is called, and has no result


def failed(error):
    return Operation(True, error=error)
