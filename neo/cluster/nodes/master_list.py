"""The list of masters that the partition table stores once a command has changed it
(docs/design/masters.md, "Changing the masters").

Only committed lists are passed on, each with the key of a table that has it.  So the highest key
wins, whoever reports it.
"""
from collections.abc import Collection, Iterable
from typing import Any

from ...protocol.types import NO_LIST, Address, MasterList, TableKey
from ..addresses import is_loopback, readable


def list_of(table: Any) -> MasterList:
    """Return the list of a committed Table or PartitionTable, or of None."""
    return NO_LIST if table is None else MasterList(TableKey(table.term, table.ptid), table.listed)


def newest(*lists: MasterList) -> MasterList:
    return max(lists, key=lambda agreed: agreed.key)


def supersedes(agreed: MasterList, other: MasterList) -> bool:
    return agreed.key > other.key and agreed.listed != other.listed


def addresses_in(holder: Any) -> tuple[Address, ...]:
    """Return the addresses in a MasterList or a table; none for None."""
    if holder is None:
        return ()
    return tuple(dict.fromkeys([master.address for master in holder.listed]))


def may_be_listed(address: tuple[str, int], listed: Collection[tuple[str, int]]) -> bool:
    """Return whether a master that is known by this address may be one of these.  Behind NAT, the
    loopback interface can be the only way to one that has not told its own name yet."""
    return address in listed or is_loopback(address[0]) and not any(
        is_loopback(host) for host, _ in listed)


def words(addresses: Iterable[tuple[str, int]]) -> str:
    return ' '.join(map(readable, addresses))
