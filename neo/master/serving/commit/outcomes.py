"""The outcome of a transaction, for clients that have lost the answer to *finish*."""
from typing import Any

from ....cluster.nodes.node import Node, Peer
from ....protocol.packets import Error, WhatBecameOf
from ....protocol.types import ErrorCode
from ...round import Poll
from ...tables import Tables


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
        before = tables.in_force        # a copy may catch up after it has answered

        def done(answers: dict[Peer, Any]) -> None:
            self._asked -= 1
            errors = [answer for answer in answers.values() if type(answer) is Error]
            known = {peer.id: answer.tid for peer, answer in answers.items()
                     if type(answer) is not Error}
            # An import has several tids, and each storage knows those of its partitions.
            if before.operational(known) and tables.in_force.operational(known):
                tids = [tid for tid in known.values() if tid is not None]
                node.answer(peer, request_id, WhatBecameOf.Answer(ttid, max(tids, default=None)))
            elif errors:
                node.refuse(peer, request_id, errors[0].error, errors[0].message)
            else:                       # the client asks again
                node.refuse(peer, request_id, ErrorCode.NOT_READY, 'the storages have changed')
        Poll(node, tables, dict.fromkeys(tables.present(), WhatBecameOf(ttid)), done)
