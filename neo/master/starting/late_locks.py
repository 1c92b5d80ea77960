"""Which of the transactions that a returning storage has only locked were committed
(docs/design/masters.md).  It keeps those, since it may have their only intact records."""
from collections.abc import Callable
from functools import partial
from itertools import takewhile
from typing import Any

from ...cluster.nodes.node import Node, Peer
from ...protocol.packets import Error, WhatBecameOf
from ...protocol.types import Unfinished
from ..round import Poll
from ..tables import Tables
from .in_doubt import locked_by, tid_of


def ask_outcomes(node: Node, tables: Tables, storage: Peer, last_told: int,
                 on_known: Callable[[Peer], None]) -> None:
    """Set `storage.data.committed`, and call `on_known(storage)` if it then still holds the table
    in force.  The question is by ttid, because the tid of a dropped transaction can be imported."""
    if storage.data.has_asked_outcomes:
        return
    storage.data.has_asked_outcomes = True
    locked = sorted(locked_by(storage.data.grant).values(), key=tid_of)
    tids: dict[int, int] = {}           # by ttid; 0 if no storage knows it

    def is_committed(transaction: Unfinished) -> bool:
        # Above `last_told`, it may yet be dropped.
        return tids[transaction.ttid] == transaction.tid and tid_of(transaction) <= last_told

    def answered(ttid: int, answers: dict[Peer, Any]) -> None:
        # An import has several tids, and each storage knows those of its partitions.
        tids[ttid] = max([answer.tid or 0 for answer in answers.values()
                          if type(answer) is not Error], default=0)
        if len(tids) == len(locked):
            # To unlock a transaction claims that no earlier one is missing.
            storage.data.committed = tuple(takewhile(is_committed, locked))
            if storage in tables.holders():
                on_known(storage)

    for transaction in locked:
        questions = dict.fromkeys(tables.present(), WhatBecameOf(transaction.ttid))
        Poll(node, tables, questions, partial(answered, transaction.ttid))
