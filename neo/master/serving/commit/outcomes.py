"""The outcome of a transaction, for clients that have lost the answer to *finish*."""
from typing import TYPE_CHECKING, Any

from ....cluster.ids import term_of
from ....cluster.nodes.node import Node, Peer, Refused, handles
from ....cluster.nodes.roles import READER
from ....protocol.packets import Error, WhatBecameOf
from ....protocol.types import ErrorCode, NodeKind
from ....protocol.versions import NEO_2_1
from ...round import Poll
from ...status import SERVING
from ...tables import Tables

if TYPE_CHECKING:
    from ...node import Master


class Outcomes:

    def __init__(self, node: Node, tables: Tables) -> None:
        self._node, self._tables = node, tables
        # ttid being finished -> the clients that asked, with request ids
        self._waiting: dict[int, list[tuple[Peer, int]]] = {}
        self._asked = 0                 # questions to storages that are not answered

    def __bool__(self) -> bool:
        return bool(self._waiting or self._asked)

    def wait(self, ttid: int, peer: Peer, request_id: int) -> None:
        """Defer the answer until the transaction has finished."""
        self._waiting.setdefault(ttid, []).append((peer, request_id))

    def known(self, ttid: int, tid: int | None) -> None:
        for peer, request_id in self._waiting.pop(ttid, ()):
            self._node.answer(peer, request_id, WhatBecameOf.Answer(ttid, tid))

    def ask_storages(self, ttid: int, peer: Peer, request_id: int) -> None:
        node, tables = self._node, self._tables
        self._asked += 1

        def done(answers: dict[Peer, Any]) -> None:
            self._asked -= 1
            errors = [answer for answer in answers.values() if type(answer) is Error]
            known = {peer.id: answer.tid for peer, answer in answers.items()
                     if type(answer) is not Error}
            # An import has several tids, and each storage knows those of its partitions.
            if tables.in_force.operational(known):
                tids = [tid for tid in known.values() if tid is not None]
                node.answer(peer, request_id, WhatBecameOf.Answer(ttid, max(tids, default=None)))
            elif errors:
                node.refuse(peer, request_id, errors[0].error, errors[0].message)
            # Otherwise the outcome is unknown, and the client's connection closes too.
        Poll(node, tables, dict.fromkeys(tables.present(), WhatBecameOf(ttid)), done)


@handles(WhatBecameOf, sender=NodeKind.CLIENT, phase=SERVING)
def what_became_of(master: 'Master', peer: Peer, packet: WhatBecameOf, request_id: int) -> None:
    ttid = packet.ttid
    outcomes = master.serving.outcomes
    if term_of(ttid) > master.term:
        raise Refused(ErrorCode.REFUSED, 'ttid %#x is from a future term' % ttid)
    if ttid in master.serving.transactions.by_ttid:
        outcomes.wait(ttid, peer, request_id)
        return
    # A *finish* that is still on its way, on a connection that its client has given up, must not
    # contradict this answer.  The client keeps its identity when it reconnects.
    for client in master.members.clients.values():
        if (slot := client.data.slot(ttid)) in client.data.ttids:
            # A client of NEO 2.0 changes its identity, but not its host.
            if client.data.identity != peer.data.identity and (
                    peer.version >= NEO_2_1 or peer.role == READER or client.host != peer.host):
                raise Refused(ErrorCode.REFUSED, 'transaction %#x belongs to another client' % ttid)
            del client.data.ttids[slot]
    outcomes.ask_storages(ttid, peer, request_id)
