"""Moving a client from one site to the other.  To its parts this is the loss of a primary, followed
by a new one that has either the same timeline or another."""
from typing import Protocol

from ....cluster.nodes import discovery
from ....cluster.nodes.node import Peer
from ...commit.finish import Outcomes
from ...commit.promises import Promises
from ..blob_timelines import Lineage
from ..id_blocks import Allocator
from ..primary_requests import KeepGarbage, Requester
from .state import SiteState, continues
from .watch import Watch, Watcher

LEFT = 'the site no longer accepts writes'


class Mover(Requester, Allocator, Watcher, Protocol):
    """The client, with all that ties it to one site."""

    id: str | None
    has_moved: bool
    seek: discovery.Seek
    lineage: Lineage
    outcomes: Outcomes
    promises: Promises

    def master_peer(self) -> Peer | None: ...
    def running(self) -> None: ...
    def without_primary(self, reason: str) -> None: ...
    def give_up(self, error: Exception) -> None: ...


def allow_writes(client: Mover, allowed: bool) -> None:
    """Let transactions begin, or keep them waiting: without ttids, none can."""
    if allowed != client.may_write:
        client.may_write = allowed
        if allowed:
            client.running()
            client.operations.resume_stalled(client)
        else:
            client.ttids.clear()


def leave(client: Mover) -> None:
    """Disconnect from the current site, and forget the ids that it has given."""
    allow_writes(client, False)
    client.oids.clear()
    peer = client.master_peer()
    if peer is not None:
        client.close(peer)
    client.set_timer(discovery.TIMER, None)
    client.lost_at = client.seek.since = client.now
    client.id = None
    client.without_primary(LEFT)
    for promise in client.promises.open:        # its ttids would name other transactions
        promise.ttids = ()
        promise.claimed.clear()
    client.told.release()       # they belong before whatever the next site announces


def enter(client: Mover, watch: Watch, previous: SiteState | None) -> None:
    """Connect to a site.  If it continues the `previous` one, the client keeps its cache and its
    open transactions, and catches up as after any lost connection."""
    state = watch.state
    assert state is not None
    if previous is not None and previous.cluster_id != state.cluster_id:
        client.has_moved = True
        if client.history == previous.history and continues(previous, state, client.heard):
            client.lineage = client.lineage.continued(client.outcomes.era, client.heard)
            client.history = state.history
    client.cluster, client.cluster_id, client.term = watch.name, state.cluster_id, state.key.term
    client.seek = watch.seek
    watch.seek.found()
    if watch.primary is not None:
        watch.seek.address = watch.primary.address
    watch.seek.connect(client)
    keeping = client.keeping
    if keeping is not None and keeping.done and keeping.error is None:
        # The site that was told may have been the standby.
        client.attempt(KeepGarbage(False, mounted=keeping.mounted))
