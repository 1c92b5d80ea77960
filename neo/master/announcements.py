"""What is told to whom: storages hear of clients, clients of storages, admins of all."""
import logging
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from ..cluster.formatting import rows_text
from ..cluster.ids import LETTERS, utc
from ..cluster.monitoring.problems import (COPIES_DIFFER, FOUND_CORRUPT, REFUSED, RIVAL, SILENT,
                                           UNREACHABLE, joined, read_only_server, with_problems)
from ..cluster.nodes.node import Node, Peer
from ..protocol.limits import STALE_NAME
from ..protocol.packets import NodesChanged
from ..protocol.types import (Floor, NodeInfo, NodeKind, NodeState, Problem, Protection, Reach,
                              Severity)
from .members import KINDS, Members
from .roster import Roster
from .status import SERVING, Status
from .storages import Storages
from .tables import Tables

RIVAL_GONE = 'rival gone'       # timer


class Announcements:

    def __init__(self, node: Node, status: Status, members: Members, tables: Tables,
                 storages: Storages, roster: Roster, on_places: Callable[[], None],
                 floor: Callable[[], Floor | None]) -> None:
        self._floor = floor
        self._node, self._status, self._members = node, status, members
        self._tables, self._storages = tables, storages
        self._roster, self._on_places = roster, on_places
        self._labels: dict[str, str] = {}   # of masters and absent daemons, as admins know them
        self._absent: list[str] = []        # admin nodes, likewise
        self._masters: list[str] = []       # ids of all, as admins know them
        self._rival: tuple[Problem, ...] = ()   # RIVAL, while that is so
        self._locked_out: tuple[Problem, ...] = ()      # LOCKED_OUT, likewise
        self._measured: dict[str, tuple[Problem, ...]] = {}     # by node id
        self.unreachable: dict[str, tuple[Reach, str]] = {}     # by node id; who cannot reach it
        # Ids of storages that clients take for down, and that hear of no client.
        self.bypassed: frozenset[str] = frozenset()
        self.awaited: frozenset[str] = frozenset()      # ids of storages: see NodeInfo

    def _is_served(self) -> bool:
        """Does the cluster serve, with a table of this master?"""
        return self._tables.in_force is not None and self._node.phase in SERVING

    # -- what is said of a node -----------------------------------------------------------------
    def _info(self, id: str) -> NodeInfo:
        info = self._roster.completed(self._plain_info(id))
        reach, text = Reach.OK, ''
        measured = self._measured.get(id, ())
        if info.state != NodeState.DOWN:
            reach, text = self.unreachable.get(id, (reach, text))
        text = self._members.refused.get(id, text)
        if not text and not measured:
            return info
        problems = [*info.problems, *measured]
        if text:
            # The condition begins with this one: see NodeInfo.
            kind = UNREACHABLE if reach else REFUSED
            severity = Severity.CRITICAL if reach == Reach.BLOCKING else Severity.WARNING
            problems.insert(0, kind.problem(severity, text=text))
        info = info._replace(reach=reach, refused=id in self._members.refused)
        return with_problems(info, problems)

    def _plain_info(self, id: str) -> NodeInfo:
        kind = KINDS[id[0]]
        if kind == NodeKind.MASTER:
            return self._master_info(id)
        peer = self._members.joined.get(id)
        if peer is None:
            known = self._members.known.get(id)
            if known is None:
                return NodeInfo(id, kind, None, NodeState.DOWN, '', '', '', '')
            info = NodeInfo(id, kind, known.address, NodeState.DOWN, known.name, known.topology,
                            '', '')
            if self._members.has_read_only_server(id):
                return with_problems(info, [read_only_server()])
            return info
        data = peer.data
        pending = kind == NodeKind.STORAGE and not self._storages.belongs(id)
        lacks = self._storages.lacks(peer) if kind == NodeKind.STORAGE and self._is_served() else ()
        info = NodeInfo(id, kind, data.address, NodeState.PENDING if pending else NodeState.RUNNING,
                        data.name, data.topology, '', data.database, lacks,
                        data.protection or self._protection_of(peer), disk=data.disk,
                        lacks_files=data.lacks_files, server=data.server)
        return with_problems(info, _problems_of(peer))

    def _info_for_storages(self, id: str) -> NodeInfo:
        client = self._members.clients.get(id)
        info = self._info(id)
        return info if client is None else info._replace(identity=client.data.identity)

    def _info_for_clients(self, id: str) -> NodeInfo:
        info = self._info(id)
        if id in self.bypassed:
            return info._replace(state=NodeState.DOWN)
        return info._replace(is_awaited=id in self.awaited)

    def _protection_of(self, peer: Peer) -> Protection:
        """Of a node that says nothing of it: as it has connected."""
        if peer.role is None:
            return Protection.UNKNOWN
        return Protection.SECRET if peer.certificate is None else Protection.TLS

    def _master_info(self, id: str) -> NodeInfo:
        node = self._node
        if id == node.id:
            info = NodeInfo(id, NodeKind.MASTER, node.address, NodeState.RUNNING, node.name, '',
                            '', '', protection=node.protection)
            return with_problems(info, (*self._rival, *self._locked_out, *node.problems))
        fellow = self._members.masters()[id]
        state = NodeState.DOWN if fellow.peer is None else NodeState.RUNNING
        name = self._members.known[id].name if (
            fellow.identity is None and id in self._members.known) else fellow.name
        info = NodeInfo(id, NodeKind.MASTER, fellow.address, state, name, '', '', '',
                        protection=fellow.protection)
        return with_problems(info, () if fellow.peer is None else fellow.problems)

    # -- what has changed -----------------------------------------------------------------------
    def listed_elsewhere(self) -> None:
        """Warn, for as long as its masters keep calling, that another cluster lists this master."""
        def end(node: Node) -> None:
            self._rival = ()
            self.masters_changed()
        self._node.set_timer(RIVAL_GONE, self._node.now + STALE_NAME, end)
        if not self._rival:
            self._rival = (RIVAL.problem(),)
            self._node.log('%s', joined(self._rival), level=logging.ERROR)
            self.masters_changed()

    def set_locked_out(self, problems: tuple[Problem, ...]) -> None:
        self._locked_out = problems
        self.masters_changed()

    def changed(self, id: str) -> None:
        """This node has come, gone or changed.  Who is gone for good is removed; a storage of the
        table is down."""
        if id[0] != LETTERS[NodeKind.CLIENT]:
            self.places_changed(id)
        if id in self._members.joined or self._storages.belongs(id) or id in self._absent:
            packet = NodesChanged((self._info(id),), ())
            to_storages = NodesChanged((self._info_for_storages(id),), ())
        else:
            packet = to_storages = NodesChanged((), (id,))
        packets = {NodeKind.STORAGE: to_storages}
        if packet.nodes and (id in self.bypassed or id in self.awaited):
            packets[NodeKind.CLIENT] = NodesChanged((self._info_for_clients(id),), ())
        for peer in self._hearing(id):
            if peer.id != id:
                self._node.send(peer, packets.get(peer.kind, packet))

    def set_awaited(self, ids: frozenset[str]) -> None:
        before, self.awaited = self.awaited, ids
        for id in sorted(before ^ ids):
            self.changed(id)

    def bypass_ended(self, id: str) -> None:
        """Introduce this storage and the clients to each other."""
        peer = self._members.storages.get(id)
        if peer is None:
            return
        if peer.data.settled:           # otherwise it is about to receive everything
            clients = tuple(map(self._info_for_storages, self._members.clients))
            self._node.send(peer, NodesChanged(clients, ()))
        self.changed(id)

    def places_changed(self, *announced: str) -> None:
        """Update the roster, and notify the admin nodes of what that changes, except for the nodes
        that are `announced` anyway."""
        roster, members = self._roster, self._members
        roster.update()
        absent, self._absent = self._absent, roster.absent()
        labels, self._labels = self._labels, {id: roster.label(id) for id in (
            *self._master_ids(), *members.admins, *self._absent, *self._storages.all())}
        changed = [id for id, label in self._labels.items() if id not in announced and (
            label != labels.get(id, '') and id not in members.storages
            or id in self._absent and self._absent != absent)]
        removed = [id for id in absent if id not in self._labels]
        if changed or removed:
            packet = NodesChanged(tuple([self._info(id) for id in changed]), tuple(removed))
            for id, peer in members.admins.items():
                if id not in announced:     # it is about to receive everything
                    self._node.send(peer, packet)
        self._on_places()

    def describe_daemons(self) -> list[NodeInfo]:
        """Return the masters, and the storages that belong to the cluster."""
        return [self._info(id) for id in (*self._master_ids(), *self._storages.staying(()))]

    def clients_removed(self, ids: list[str]) -> None:
        """These are gone, at once."""
        if ids:
            packet = NodesChanged((), tuple(ids))
            for peer in self._hearing(ids[0]):
                self._node.send(peer, packet)

    def _hearing(self, id: str) -> Iterator[Peer]:
        members = self._members
        yield from members.admins.values()
        if self._node.phase in SERVING:
            settled = [peer for peer in members.storages.values() if peer.data.settled]
            if id[0] == LETTERS[NodeKind.CLIENT]:
                # Clients are announced in the order of their numbers: who has not been told of
                # those that are there hears of none.
                yield from [peer for peer in settled if peer.id not in self.bypassed]
            elif id[0] == LETTERS[NodeKind.STORAGE]:
                yield from members.clients.values()
                yield from settled

    def masters_changed(self) -> None:
        """Another master has come or gone."""
        ids, former = self._master_ids(), self._masters
        self._masters = ids
        self.places_changed(*ids)
        self._tell_admins(NodesChanged(tuple([self._info(id) for id in ids]),
                                       tuple([id for id in former if id not in ids])))

    def masters_named(self) -> None:
        """Some may be called otherwise."""
        if self._masters != self._master_ids():
            self.masters_changed()

    def _master_ids(self) -> list[str]:
        return [self._node.id, *self._members.masters()]

    def condition_changed(self, peer: Peer) -> None:
        """What is wrong with this node is another thing now: that is for the operator."""
        self._tell_admins(NodesChanged((self._info(peer.id),), ()), peer)

    def refusals_changed(self) -> None:
        ids = *self._master_ids(), *self._storages.all()
        self._tell_admins(NodesChanged(tuple(map(self._info, ids)), ()))

    def set_unreachable(self, id: str, reach: Reach, text: str) -> None:
        """Notify the admin nodes of who cannot reach this storage, or this master."""
        before = self.unreachable.pop(id, (Reach.OK, ''))
        if reach != Reach.OK:
            self.unreachable[id] = reach, text
        if (reach, text) != before and (id == self._node.id or id in self._members.joined):
            self._tell_admins(NodesChanged((self._info(id),), ()))

    def set_measured(self, id: str, problems: Iterable[Problem]) -> None:
        """Replace the problems that this primary has measured of a storage or a master, and notify
        the admin nodes of a change.  They last while the node is down, since it may be flapping."""
        before = self._measured.pop(id, ())
        after = tuple(problems)
        if after:
            self._measured[id] = after
        is_listed = id in self._storages.all() or id in self._master_ids()
        if after != before and is_listed:
            self._tell_admins(NodesChanged((self._info(id),), ()))

    def _tell_admins(self, packet: NodesChanged, but: Peer | None = None) -> None:
        for admin in self._members.admins.values():
            if admin is not but:
                self._node.send(admin, packet)

    def table_changed(self) -> None:
        """Another table is in force; storages know it."""
        packet = self._tables.changed(self._floor())
        for peer in (*self._members.admins.values(), *self._members.clients.values()):
            self._node.send(peer, packet)

    def describe_to(self, peer: Peer) -> None:
        """Everything that is told of changes later: to who joins, or when the cluster starts."""
        node, members, ids = self._node, self._members, self._storages.all()
        info = self._info
        removed: list[str] = []
        if peer.kind == NodeKind.STORAGE:
            clients = () if peer.id in self.bypassed else members.clients
            ids, info = [*clients, *ids], self._info_for_storages
        elif peer.kind == NodeKind.CLIENT:
            info = self._info_for_clients
        else:
            # An admin node that joined before the election has the storages of an older table.
            removed = [id for id in members.known
                       if KINDS[id[0]] == NodeKind.STORAGE and id not in ids]
            ids = [*members.admins, *self._absent, *members.clients, *self._master_ids(), *ids]
        node.send(peer, NodesChanged(tuple([info(id) for id in ids]), tuple(removed)))
        if self._is_served():
            node.send(peer, self._tables.changed(self._floor()))
        if peer.kind != NodeKind.CLIENT:
            node.send(peer, self._status.packet())


def ordered(node: Node, peer: Peer, message: str, *args: Any) -> None:
    """For the log: what is done for an operator, or for a client that packs."""
    node.log(message + ' (ordered by %s)', *args, peer.id)


def _problems_of(peer: Peer) -> list[Problem]:
    """Return what the primary knows to be wrong with a node, and what the node has reported."""
    found = []
    if peer.silent:
        found.append(SILENT.problem(time=utc(peer.heard)))
    broken = peer.data.broken
    if broken:
        oid, tid = next(reversed(broken))
        records = 'records' if len(broken) > 1 else 'record'
        found.append(FOUND_CORRUPT.problem(count=len(broken), records=records, oid=oid, tid=tid))
    if peer.data.doubtful:
        partitions = sorted(peer.data.doubtful)
        found.append(COPIES_DIFFER.problem(partitions=rows_text(partitions), first=partitions[0]))
    found += peer.data.problems
    if peer.data.expiry:
        found.append(peer.data.expiry)
    return found
