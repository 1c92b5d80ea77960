"""The primary adds and drops masters for an operator (docs/design/masters.md).

    list       the new master is examined, and a table lists it
    vote       once it holds that table, another one gives it a vote (election.py)
    hand over  if the primary itself is to be dropped
    drop       a table removes the master from the list and from the voters

Each request takes the next step, and neoctl repeats it.  So the primary keeps no state, and any
successor can continue.
"""
from collections.abc import Callable
from typing import Any

from ...cluster.addresses import is_loopback, is_wildcard, readable
from ...cluster.ids import node_order
from ...cluster.nodes.context import Gathering
from ...cluster.nodes.master_list import words
from ...cluster.nodes.node import Node, Peer, Refused, refused
from ...cluster.nodes.quorum import agree, majority
from ...protocol.limits import MAX_MASTERS, MUTE_TIMEOUT
from ...protocol.packets import ChangeMasters, DescribeMaster, ListConfiguredMasters
from ...protocol.types import Address, ErrorCode, Listed, as_reason
from ..announcements import ordered
from ..members import Members
from ..serving.settings.pending_commands import PendingCommands
from ..status import Status
from ..tables import Tables
from .hand_over import HandOver
from .links import Links
from .state import State

SURVEY = 'survey %d %d'         # timer, for a connection and a request
NAMED = 5                       # nodes that a warning names


def _not_yet(message: str, *args: Any) -> Refused:
    return Refused(ErrorCode.NOT_READY, message % args)


