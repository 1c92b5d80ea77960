"""What clients are sent before they ask for it: never what they would have to wait for."""
from collections.abc import Sequence
from typing import Any

from ..cluster.references import references
from ..protocol.limits import AROUND
from ..protocol.packets import Load, LoadSome
from ..protocol.types import Loaded
from .engine.interface import BrokenData


def neighbours(node: Any, packet: Load, encoding: int, data: bytes) -> tuple[
        Sequence[Loaded], Sequence[int]]:
    """Of those that an object refers to: what can be read here, and the oids of others."""
    here: list[int] = []
    elsewhere: list[int] = []
    for oid in references(encoding, data)[:min(packet.around, AROUND)]:
        if oid != packet.oid:
            (here if oid % node.partitions in node.readable else elsewhere).append(oid)
    return told_at_once(node, here, packet.before) if here else (), elsewhere


def neighbours_of_some(node: Any, packet: LoadSome, records: Sequence[Loaded]) -> Sequence[Loaded]:
    """Of those that these objects refer to, as many as are still wanted."""
    room = min(packet.around, AROUND) - len(records)
    asked, found = frozenset(packet.oids), dict[int, None]()
    for it in records:
        if len(found) >= room:
            break
        found.update(dict.fromkeys([
            oid for oid in references(it.encoding, it.data)
            if oid not in asked and oid % node.partitions in node.readable]))
    return told_at_once(node, list(found)[:room], packet.before) if found and room > 0 else ()


def told_at_once(node: Any, oids: Sequence[int], before: int) -> Sequence[Loaded]:
    """The last revisions below `before` of these objects, as far as they are small, whole and sure.
    """
    transactions = node.transactions
    if transactions.locked:
        oids = [oid for oid in oids if transactions.locked_object(oid, before) is None]
    try:
        found = node.engine.small(oids, before)
    except BrokenData as error:
        node.conditions.broken(error)       # who asks for one of them will hear of it
        return []
    if transactions.locked:
        # What follows may still be dropped.
        found = [it for it in found if it.next_tid is None
                 or transactions.locked_below(it.next_tid + 1) is None]
    return found
