"""Read-ahead: objects sent before a client asks for them, provided that they need no wait."""
from collections.abc import Sequence
from typing import TYPE_CHECKING

from ..cluster.references import references
from ..protocol.limits import AROUND
from ..protocol.packets import Load, LoadSome
from ..protocol.types import Loaded
from .engine.interface import BrokenData

if TYPE_CHECKING:
    from .node import Storage


def neighbours(node: 'Storage', packet: Load, encoding: int, data: bytes) -> tuple[
        Sequence[Loaded], Sequence[int]]:
    """Return the referenced objects that are readable here, and the oids of the others."""
    here: list[int] = []
    elsewhere: list[int] = []
    for oid in references(encoding, data)[:min(packet.around, AROUND)]:
        if oid != packet.oid:
            (here if node.placement.of_oid(oid) in node.readable else elsewhere).append(oid)
    return available(node, here, packet.before) if here else (), elsewhere


def neighbours_of_some(node: 'Storage', packet: LoadSome,
                       records: Sequence[Loaded]) -> Sequence[Loaded]:
    """Return as many of the objects that `records` refer to as the client still wants."""
    room = min(packet.around, AROUND) - len(records)
    asked, found = frozenset(packet.oids), dict[int, None]()
    for it in records:
        if len(found) >= room:
            break
        found.update(dict.fromkeys([
            oid for oid in references(it.encoding, it.data)
            if oid not in asked and node.placement.of_oid(oid) in node.readable]))
    return available(node, list(found)[:room], packet.before) if found and room > 0 else ()


def available(node: 'Storage', oids: Sequence[int], before: int) -> Sequence[Loaded]:
    """Return the last revisions below `before` that are small, intact and not in doubt."""
    transactions = node.transactions
    if transactions.locked:
        oids = [oid for oid in oids if transactions.locked_object(oid, before) is None]
    try:
        found = node.engine.small(oids, before)
    except BrokenData as error:
        node.conditions.broken(error)       # a client that loads it gets the error
        return []
    if transactions.locked:
        # The next revision may still be dropped.
        found = [it for it in found if it.next_tid is None
                 or transactions.locked_below(it.next_tid + 1) is None]
    return found
