"""Where the daemons are, or were last: their machines, and the admin nodes that are down
(docs/design/operators.md).  Apart from reports, only `finalize` depends on it."""
import re
from itertools import count
from typing import NamedTuple

from ..cluster.addresses import is_wildcard
from ..cluster.ids import node_id, node_order, number_of
from ..cluster.nodes.node import Node, Peer
from ..cluster.notes.declared import ROSTER, Daemon
from ..protocol.limits import MAX_ABSENT_ADMINS, MAX_MACHINE, NOTE_TEXTS
from ..protocol.packets import Identify
from ..protocol.types import Address, ClusterState, NodeInfo, NodeKind
from .members import Members
from .notes import Notes

TEXTS = 5                       # of a record in the note
OVERLAP = 60.0                  # seconds by which an admin node may precede its predecessor's end
ADMIN = NodeKind.ADMIN


class Place(NamedTuple):
    name: str
    address: Address | None
    label: str                  # its `topology`, if it has one; always an admin node's machine
    source: str                 # the host from which it connects to this master, if that is known

    @property
    def host(self) -> str:
        return self.address.host if self.address else ''

    @property
    def port(self) -> int:
        return self.address.port if self.address else 0

    def record(self, id: str) -> Daemon:
        return Daemon(id, self.name, self.host, self.port, self.label, self.source)


def _is_local(host: str) -> bool:
    return is_wildcard(host) or host in ('localhost', '::1') or host.startswith('127.')


def _is_admin(id: str) -> bool:
    return id[0] == 'A'


def _place_of(peer: Peer) -> Place:
    data = peer.data
    return Place(data.name, data.address and Address(*data.address), data.topology, peer.host or '')


