"""Which list of masters this master uses: the newest committed one that it has heard of, or else
the configured one (docs/design/masters.md, "Changing the masters").

The list says which masters talk to each other and may lead.  It gives nobody a vote.
"""
from collections.abc import Callable

from ...cluster.addresses import readable
from ...cluster.nodes.master_list import addresses_in, newest, list_of, words
from ...cluster.nodes.node import Node, Peer
from ...protocol.packets import MasterListKnown
from ...protocol.types import NO_LIST, MasterList
from ..cluster import Cluster
from ..members import Members
from ..tables import Tables
from .peer_masters import PeerMaster
from .state import State

REVIEW = 'review masters'       # timer


def remembered(state: State) -> MasterList:
    agreed = newest(list_of(state.in_force), state.agreed)
    return agreed if agreed.listed or state.agreed != NO_LIST else NO_LIST


class Membership:
    """Calls `on_change(added, dropped)`, with PeerMasters, after the list has changed."""

    def __init__(self, node: Node, state: State, cluster: Cluster, members: Members, tables: Tables,
                 on_change: Callable[[list[PeerMaster], list[PeerMaster]], None]) -> None:
        self._node, self._state, self._cluster, self._tables = node, state, cluster, tables
        self._fellows, self._on_change = members.fellows, on_change
        self._reported_for = state.cluster_id       # the cluster of `state.agreed`
        self._inherited = NO_LIST                   # from a cluster that was given up

    @property
    def cluster_id(self) -> bytes | None:
        """Return the cluster that this master belongs to, or whose list it has heard."""
        if self._state.is_member or self._tables.base is not None:
            return self._cluster.id
        return self._reported_for if self._state.agreed != NO_LIST else None

    def _newest(self) -> MasterList:
        state = self._state
        return newest(list_of(state.in_force), list_of(self._tables.base), state.agreed,
                      self._inherited)

    # -- what others know -----------------------------------------------------------------------
    def tell(self, peer: Peer) -> None:
        """Send the stored list, if there ever was one, to another master."""
        if self._fellows.agreed != NO_LIST and self.cluster_id is not None:
            self._node.send(peer, MasterListKnown(self.cluster_id, self._newest()))

    def hear(self, cluster_id: bytes | None, agreed: MasterList, is_led: bool = False) -> None:
        """Use a list that another node has reported, if it is newer.  A primary needs no report,
        nor does a master that `is_led` by one."""
        if (cluster_id is None or agreed == NO_LIST or not _is_valid(agreed)
                or (self._cluster.id or self.cluster_id) not in (None, cluster_id)):
            return
        if agreed.key > self._newest().key and not is_led and self._tables.in_force is None:
            self._reported_for = cluster_id
            self._state.put(agreed=agreed)
            self._node.durable()
        # Also after an older list: its sender stays away until it is shown a newer key.
        if self._fellows.agreed.key < agreed.key <= self._newest().key:
            self._review()

    # -- what this master knows -----------------------------------------------------------------
    def table_committed(self) -> None:
        """Use the list of a table that the current primary has committed."""
        was_resetting, self._fellows.resets = self._fellows.resets, False
        agreed = list_of(self._state.in_force)
        if agreed.listed != self._fellows.stored or was_resetting and self._is_stored():
            self._review()

    def _is_stored(self) -> bool:
        return bool(self._newest().listed or self._fellows.agreed != NO_LIST)

    def review_soon(self) -> None:
        """Look at the list again, outside the election or recovery step that has found a table."""
        if self._is_stored():
            self._node.set_timer(REVIEW, self._node.now, lambda node: self._review())

    def keep_list(self) -> None:
        """Keep using the current list without its table, until a new cluster has committed one."""
        self._inherited = self._fellows.agreed

    def be_sole(self) -> None:
        """Take the only configured address for another name of this master."""
        self._fellows.configured = self._fellows.own,
        self._on_change(*self._fellows.use(self._fellows.agreed))

    def _review(self) -> None:
        node, state, fellows = self._node, self._state, self._fellows
        if state.agreed != NO_LIST and self._cluster.id not in (None, self._reported_for):
            state.put(agreed=NO_LIST)           # a stray node has reported it
            node.durable()
        before, stored, was_listed = fellows.agreed, fellows.stored, fellows.own in fellows.listed
        added, dropped = fellows.use(self._newest())
        if (before.listed, stored) == (fellows.agreed.listed, fellows.stored):
            return
        node.log('the masters are %s%s', words(fellows.listed),
                 '' if fellows.stored else ', as configured')
        self._on_change(added, dropped)
        if was_listed and fellows.own not in fellows.listed and (state.is_member or stored):
            node.exit(0, 'this master was dropped from the cluster, whose masters are %s. To use it'
                      ' again, start it and run `neoctl add master %s`' % (
                          words(fellows.listed), readable(fellows.own)))


def _is_valid(agreed: MasterList) -> bool:
    listed = agreed.listed
    return len(listed) == len(addresses_in(agreed)) == len({master.id for master in listed})