class Change:
    """One request.  After each wait for another node, everything is checked again."""

    def __init__(self, node: Node, status: Status, state: State, members: Members, tables: Tables,
                 links: Links, hand_over: HandOver, commands: Callable[[], PendingCommands],
                 peer: Peer, packet: ChangeMasters, request_id: int) -> None:
        self._node, self._status, self._state, self._tables = node, status, state, tables
        self._members, self._fellows, self._links = members, members.fellows, links
        self._hand_over, self._commands = hand_over, commands
        self._peer, self._request_id = peer, request_id
        self._add, self._drop, self._is_dry = packet.add, packet.drop, packet.dry_run
        self._newcomer: DescribeMaster.Answer | str | None = None       # or why it cannot be asked
        self._reached: dict[Peer, set[str]] | None = None               # by possible successors

    def step(self) -> None:
        """Take the next step, and answer now or later.  Raises Refused."""
        node, add, drop = self._node, self._add, self._drop
        self._status.check_runs()
        if self._hand_over.begun:
            raise _not_yet('another master is taking over as primary')
        if self._tables.newest.listed != self._tables.in_force.listed:
            raise _not_yet('a change of the masters is being committed')
        if add == drop:
            raise refused('a master cannot replace itself: give the address of another master')
        ids = {self._fellows.own: node.id} | {
            fellow.address: id for id, fellow in self._members.masters().items()}
        listed = [Listed(ids[address], address) for address in self._fellows.listed]
        if add is not None and add not in ids:
            self._list(add, listed)
        elif add is not None and (why := self._why_not_joined(add)):
            raise _not_yet('%s', why)
        elif drop is not None and drop in ids:
            self._unlist(drop, listed)
        else:
            self._answer('the masters are ' + _text(listed), done=True)

    def _resume(self) -> None:
        self._node.handle_late(lambda *request: self.step(),
                               [(self._peer, None, self._request_id)])

    def _answer(self, text: str, done: bool = False, warnings: tuple[str, ...] = ()) -> None:
        if self._peer.connection in self._node.peers:
            self._node.answer(self._peer, self._request_id, ChangeMasters.Answer(
                as_reason(text), done,
                tuple([as_reason(warning) for warning in warnings if warning])))

    def _write(self, table: Any, text: str) -> None:
        ordered(self._node, self._peer, '%s', text)
        self._commands().write(self._peer, self._request_id, table,
                               ChangeMasters.Answer(text, False, ()))

    # -- adding ---------------------------------------------------------------------------------
    def _list(self, address: Address, listed: list[Listed]) -> None:
        self._check_addresses(address, listed)
        newcomer = self._newcomer
        if newcomer is None:
            self._links.probe(address, self._probed)
            return
        if isinstance(newcomer, str):
            raise _not_yet('no master of this cluster answers at %s (%s): start it',
                           readable(address), newcomer)
        self._check_newcomer(address, newcomer)
        members, table = self._members, self._tables.newest
        id = members.id_for_new_master(newcomer.identity)
        staying = [master for master in listed if master.address != self._drop]
        if len(staying) < len(listed):
            self._check_quorum(self._voters_at(self._drop) - {id}, {id} if newcomer.durable else ())
        if self._is_dry:
            self._answer_dry_run([*staying, Listed(id, address)], {id: newcomer.durable})
            return
        if id in members.known:
            members.set_address(id, address)
        # A master that has moved with its state file keeps its id and its vote.
        others = [master for master in listed if master.id != id]
        self._write(table.next(listed=[*others, Listed(id, address)]),
                    '%s (%s) is added to the masters' % (id, readable(address)))

    def _probed(self, result: DescribeMaster.Answer | str) -> None:
        self._newcomer = result
        self._resume()

    def _check_addresses(self, address: Address, listed: list[Listed]) -> None:
        if len(listed) >= MAX_MASTERS:
            raise refused('the cluster has %d masters, which is the limit: drop one first',
                          MAX_MASTERS)
        if is_wildcard(address.host) or not address.port:
            raise refused('nobody can connect to %s: give the address by which other nodes reach'
                          ' the new master', readable(address))
        for master in listed:
            if is_wildcard(master.address.host):
                raise refused('%s announces %s, to which nobody can connect: restart it with'
                              ' --advertise first', master.id, readable(master.address))
            if is_loopback(master.address.host) != is_loopback(address.host):
                raise refused('%s is at %s, and the new master at %s: other machines cannot reach a'
                              ' loopback address, so change that one first', master.id,
                              readable(master.address), readable(address))

    def _check_newcomer(self, address: Address, newcomer: DescribeMaster.Answer) -> None:
        node, where = self._node, readable(address)
        if newcomer.cluster_id not in (None, self._state.cluster_id):
            raise refused('the master at %s belongs to another cluster of the same name. If that'
                          ' cluster is gone, restart the master without its old state file', where)
        if newcomer.identity == self._state.identity:
            raise refused('the master at %s is %s, or has a copy of its state file',
                          where, node.id)
        had = self._members.id_for_new_master(newcomer.identity)
        for id, fellow in self._members.masters().items():
            if id != had and fellow.identity != newcomer.identity:
                continue
            if fellow.peer is not None:
                raise refused('the master at %s is %s, or has a copy of its state file',
                              where, self._members.describe(id))
            if fellow.address != self._drop:
                raise refused('the master at %s has the state file of %s. If it has moved, add'
                              ' `--replace %s`', where, id, id)
        if newcomer.address != address:
            raise refused('the master at %s calls itself %s: add it by that address, or restart it'
                          ' with `--advertise %s`', where, readable(newcomer.address), where)

    def _why_not_joined(self, address: Address) -> str:
        fellow, table = self._fellows.at(address), self._tables.in_force
        if fellow is None:
            return ''                   # it is this master
        if fellow.peer is None:
            return 'waiting for the master at %s to join: %s' % (
                readable(address), fellow.trouble or 'it has not been reached yet')
        if fellow.held is None or fellow.durable and fellow.peer.id not in table.masters:
            return 'waiting for %s to store the partition table' % fellow.peer.id
        return ''

    # -- dropping -------------------------------------------------------------------------------
    def _unlist(self, address: Address, listed: list[Listed]) -> None:
        node, table = self._node, self._tables.newest
        staying = [master for master in listed if master.address != address]
        id = next(master.id for master in listed if master.address == address)
        if not staying:
            raise refused('%s is the only master. To move it: neoctl add master ADDRESS --replace'
                          ' %s', id, id)
        voters = self._voters_at(address)
        self._check_quorum(voters, ())
        if id == node.id:
            self._step_down(staying)
        elif self._is_dry:
            self._answer_dry_run(staying, {})
        else:
            for voter in self._members.masters_at(address):
                self._members.set_address(voter, None)
            self._write(table.with_masters(set(table.masters) - voters).amended(listed=staying),
                        '%s (%s) is dropped from the masters' % (id, readable(address)))

    def _voters_at(self, address: Any) -> set[str]:
        fellow = self._fellows.at(address)
        id = self._node.id if fellow is None else self._members.id_of(fellow)
        return {id, *self._members.masters_at(address)}

    def _check_quorum(self, leaving: set[str], coming: Any) -> None:
        """Refuse unless the running voters that stay could elect a primary."""
        voters = {*self._tables.newest.voters(), *coming} - leaving
        there = {self._node.id, *coming} | {
            id for id, peer in self._members.reached().items() if not peer.silent}
        if not agree(there, majority(voters)):
            raise refused('only %d of the remaining %d voters are running, too few to elect a'
                          ' primary: first start or drop %s', len(there & voters), len(voters),
                          ', '.join(sorted(voters - there, key=node_order)))

    def _step_down(self, staying: list[Listed]) -> None:
        """Hand over to a master that reaches what this one does; that one drops this master."""
        node = self._node
        peers = [fellow.peer for fellow in self._fellows.reached()
                 if fellow.grant is not None and not fellow.peer.silent]
        if not peers:
            raise refused('%s is the only running master: first start %s', node.id,
                          ' or '.join([master.id for master in staying]))
        if self._reached is None:
            Gathering(node, dict.fromkeys(peers, DescribeMaster()), self._described)
            return
        needed = {peer.id for peer in (*self._tables.present(), *peers)
                  if not peer.silent} | {node.id}
        lacks = {peer: needed - self._reached.get(peer, set()) for peer in peers}
        successor = min(peers, key=lambda peer: (
            peer.id in self._members.refused, len(lacks[peer]), not peer.data.durable,
            peer.data.address != self._add))
        if lacks[successor]:
            raise _not_yet('%s cannot take over before it is connected with %s',
                           self._members.describe(successor.id),
                           ', '.join(sorted(lacks[successor], key=node_order)))
        if self._is_dry:
            self._answer_dry_run(staying, {})
            return
        text = '%s takes over as primary' % self._members.describe(successor.id)
        ordered(node, self._peer, '%s', text)
        self._answer(text)
        self._hand_over.give_to(successor)

    def _described(self, node: Node, answers: dict[Peer, Any]) -> None:
        self._reached = {peer: {peer.id, *answer.reached} for peer, answer in answers.items()
                          if type(answer) is DescribeMaster.Answer}
        self._resume()

    # -- a dry run ------------------------------------------------------------------------------
    def _answer_dry_run(self, listed: list[Listed], durable: dict[str, bool]) -> None:
        voters = self._tables.newest.masters
        stateless = [master.id for master in listed
                     if not durable.get(master.id, master.id in voters)]
        lacking = '' if len(listed) == 1 or not stateless else (
            'no state file, and so no vote: %s. Restart each with --state' % ', '.join(stateless))
        addresses = [master.address for master in listed]
        forgets = '' if self._drop is None or self._voters_at(self._drop) & {*voters} else (
            'the master at %s has no state file, and will forget that it was dropped: make sure'
            ' that it is not started again' % readable(self._drop))

        def answer(stranded: list[str]) -> None:
            more = ' and %d more' % (len(stranded) - NAMED) if stranded[NAMED:] else ''
            self._answer('the masters would be ' + _text(listed), warnings=(
                lacking, forgets, '' if not stranded else
                'no configured master of %s%s will remain. They keep working, but set their masters'
                ' to `%s` before their next restart' % (
                    ', '.join(stranded[:NAMED]), more, words(addresses))))
        if self._drop is None:
            answer([])
        else:
            _survey(self._node, self._members, SURVEY % (self._peer.connection, self._request_id),
                    addresses, answer)


def _survey(node: Node, members: Members, timer: str, addresses: list[Address],
            then: Callable[[list[str]], None]) -> None:
    """Call `then` with the admin nodes and clients that are configured with none of these masters.
    A busy client is not waited for."""
    names = {peer: members.describe(peer.id)
             for peer in (*members.admins.values(), *members.clients.values())}

    def end(node: Node, answers: dict[Peer, Any]) -> None:
        then([names[peer] for peer, answer in answers.items()
              if type(answer) is ListConfiguredMasters.Answer
              and set(answer.masters).isdisjoint(addresses)])

    def expire(node: Node) -> None:
        if gathering.waiting:
            gathering.cancel()
            end(node, gathering.answers)
    gathering = Gathering(node, dict.fromkeys(names, ListConfiguredMasters()), end)
    node.set_timer(timer, node.now + MUTE_TIMEOUT, expire)


def _text(listed: list[Listed]) -> str:
    return ', '.join(['%s (%s)' % (master.id, readable(master.address)) for master in listed])
