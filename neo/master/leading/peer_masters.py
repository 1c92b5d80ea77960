"""The other masters of the cluster, as this one knows them."""
from collections.abc import Iterator
from typing import Any

from ...cluster.addresses import readable
from ...cluster.nodes.discovery import BackOff
from ...cluster.nodes.master_list import addresses_in, words
from ...cluster.nodes.node import Peer
from ...protocol.types import NO_LIST, Address, Listed, MasterList, Problem, TableKey

ALL_CHANGED = ' (if all addresses have changed: --reset-masters)'


class PeerMaster:
    """Another listed master; the `data` of the Peers at both its connections."""

    def __init__(self, address: Address) -> None:
        self.address = address
        self.peer: Peer | None = None       # outgoing, once it has accepted this master
        self.caller: Peer | None = None     # incoming
        self.lists_this = True              # False: its configured list lacks this master
        self.identity: bytes | None = None  # as last reported
        self.durable = False                # has it a state file?
        self.name = self.topology = ''
        self.cluster_id: bytes | None = None    # the cluster that it knows
        self.term = 0                       # the highest it has promised, as far as known
        # As those of a storage that has joined.
        self.grant: Any = None
        self.held: TableKey | None = None
        self.canvassed: Any = None          # its Canvass.Answer
        self.protection = 0                 # Protection, once it was asked
        self.problems: tuple[Problem, ...] = ()     # as it has reported them
        self.back_off = BackOff()
        self.trouble: str | None = None     # why it is unreachable; already logged

    def end_term(self) -> None:
        self.grant = self.held = None

    def holds(self, table: Any) -> bool:
        return self.held is not None and self.held >= table.key


class PeerMasters:
    """The masters in the `agreed` list or, if that is empty or this master `resets` it, those at
    the configured `addresses`.  This master, at `own`, waits to be added unless it is listed."""

    is_in_server = False        # each listed master is part of a neoserver

    def __init__(self, own: tuple[str, int], addresses: Any, agreed: MasterList = NO_LIST,
                 resets: bool = False) -> None:
        self.own, self.resets = Address(*own), resets
        self.configured = tuple(Address(*address) for address in addresses or [own])
        self._all: dict[Address, PeerMaster] = {}
        self.use(agreed)

    def use(self, agreed: MasterList) -> tuple[list[PeerMaster], list[PeerMaster]]:
        """Change the list.  Return the peer masters that are new, and those that are gone."""
        self.agreed, before = agreed, self._all
        self.stored: tuple[Listed, ...] = () if self.resets else agreed.listed
        self.listed = addresses_in(agreed) if self.stored else self.configured
        self._all = {address: before.get(address) or PeerMaster(address)
                     for address in self.listed if address != self.own}
        return ([other for other in self if other.address not in before],
                [other for other in before.values() if other.address not in self._all])

    @property
    def number(self) -> int:
        return self.number_of(self.own)

    @property
    def may_be_itself(self) -> bool:
        """Return whether the only configured address may be another name of this master."""
        return len(self.listed) == 1 and not self.stored and self.own not in self.listed

    def why_waits(self) -> str:
        """Return why this master takes no part in the cluster, or ''."""
        if self.own not in self.listed:
            what = 'is not among the masters of the cluster (%s)' % words(self.listed)
        elif not self.stored and (others := [other.address for other in self
                                             if not other.lists_this]):
            what = 'is not listed by the master at %s' % readable(others[0])
        else:
            return ''
        return 'this master %s, and waits for `neoctl add master %s`%s' % (
            what, readable(self.own),
            ALL_CHANGED if self.stored and not self.is_in_server else '')

    def why_not_lead(self, table: Any) -> str:
        """Return why this master must not write the table that follows this newest one, or ''.  A
        sole master relies on that: it does not ask whether it is still the primary."""
        listed = addresses_in(table)
        if listed and self.own not in listed and not self.resets and not self.why_waits():
            return 'waiting for another master (%s): this one is being dropped' % words(listed)
        return self.why_waits()

    def first_of_term(self, table: Any, is_forced: bool = False) -> Any:
        """Return the first table of this master's term, with the list that it must have."""
        if self.resets or is_forced and self.why_not_lead(table):
            return table.amended(listed=self.stored)
        return table

    def __bool__(self) -> bool:
        return bool(self._all)

    def __iter__(self) -> Iterator[PeerMaster]:
        return iter(self._all.values())

    def at(self, address: tuple[str, int] | None) -> PeerMaster | None:
        return self._all.get(Address(*address)) if address else None

    def recognize(self, fellow: PeerMaster, identity: bytes) -> None:
        """Record who is at this address.  Its state file may have come from another listed one."""
        for other in self:
            if other.identity == identity and other.peer is None:
                other.identity = None
        fellow.identity = identity

    def number_of(self, address: Address) -> int:
        return self.listed.index(address) if address in self.listed else len(self.listed)

    def reached(self) -> list[PeerMaster]:
        return [fellow for fellow in self if fellow.peer is not None]

    def before(self) -> int:
        """Return how many responsive peer masters are listed before this one."""
        return len([fellow for fellow in self if fellow.peer is not None
                    and not fellow.peer.silent
                    and self.number_of(fellow.address) < self.number])

    def missing(self) -> str:
        return ', '.join('the master at %s (%s)' % (
            readable(fellow.address), fellow.trouble or 'not contacted yet')
            for fellow in self if fellow.peer is None)
