"""Who cannot reach whom, and when the cluster continues without a storage for that reason
(docs/design/reachability.md).

    report     clients name the storages that they cannot reach, storages verify each other's
               addresses, and other masters name the clients that cannot reach the primary
    exclude    the cells of a storage that most applications cannot reach become out of date
    hold       they stay so until the storage has been reachable for a while, longer each time

A storage that is slow is held out in the same way (bypass.py).
"""
import logging
from collections import Counter
from collections.abc import Callable, Collection, Iterable
from typing import Any, NamedTuple

from ....cluster.addresses import readable
from ....cluster.nodes.node import Node, Peer
from ....cluster.nodes.roles import READER
from ....protocol import limits
from ....protocol.packets import CannotReach, ClientRedirected
from ....protocol.types import Reach
from ....protocol.wording import several_settings
from ...announcements import Announcements
from ...members import Members
from ...storages import Storages
from ...tables import Tables
from .address_checks import AddressChecks, is_quiet
from .bypass import Bypass
from .exclusions import Exclusion, Exclusions
from .writers import is_writer, writers_text

REACH = 'reach'                 # timer
NAMED = 3                       # nodes that a report names; the others are counted
LOG_PAUSE = 10.0                # seconds between log lines about one node, unless its Reach changes
FIX_STORAGE = ('Check its %s, what that name resolves to on each machine, and firewalls'
               % several_settings('bind', 'advertise'))


class Complaint(NamedTuple):
    reason: str
    since: float


class Stranded(NamedTuple):
    """A client that reaches another master, and not this one."""
    name: str
    host: str | None
    master: str                 # id of one that it reaches
    seen: float
    read_only: bool
    kind: int | None


