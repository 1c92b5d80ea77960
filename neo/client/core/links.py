"""The connections of a client to storages: one to each that the primary has announced."""
import logging
from collections import deque
from functools import partial
from math import inf
from typing import Protocol

from ...cluster.addresses import readable
from ...cluster.nodes.context import Context
from ...cluster.nodes.discovery import BackOff
from ...cluster.nodes.node import check_announced
from ...protocol import limits
from ...protocol.packets import Abort, CannotReach, Ping
from ...protocol.types import NodeKind, NodeState, Unreached
from ..load.preferred_copy import FAR, nearness, preferences
from ..load.stalls import Stalls

TIMER = 'link '                 # … and the id of a storage
SLOW = 'slow '                  # the same


class Link(Context):
    """A storage as it was announced, and the connection to it.  The context of Identify."""

    __slots__ = ('id', 'name', 'address', 'running', 'connecting', 'peer', 'session', 'back_off',
                 'trouble', 'aborted', 'late', 'readers', 'topology', 'same_host', 'nearness',
                 'stalls', 'is_awaited', 'locked_until')

    def __init__(self, info):
        self.id, self.name, self.address = info.id, info.name, info.address
        self.running = False
        self.connecting = False         # or connected and not accepted yet
        self.peer = None                # once it has accepted this client
        self.session = 0                # in which what it votes counts
        self.back_off = BackOff()
        self.trouble = None             # why there is no connection; in the log already
        self.aborted = deque()          # (when, ttid): lately, on this connection
        self.late = False               # it keeps others waiting who do not need it
        self.is_awaited = False         # as in its NodeInfo
        self.locked_until = 0.0         # its database counts as locked or read-only until then
        self.readers = None             # as in its answer to Identify
        self.topology = ''
        self.same_host = False          # its address is one of the client's machine
        self.nearness = FAR
        self.stalls = Stalls()

    def describe(self):
        """As people know it, and what is wrong with it."""
        known = [self.name] if self.name else []
        if self.address is not None:
            known.append(readable(self.address))
        trouble = self.trouble
        if self.peer is None:
            trouble = trouble or ('not connected yet' if self.running else 'down')
        elif self.peer.silent:
            trouble = 'does not answer'
        return '%s (%s%s)' % (self.id, ', '.join(known), trouble and ': ' + trouble or '')

    def abort(self, client, ttids):
        """Have it forget transactions.  A connection may be lost with this message in it: then it
        is told again on the next one.  Nothing is in flight for longer than a dead peer is kept."""
        aborted = self.aborted
        while aborted and aborted[0][0] < client.now - 2 * limits.PEER_TIMEOUT:
            aborted.popleft()
        aborted.extend((client.now, ttid) for ttid in ttids)
        client.send(self.peer, Abort(tuple(ttids)))

    # -- as the context of Identify -------------------------------------------------------
    def answered(self, client, peer, answer):
        client.links.accepted(client, self, peer, answer)

    def refused(self, client, peer, error):
        client.close(peer)
        client.links.failed(client, self, error.message)


class CatchesUp(Context):
    """The context of a Ping to who is late."""

    __slots__ = 'link',

    def __init__(self, link):
        self.link = link

    def answered(self, client, peer, answer):
        self.link.late = False
        client.route()


