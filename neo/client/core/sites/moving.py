"""Moving a client from one site to the other.  To its parts this is the loss of a primary, followed
by a new one that has either the same timeline or another."""
from collections.abc import Iterator
from typing import TYPE_CHECKING

from ....cluster.nodes import discovery
from ..primary_requests import KeepGarbage
from .state import SiteState, continues
from .watch import Watch

if TYPE_CHECKING:
    from ..client import Client
    from ..id_blocks import Pool

LEFT = 'the site no longer accepts writes'


def allow_writes(client: 'Client', allowed: bool) -> None:
    """Let transactions begin, or keep them waiting: without ttids, none can."""
    if allowed != client.may_write:
        client.may_write = allowed
        if allowed:
            client.running()
            client.operations.resume_stalled(client)
        else:
            client.ttids.clear()


def leave(client: 'Client') -> None:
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


def enter(client: 'Client', watch: Watch, previous: SiteState | None) -> None:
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
        client.attempt(KeepGarbage(False))      # the site that was told may have been the standby


def wants_ids(client: 'Client', pool: 'Pool') -> bool:
    """Return whether to take such ids from this site.  The commits for which a fenced site waits
    need oids.  Those of a standby would not be valid upstream."""
    return bool(client.may_write or pool is client.oids and not client.table.follows)


def may_use_ids(client: 'Client', pool: 'Pool', first: int, end: int) -> bool:
    """Return whether a new block is usable: no ttid may name a transaction of the other site."""
    return wants_ids(client, pool) and not (
        pool is client.ttids and any(first <= ttid < end for ttid in _ttids_in_use(client)))


def _ttids_in_use(client: 'Client') -> Iterator[int]:
    yield from client.transactions
    yield from client.outcomes.finishing
    yield from client.outcomes.inherited
    yield from [told.operation.ttid for told in list(client.invalidations) if told.operation]
