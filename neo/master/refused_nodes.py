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


def why_refused(holder: Trust, verifier: Trust) -> str | None:
    if holder.certificate in verifier.revoked:
        return 'it is revoked'
    if not any(issuer in verifier.authorities for issuer in holder.issuers):
        return 'its CA is not in their ca.crt'
    if not holder.is_current:
        return 'it or its CA has expired, or is not valid yet'
    return None


def refusals(trusts: dict[str, Trust], verifiers: set[str]) -> dict[str, str]:
    """Return the condition of each node that one of the `verifiers` refuses.  Of two nodes that
    refuse each other, the one that more nodes refuse is at fault."""
    reasons = {id: {other: why for other in sorted(verifiers)
                    if (why := why_refused(trust, trusts[other]))} for id, trust in trusts.items()}
    found = {}
    for id, refusers in reasons.items():
        for other, why in refusers.items():
            if id not in reasons[other] or len(reasons[other]) <= len(refusers):
                found[id] = 'other nodes refuse its certificate, because ' + why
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
        """Close these connections.  A revoked primary is replaced in the same turn, or else kept:
        it would continue without the nodes that leave it, and have the only up-to-date copies."""
        leader = self._voter.leader
        replaces_leader = leader in revoked
        if replaces_leader and not self._can_lead_without(revoked):
            return
        for peer in revoked:
            self._node.drop(peer, 'its certificate is revoked')
        if replaces_leader:
            self._stand()

    def _can_lead_without(self, revoked: list[Peer]) -> bool:
        self._tables.learn()
        table = self._tables.newest
        if table is None or self._node.phase != ClusterState.RECOVERING:
            return False
        others = {id for id, peer in self._members.reached().items()
                  if not peer.silent and peer not in revoked}
        return (self._node.id not in self._members.refused and table.operational(others)
                and self._tables.is_elected_by({self._node.id, *others})
                and not self._members.fellows.why_not_lead(table))