class Links:

    def __init__(self, topology=''):
        self._topology = topology       # of this client
        self._links = {}                # id -> Link
        # A table, and the storages of each partition in order of preference.  Other threads read
        # this, so it is replaced and never changed.
        self._ranked = None, ()
        self._ranked_by = None          # what this order was computed from
        self._orphans = {}              # id -> ttids aborted while it was not connected
        self.mute = {}                  # id -> since when: nothing was heard, and a read has waited
        self.awake_since = lambda: -inf         # the end of this process's last pause
        self.unreachable = UnreachableReport()

    def reach(self, id):
        """The peer to send to, or None."""
        link = self._links.get(id)
        return None if link is None else link.peer

    # -- which copy is read ---------------------------------------------------------------------
    def rank(self, client):
        """Decide which copies to prefer, after the table or a storage may have changed."""
        table, (_, order) = client.table, self._ranked
        if table is None:
            return
        near = {id: link.nearness for id, link in self._links.items() if link.nearness != FAR}
        inputs = table.readable, near, int(client.id[1:]) - 1 if client.id else 0
        slow = {id: link.stalls.slow_until for id, link in self._links.items()
                if link.stalls.slow_until}
        if (inputs, slow) != self._ranked_by:
            self._ranked_by, order = (inputs, slow), preferences(*inputs)
            if slow:
                order = [sorted(ids, key=lambda id: slow.get(id, 0)) for ids in order]
        self._ranked = table, order

    def elapsed(self, client, peer, since, expected):
        """As `waited`, for a time that may include a pause of this process."""
        self.waited(client, peer, max(since, self.awake_since()), expected)

    def waited(self, client, peer, since, expected=0.0):
        """Record that a read has waited for this storage until now; avoid it if it is slow."""
        link = peer.data
        if self._links.get(link.id) is not link:
            return
        stalls = link.stalls
        was_slow = stalls.slow_until
        seconds = stalls.add(since, client.now, expected)
        if seconds:
            self.rank(client)
            client.set_timer(SLOW + link.id, stalls.slow_until, partial(self._try_again, link))
            if not was_slow:
                client.log('%s is slow: it has delayed reads by %.1f s; preferring other copies, if'
                           ' there are any, for %.0f s', link.describe(), seconds,
                           stalls.slow_until - client.now, level=logging.WARNING)

    def _try_again(self, link, client):
        link.stalls.slow_until = 0.0
        self.rank(client)

    def stalled_since(self, since):
        """Return the ids of the storages that have stalled a read since then."""
        return sorted([id for id, link in self._links.items() if link.stalls.last > since])

    def for_reading(self, table, partition):
        """Return the peer of the storage to read this partition from; None if all are disconnected
        or mute.  Any thread may call this without the lock."""
        ranked, order = self._ranked
        for id in (order if table is ranked else table.readable)[partition]:
            link = self._links.get(id)
            peer = link and link.peer
            if peer is not None:
                since = self.mute.get(id)
                if since is None or peer.heard > since:
                    return peer
        return None

    def any_of(self, ids, partition):
        """Return the peer of the one of these storages that is preferred for this partition, a mute
        one last; None if none is connected."""
        mute, links = None, self._links
        for id in *self._ranked[1][partition], *ids:
            link = links.get(id)
            if link is not None and link.peer is not None and id in ids:
                if not (self.mute and self.is_mute(id)):
                    return link.peer
                mute = mute or link.peer
        return mute

    def _locate(self, client, host, local):
        """Record whether this host is the client's machine, for all its storages at once."""
        changed = [link for link in self._links.values()
                   if link.same_host != local and link.address and link.address[0] == host]
        for link in changed:
            link.same_host = local
            link.nearness = nearness(local, self._topology, link.topology)
        if changed:
            self.rank(client)

    # -- the state of a link --------------------------------------------------------------------
    def is_running(self, id):
        """Return whether the primary reports this storage as running, connected or not."""
        link = self._links.get(id)
        return link is not None and link.running

    def connected_to(self, id):
        """Its Link, or None while it is not connected."""
        link = self._links.get(id)
        return None if link is None or link.peer is None else link

    # -- who is written to though nobody reads there ------------------------------------------
    def takes(self, id):
        """May a transaction write to it that could do without?"""
        link = self.connected_to(id)
        return link is not None and not link.late

    def grace(self, id):
        """Return for how many seconds a transaction waits for it that could do without."""
        link = self.connected_to(id)
        return limits.PEER_TIMEOUT if link is not None and link.is_awaited else limits.BLIND_GRACE

    def is_late(self, client, id):
        """Nobody waits for it again until it has shown that it has done all it was told so far."""
        link = self.connected_to(id)
        if link is not None and not link.late:
            link.late = True
            client.ask(link.peer, Ping(), CatchesUp(link))
            client.route()

    # -- who does not answer -----------------------------------------------------------------
    def keeps_waiting(self, client, peer):
        self.mute[peer.id] = client.now

    def is_mute(self, id):
        """It has kept a read waiting, and has not been heard since."""
        since = self.mute.get(id)
        if since is None:
            return False
        peer = self.reach(id)
        if peer is None or peer.heard > since:
            del self.mute[id]
            return False
        return True

    def is_troubled(self, id):
        """Is this storage disconnected or silent?"""
        peer = self.reach(id)
        return peer is None or peer.silent

    def describe(self, ids):
        return ', '.join(self._links[id].describe() if id in self._links else id for id in ids)

    def missing(self, ids):
        """Those of these storages that can't be asked, in words; empty if there are none."""
        missing = self.describe([id for id in ids if self.reach(id) is None])
        return missing and 'waiting for ' + missing

    def abort(self, client, id, ttid):
        """Have a storage forget a transaction, sooner or later."""
        link = self.connected_to(id)
        if link is not None:
            link.abort(client, (ttid,))
        else:
            self._orphans.setdefault(id, []).append(ttid)

    # -- what the primary says ------------------------------------------------------------
    def announced(self, client, info):
        link = self._links.get(info.id)
        if link is not None and link.address not in (None, info.address):
            self.removed(client, info.id, 'its address has changed')
            link = None
        if link is None:
            link = self._links[info.id] = Link(info)
            check_announced(self._links)
        link.name, link.address, link.topology = info.name, info.address, info.topology
        link.is_awaited = info.is_awaited
        link.nearness = nearness(link.same_host, self._topology, link.topology)
        link.running = info.address is not None and (
            info.state in (NodeState.RUNNING, NodeState.PENDING))
        if not link.running:
            self.unreachable.withdraw(client, info.id)
        self.connect(client, info.id)

    def removed(self, client, id, reason):
        link = self._links.pop(id, None)
        if link is not None:
            link.running = False
            self.unreachable.withdraw(client, id)
            self._lost(client, link, reason)
            for peer in [peer for peer in client.peers.values() if peer.data is link]:
                client.close(peer)

    def primary_lost(self, client):
        """Storages serve only whom the primary has announced: what was aborted they know."""
        for id in list(self._links):
            self.removed(client, id, 'the primary is lost')
        self._orphans.clear()

    # -- connecting -------------------------------------------------------------------------
    def connect(self, client, id):
        """Unless that is done or under way."""
        link = self._links.get(id)
        if link is not None and link.running and not link.connecting and link.peer is None:
            link.connecting = True
            self.unreachable.connecting(client, id)
            client.connect(link.address)

    def _connecting_to(self, address):
        return [link for link in self._links.values()
                if link.address == address and link.connecting]

    def connected(self, client, peer):
        for link in self._connecting_to(peer.address):
            if not any(other.data is link for other in client.peers.values()):
                peer.kind, peer.data = NodeKind.STORAGE, link
                self._locate(client, peer.host, peer.local)
                client.greet(peer, link, link.id)
                return
        client.close(peer)              # gone meanwhile

    def connect_failed(self, client, address, reason):
        for link in self._connecting_to(address):
            self.failed(client, link, reason)

    def accepted(self, client, link, peer, answer):
        if self._links.get(link.id) is not link or answer.id != link.id or (
                answer.cluster_id not in (None, client.cluster_id)):
            client.close(peer)
            self.failed(client, link, 'another node answers at its address')
            return
        client.accept(peer, NodeKind.STORAGE, link.id)
        link.connecting, link.trouble, link.back_off = False, None, BackOff()
        # `peer` comes last: other threads read these without the lock.
        link.readers, link.session, link.late, link.peer = (
            answer.readers, answer.session, False, peer)
        self.unreachable.withdraw(client, link.id)
        orphans = self._orphans.pop(link.id, None)
        if orphans:
            link.abort(client, orphans)
        client.storage_found(link)

    def lost(self, client, peer, reason):
        if peer.data is not None:
            self.failed(client, peer.data, 'the connection was lost: %s' % reason)

    def failed(self, client, link, reason):
        """There is no connection (any more), and that is not the will of the primary."""
        if link.running and reason != link.trouble:
            link.trouble = reason
            client.log('no connection to %s; trying again', link.describe(),
                       level=logging.WARNING)
        if link.running:
            self.unreachable.failed(client, link.id, reason)
        self._lost(client, link, reason)

    def _lost(self, client, link, reason):
        link.connecting = False
        if link.peer is not None:
            link.peer = None
            if link.aborted:
                self._orphans.setdefault(link.id, []).extend(ttid for _, ttid in link.aborted)
                link.aborted.clear()
            client.storage_lost(link.id, reason)
        if link.running:
            client.set_timer(TIMER + link.id, client.now + link.back_off.next())