class Reachability:
    """Of one term.  `on_change()` is called when a storage may have become able to take data."""

    def __init__(self, node: Node, members: Members, tables: Tables, storages: Storages,
                 announcements: Announcements, verifies: bool,
                 exclusions: Exclusions, bypass: Bypass,
                 may_exclude: Callable[[], bool], on_change: Callable[[], None]) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._storages, self._announcements = storages, announcements
        self._may_exclude, self._on_change = may_exclude, on_change
        self.checks = AddressChecks(node, members, storages, verifies, self.review)
        self._complaints: dict[Peer, dict[str, Complaint]] = {}     # client -> storage id -> ...
        self._stranded: dict[bytes, Stranded] = {}                  # by identity
        self._arrived: dict[bytes, float] = {}      # when clients last identified themselves here
        self._exclusions, self._bypass = exclusions, bypass
        self._barred: set[Peer] = set()             # storages that get no data
        self._standing: dict[Peer, tuple[bool, bool]] = {}      # when `on_change` was last called
        self._logged: dict[str, tuple[Reach, str, float]] = {}
        self._timer_is_set = False
        self._term = tables.term

    # -- what others ask ------------------------------------------------------------------------
    def bars(self, peer: Peer) -> bool:
        """Return whether this storage must wait before it replicates or becomes readable."""
        return (peer in self._barred or self.checks.is_open(peer)
                or self._exclusions.held(peer.id) is not None)

    def separates(self, client: Peer, storage: Peer) -> bool:
        """Return whether this client has reported that it cannot reach this storage."""
        return storage.id in self._complaints.get(client, ())

    def describe(self, storage: Peer) -> str:
        """Return who cannot reach this storage, also if a probe has failed since the review."""
        announced = self._announcements.unreachable.get(storage.id)
        return (announced or self._describe_storage(storage, {}, []))[1]

    def give_up(self) -> None:
        """End with the term, whose reports no longer count."""
        self._bypass.give_up()
        for peer in self._members.storages.values():
            peer.data.unreachable = False
        for id in list(self._announcements.unreachable):
            self._announcements.set_unreachable(id, Reach.OK, '')

    # -- what is reported -----------------------------------------------------------------------
    def complain(self, client: Peer, packet: CannotReach) -> None:
        before = self._complaints.get(client, {})
        self._complaints[client] = {
            id: Complaint(reason[:limits.MAX_FAILURE],
                          before[id].since if id in before else self._node.now)
            for id, reason in packet.storages if id in self._members.storages or id in before}
        self._review_soon()

    def arrived(self, identity: bytes) -> None:
        """Record that a client has reached this master, whether or not it is accepted."""
        self._stranded.pop(identity, None)
        self._arrived.pop(identity, None)
        self._arrived[identity] = self._node.now
        if len(self._arrived) > limits.MAX_CLIENTS:
            del self._arrived[next(iter(self._arrived))]

    def redirected(self, master: Peer, packet: ClientRedirected) -> None:
        now, arrived = self._node.now, self._arrived.get(packet.identity)
        has_just_arrived = arrived is not None and now - arrived < limits.CONNECT_TIMEOUT
        has_room = packet.identity in self._stranded or len(self._stranded) < limits.MAX_CLIENTS
        if has_room and not has_just_arrived:
            self._stranded[packet.identity] = Stranded(
                packet.name, packet.host, master.id, now, packet.read_only, packet.client_kind)
            self._review_soon()

    # -- what follows from it -------------------------------------------------------------------
    def _review_soon(self) -> None:
        if not self._timer_is_set:
            self._timer_is_set = True
            self._node.set_timer(REACH, self._node.next_tick(limits.WATCH_INTERVAL))

    def timer(self) -> None:
        self._timer_is_set = False
        if not self._term.is_over:
            self._bypass.review()
        self.review()

    def storage_came(self) -> None:
        if any(map(self.checks.is_open, self._members.storages.values())):
            self._timer_is_set = True
            self._node.set_timer(REACH, self._node.now)
        elif self._bypass.is_enabled:
            self._review_soon()

    def review(self) -> None:
        if self._term.is_over:
            return
        self._expire()
        self.checks.advance()
        clients = [peer for peer in self._members.clients.values()
                   if not peer.silent and self._writes(peer)]
        storages = list(self._members.storages.values())
        cut_off = {peer: self._cut_off_from(peer) for peer in storages}
        # Readers, backups and other sites must not be able to take a copy out of service.
        writers = {peer: set(filter(self._writes, cut_off[peer])) for peer in storages}
        by_most = [peer for peer in storages if self._are_most(writers[peer], clients)]
        self._exclude([peer for peer in by_most
                       if _processes(writers[peer]) + self.checks.has_failed(peer) > 1], by_most)
        self._release(by_most, bool(clients))
        self._bypass.exclusions_changed()
        self._barred = {peer for peer in storages if peer in by_most or self.checks.has_failed(peer)
                        and not self._has_clients(peer, clients)}
        for peer in storages:
            peer.data.unreachable = self.bars(peer) and not self.checks.is_open(peer)
            self._report(peer.id, *self._describe_storage(peer, cut_off[peer], by_most))
        reach, text = self._describe_primary(clients)
        self._report(self._node.id, reach, text)
        reached = {client.master for client in self._stranded.values()}
        self._bypass.stranded(reached if reach == Reach.BLOCKING else ())
        is_watching = self.checks.enabled or self._bypass.is_enabled
        if is_watching or self._complaints or self._stranded or self._exclusions.are_any_held():
            self._review_soon()
        standing = {peer: (self.checks.is_open(peer), self.bars(peer)) for peer in storages}
        if standing != self._standing:
            self._standing = standing
            self._on_change()

    def _writes(self, client: Peer) -> bool:
        """Return whether it counts."""
        is_read_only = client.role == READER or client.data.read_only
        return not is_read_only and is_writer(client.data.client_kind, self._tables.newest)

    def _expire(self) -> None:
        now, joined = self._node.now, self._members.joined
        self._complaints = {client: complaints for client, complaints in self._complaints.items()
                            if complaints and joined.get(client.id) is client}
        self._stranded = {identity: stranded for identity, stranded in self._stranded.items()
                          if now - stranded.seen < limits.REDIRECTED_EXPIRY}
        for id in list(self._announcements.unreachable):
            if id not in joined and id != self._node.id:
                self._announcements.set_unreachable(id, Reach.OK, '')
                self._logged.pop(id, None)

    def _cut_off_from(self, storage: Peer) -> dict[Peer, str]:
        """Return {client: reason} for the complaints that have stood while the storage answered
        here.  A storage that is silent to all is a matter for silent_storages.py."""
        now, found = self._node.now, {}
        for client, complaints in self._complaints.items():
            complaint = complaints.get(storage.id)
            if complaint is None or client.silent:
                continue
            if is_quiet(self._node, storage) or complaint.since < storage.since:
                complaints[storage.id] = complaint._replace(since=now)
            elif now - complaint.since >= limits.UNREACHABLE_AFTER:
                found[client] = complaint.reason
        if found:
            self.checks.hasten(storage)
        return found

    def _are_most(self, cut_off: Collection[Peer], clients: list[Peer]) -> bool:
        if not cut_off:
            return False
        connected = [_machine(peer) for peer in clients if peer not in cut_off]
        return _is_majority(map(_machine, cut_off), connected)

    def _has_clients(self, storage: Peer, clients: list[Peer]) -> bool:
        """Return whether a client had time to complain about this storage, and did not."""
        return any(storage.id not in self._complaints.get(peer, ())
                   and self._node.now - max(peer.since, storage.since) > limits.PEER_TIMEOUT
                   for peer in clients)

    def _exclude(self, confirmed: list[Peer], by_most: list[Peer]) -> None:
        """Continue without these storages, if that lets applications commit again."""
        node, table = self._node, self._tables.newest
        if not confirmed or self._tables.pending or not self._may_exclude():
            return
        ids = [peer.id for peer in confirmed if peer.id in table.readers()]
        if ids and self._are_dispensable(ids, by_most):
            cells = table.cells_of(ids)
            node.log('continuing without %s, which most applications cannot reach; %d partition'
                     ' copies are out of date', ', '.join(map(self._members.describe, ids)),
                     len(cells), level=logging.WARNING)
            # They stay connected, and must know what they lack before more is acknowledged.
            self._tables.outdate(cells, concerned=ids)
        for peer in confirmed:
            if peer.id not in self._tables.newest.readers():
                self._exclusions.hold(peer.id)

    def _are_dispensable(self, ids: list[str], by_most: list[Peer]) -> bool:
        """Return whether each of their partitions has an intact copy that clients reach."""
        others = {id: peer for id, peer in self._members.storages.items()
                  if peer not in by_most and not is_quiet(self._node, peer)}
        table = self._tables.newest

        def is_complete_elsewhere(partition: int) -> bool:
            return any(id in others and partition not in others[id].data.lacks
                       for id in table.readable[partition])
        return table.operational(others) and all(
            is_complete_elsewhere(partition) for partition, _ in table.cells_of(ids))

    def _release(self, by_most: list[Peer], has_clients: bool) -> None:
        def is_unwell(peer: Peer, exclusion: Exclusion) -> bool:
            if exclusion.is_bypass and self._bypass.is_unwell(peer):
                return True
            return peer in by_most or self.checks.has_failed(peer) and not has_clients

        def is_ready(peer: Peer, exclusion: Exclusion) -> bool:
            return not exclusion.is_bypass or self._bypass.has_recovered(peer)
        self._exclusions.release_recovered(is_unwell, is_ready)

    # -- for the operator -----------------------------------------------------------------------
    def _describe_storage(self, storage: Peer, cut_off: dict[Peer, str],
                          by_most: list[Peer]) -> tuple[Reach, str]:
        failures = self.checks.failures(storage)
        exclusion = self._exclusions.held(storage.id)
        if not cut_off and not failures:
            if exclusion is not None and not exclusion.is_bypass:
                return Reach.PARTIAL, ('was unreachable, and will be used again once applications'
                                       ' have reached it for %.0f s' % exclusion.quiet)
            return Reach.OK, ''
        reasons = Counter([*cut_off.values(), *failures.values()])
        text = 'unreachable at %s from %s (%s). ' % (
            readable(storage.data.address),
            _some([*map(_client_text, cut_off), *failures]), reasons.most_common(1)[0][0])
        is_needed = storage.id in self._tables.newest.readers()
        if is_needed and any(map(self._writes, cut_off)):
            if storage in by_most:
                text += '%s cannot commit. %s' % (writers_text(self._tables.newest), FIX_STORAGE)
                if self._are_dispensable([storage.id], by_most):
                    text += '. To continue without it: `neoctl kill %s`' % storage.id
                return Reach.BLOCKING, text
            if not self.checks.has_failed(storage):
                return Reach.PARTIAL, text + (
                    'These clients cannot commit, and the others are not known to be affected.'
                    ' Check firewalls, routes and name resolution on their machines')
        elif storage.data.unreachable:
            text += 'It gets no data until that is fixed. '
        elif not self.checks.has_failed(storage):
            return Reach.PARTIAL, text + (
                'Other nodes can reach it. Check firewalls, routes and name resolution on these'
                ' machines')
        return Reach.PARTIAL, text + FIX_STORAGE

    def _describe_primary(self, clients: list[Peer]) -> tuple[Reach, str]:
        if not self._stranded:
            return Reach.OK, ''
        stranded = self._stranded
        writers = [client.host or identity for identity, client in stranded.items()
                   if not client.read_only and is_writer(client.kind, self._tables.newest)]
        by_most = _is_majority(
            writers, [_machine(peer) for peer in clients if peer.data.identity not in stranded])
        names = sorted(client.name or client.host or 'a client' for client in stranded.values())
        who = writers_text(self._tables.newest) if by_most else 'These clients'
        action = 'commit' if writers else 'read'
        other_master = min(client.master for client in stranded.values())
        return Reach.BLOCKING if by_most else Reach.PARTIAL, (
            'unreachable at %s from %s, which reached another master. %s cannot %s. Check'
            ' firewalls and routes to the primary, or move it: `neoctl set primary %s`' % (
                readable(self._node.address), _some(names), who, action, other_master))

    def _report(self, id: str, reach: Reach, text: str) -> None:
        node = self._node
        if text:
            text = self._members.refused.get(id, text)
        # A semicolon separates the parts of a node's condition.
        text = text.replace(';', ',')[:limits.MAX_MESSAGE // 2]
        self._announcements.set_unreachable(id, reach, text)
        before, said, when = self._logged.get(id, (Reach.OK, '', 0.0))
        if reach != before or text != said and node.now - when >= LOG_PAUSE:
            self._logged[id] = reach, text, node.now
            node.log('%s: %s', self._members.describe(id), text or 'reachable again',
                     level=logging.WARNING if text else logging.INFO)


def _machine(client: Peer) -> Any:
    return client.host or client


def _processes(clients: Iterable[Peer]) -> int:
    """Count their processes: one may have several clients, which have the same name."""
    return len({(client.data.name or client, client.host) for client in clients})


def _is_majority(cut_off: Iterable[Any], connected: Iterable[Any]) -> bool:
    """Return whether most clients are cut off, on most machines.  Both arguments have the machine
    of each client, so that a machine counts once, however many processes it runs."""
    balance = Counter(cut_off)
    balance.subtract(connected)
    return 2 * sum(count > 0 for count in balance.values()) > len(balance)


def _client_text(client: Peer) -> str:
    name = client.data.name[:60] or client.host
    return '%s (%s)' % (client.id, name) if name else str(client.id)


def _some(names: list[str]) -> str:
    more = len(names) - NAMED
    return ', '.join([name[:70] for name in names[:NAMED]]) + (' and %d more' % more) * (more > 0)
