"""Masters and storages whose certificates their peers refuse (docs/design/reachability.md)."""
from collections.abc import Callable

from ..cluster.nodes.node import Node, Peer, handles
from ..protocol.packets import TrustChanged
from ..protocol.types import ClusterState, NodeKind, Trust
from .announcements import Announcements
from .leading.voter import Voter
from .members import Members
from .tables import Tables


@handles(TrustChanged, sender=(NodeKind.STORAGE, NodeKind.MASTER))
def trust_changed(master: Node, peer: Peer, packet: TrustChanged, request_id: int) -> None:
    peer.trust = packet.trust


def _accepts_ca(verifier: Trust, holder: Trust) -> bool:
    return any(issuer in verifier.authorities for issuer in holder.issuers)


def refusals(trusts: dict[str, Trust], present: set[str]) -> dict[str, str]:
    """Return the condition of each node that could not connect with one that is `present`.  If
    the CAs of two nodes do not fit, the one with more such conflicts is at fault."""
    revoked = {certificate for id in present for certificate in trusts[id].revoked}
    valid = {id: trusts[id] for id in present if trusts[id].is_valid}
    conflicts = {id: [other for other, theirs in valid.items()
                      if not (_accepts_ca(trust, theirs) and _accepts_ca(theirs, trust))]
                 for id, trust in trusts.items()}
    found = {}
    for id, trust in trusts.items():
        # OpenSSL ignores a superseded list, and that of another CA with the same name.
        is_ignored = trust.is_valid and trust.certificate in trust.revoked
        if trust.certificate in revoked and not is_ignored:
            found[id] = 'other nodes refuse its certificate, because it is revoked'
        elif not trust.is_valid:
            found[id] = 'it cannot reconnect: its certificate or ca.crt is wrong or has expired'
        elif any(len(conflicts[other]) <= len(conflicts[id]) for other in conflicts[id]):
            found[id] = 'it cannot reconnect: its certificate or ca.crt does not fit other nodes'
    return found


class RefusedNodes:
    """Maintains `members.refused`.  `stand()` makes this master request a term."""

    def __init__(self, node: Node, members: Members, tables: Tables, voter: Voter,
                 announcements: Announcements, stand: Callable[[], None]) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._voter, self._announcements, self._stand = voter, announcements, stand
        self._trusts: dict[str, Trust] = {}     # the last report of each node
        self._verifiers: set[str] = set()       # those of them that are connected

    def review(self, own: Trust) -> None:
        """Announce which nodes are refused.  An absent node is judged by its last report."""
        members = self._members
        present = {peer.id: peer.trust for peer in self._node.peers.values() if peer.trust}
        present[self._node.id] = own
        absent = members.known.keys() - members.reached().keys()
        trusts = {id: trust for id, trust in self._trusts.items() if id in absent} | present
        if trusts == self._trusts and present.keys() == self._verifiers:
            return
        self._trusts = trusts
        self._verifiers = set(present)
        before = members.refused
        members.refused = refusals(trusts, self._verifiers)
        if members.refused != before:
            self._announcements.refusals_changed()

    def cut_off(self, revoked: list[Peer]) -> None:
        """Close these connections, unless the cluster needs them.  A revoked primary is replaced
        in the same turn: it would continue without the nodes that leave it."""
        if not revoked or not self._can_lead_without(revoked):
            return
        replaces_leader = self._voter.leader in revoked
        for peer in revoked:
            self._node.drop(peer, 'its certificate is revoked')
        if replaces_leader:
            self._stand()

    def _can_lead_without(self, revoked: list[Peer]) -> bool:
        node, members, tables = self._node, self._members, self._tables
        if self._voter.leader is not None:
            tables.learn()
        if tables.base is None or node.phase == ClusterState.STOPPING:
            return False
        others = {id for id, peer in members.reached().items()
                  if not peer.silent and peer not in revoked}
        return (node.id not in members.refused and tables.is_elected_by({node.id, *others})
                and not members.fellows.why_not_lead(tables.newest))