class Roster:

    def __init__(self, node: Node, members: Members) -> None:
        self._node, self._members = node, members
        self._places: dict[str, Place] = {}
        self._newcomers: dict[str, float] = {}      # admin nodes without a predecessor: since when
        self._noted: list[Daemon] = []      # as last saved or loaded
        self.retired_hosts: frozenset[str] = frozenset()        # by a scale-down of neoservers

    # -- admin nodes --------------------------------------------------------------------------
    def absent(self) -> list[str]:
        """Return the ids of the admin nodes that are down, and are expected back."""
        return [id for id, place in self._places.items() if _is_admin(id)
                and id not in self._members.admins and place.host not in self.retired_hosts]

    def admin_id(self, peer: Peer, packet: Identify) -> str:
        """Return the id of a joining admin node: the one that it had, if possible."""
        place = Place(packet.name, packet.address, packet.topology, peer.host or '')
        id = self._predecessor(place, self.absent())
        if id is None and packet.id and number_of(packet.id, ADMIN) and (
                packet.id not in self._places):
            id = packet.id
        if id is None:
            id = self._free_id()
            self._newcomers[id] = self._node.now
        return id

    def admin_left(self, peer: Peer) -> None:
        """Forget an admin node whose successor is already there: its lost connection was noticed
        late, a new container was started first, or its greeting has outlived it."""
        was_new = self._newcomers.pop(peer.id, None) is not None
        place = self._places.get(peer.id)
        if was_new and any(self._places.get(id) == place for id in self._members.admins):
            self._places.pop(peer.id, None)
            return
        for id, since in self._newcomers.items():
            if since >= max(peer.since, peer.heard - OVERLAP) and self._predecessor(
                    self._places[id], [peer.id]):
                del self._newcomers[id]
                self.forget(peer.id)
                return

    def _free_id(self) -> str:
        return next(id for number in count(1) if (id := node_id(ADMIN, number)) not in self._places)

    def _predecessor(self, new: Place, ids: list[str]) -> str | None:
        """Return which of these admin nodes has come back as `new`: one on the same machine with
        its name or address, or else one with its name that had a machine to itself, as a container
        has.  If localhost has been given a real name, only the port is left to go by."""
        others = {name for id, place in self._places.items() if not _is_admin(id)
                  for name in (place.label, place.host)}
        machine = self._machine(new)

        def likeness(id: str) -> int:
            old = self._places[id]
            if self._machine(old) == machine:
                return 5 * (old.name == new.name) + 4 * (old.address == new.address)
            if self._is_renamed(old, machine) and old.port == new.port:
                return 3 if old.name == new.name else 1
            return 2 * (old.name == new.name and self._machine(old) not in others)
        return max(filter(likeness, ids), key=likeness, default=None)

    def _is_renamed(self, admin: Place, machine: str) -> bool:
        return _is_local(self._machine(admin)) and not _is_local(machine)

    def forget(self, id: str) -> None:
        del self._places[id]

    # -- machines -----------------------------------------------------------------------------
    def _machine(self, admin: Place) -> str:
        """Return the label of an admin node, or else its host as the nodes beside it name it.  Its
        own address says little, since that is usually 127.0.0.1."""
        if admin.label:
            return admin.label
        others = [place for id, place in self._places.items() if not _is_admin(id)]
        is_here = _is_local(admin.source)
        is_comparable = is_here or not _is_local(admin.host)
        if is_comparable and any(other.host == admin.host for other in others):
            return admin.host
        if is_here:
            return str(self._node.address[0]) if admin.source else admin.host
        hosts = [other.host for other in others if other.source == admin.source]
        return hosts[0] if hosts else admin.source if _is_local(admin.host) else admin.host

    def _settled(self, admin: Place) -> Place:
        """Fix the machine of an admin node: its source address may mean another to a successor."""
        return admin._replace(label=self._machine(admin)[:MAX_MACHINE])

    def label(self, id: str) -> str:
        """Return the machine of a node, or '' if its address says all that is known."""
        place = self._places.get(id)
        return '' if place is None or _is_admin(id) and place.label == place.host else place.label

    def completed(self, info: NodeInfo) -> NodeInfo:
        """Add what only the roster knows of a node."""
        place = self._places.get(info.id)
        if place is None or info.address not in (None, place.address):
            return info
        return info._replace(name=info.name or place.name, address=place.address,
                             topology=info.topology or self.label(info.id))

    # -- changes ------------------------------------------------------------------------------
    def update(self) -> None:
        """Record where the connected daemons are, and drop those that have left the cluster."""
        node, members, places = self._node, self._members, self._places
        masters = members.masters()
        for id, peer in members.storages.items():
            places[id] = _place_of(peer)
        for id, fellow in masters.items():
            if fellow.caller is not None:
                places[id] = _place_of(fellow.caller)
        places[node.id] = Place(node.name, Address(*node.address), node.topology,
                                places[node.id].source if node.id in places else '')
        for id, peer in members.admins.items():
            places.pop(id, None)        # so that the longest absent come first
            places[id] = self._settled(_place_of(peer))
        staying = {node.id, *masters, *members.joined, *members.added(),
                   *self.absent()[-MAX_ABSENT_ADMINS:]}
        if node.phase != ClusterState.RUNNING:      # the members may not be known yet
            staying.update([daemon.id for daemon in self._noted])
        self._places = {id: place for id, place in places.items() if id in staying}

    def save(self, notes: Notes) -> None:
        """Leave the roster to later primaries, if any admin node is there to show it."""
        if self._noted or any(map(_is_admin, self._places)):
            self._noted = [self._places[id].record(id)
                           for id in sorted(self._places, key=node_order)[:NOTE_TEXTS // TEXTS]]
            notes.put(ROSTER, *self._noted)

    def load(self, notes: Notes) -> None:
        """Adopt the roster of an earlier primary.  Connected admin nodes keep their ids."""
        records = notes.read(ROSTER)
        if records == self._noted:
            return
        self._noted = records
        self._places = {
            id: Place(name, Address(host, port) if host else None, label[:MAX_MACHINE], source)
            for id, name, host, port, label, source in records
            if re.fullmatch('[MSA][1-9][0-9]{0,8}', id) and port < 1 << 16}
        admins = {id: self._settled(_place_of(peer)) for id, peer in self._members.admins.items()}
        # Those that have not moved come first, so that nobody else takes their place.
        for id in sorted(admins, key=lambda id: admins[id] not in self._places.values()):
            if previous := self._predecessor(admins[id], [*filter(_is_admin, self._places)]):
                self._newcomers.pop(id, None)
                self.forget(previous)
        displaced = [self._places[id] for id in admins if id in self._places]
        self._places |= admins
        for place in displaced:
            self._places[self._free_id()] = place