class Reporter(Protocol):

    now: float
    read_only: bool

    def report(self, packet: CannotReach) -> None: ...


class UnreachableReport:
    """Reports to the primary the storages that have been unreachable for UNREACHABLE_AFTER."""

    def __init__(self) -> None:
        self._failing_since: dict[str, float] = {}      # by storage id
        self.reported: dict[str, str] = {}              # storage id -> reason

    def connecting(self, client: Reporter, id: str) -> None:
        self._failing_since.setdefault(id, client.now)

    def failed(self, client: Reporter, id: str, reason: str) -> None:
        if client.now - self._failing_since.get(id, client.now) >= limits.UNREACHABLE_AFTER:
            self.report(client, id, reason)

    def report(self, client: Reporter, id: str, reason: str) -> None:
        if self.reported.get(id) != reason:
            self.reported[id] = reason
            self._send(client)

    def withdraw(self, client: Reporter, id: str) -> None:
        """Withdraw the report: the storage answers again, or the primary knows that it is down."""
        self._failing_since.pop(id, None)
        if self.reported.pop(id, None) is not None:
            self._send(client)

    def _send(self, client: Reporter) -> None:
        client.report(CannotReach(tuple([
            Unreached(id, reason[:limits.MAX_FAILURE])
            for id, reason in self.reported.items()][:limits.MAX_NODES]), client.read_only))
