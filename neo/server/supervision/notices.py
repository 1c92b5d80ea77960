"""What the nodes and their neoserver tell each other."""
from collections.abc import Callable
from typing import Any

from ...admin.node import Admin
from ...admin.own_server import OwnServer
from ...cluster.monitoring.problems import GROWTH, SERVER, replaced
from ...cluster.nodes.node import Node
from ...cluster.table.partition_table import PartitionTable
from ...local.control import Message
from ...local.forked import Channel
from ...master.node import Master
from ...protocol.types import Address, ServerState
from ...runtime.daemon.loop import Loop
from ...runtime.driver import IN
from ...storage.node import Storage
from .. import memory

TIMER = 'neoserver'
MEMORY = 'memory'               # another timer
STARTING = 'neoserver is starting'
IDS = 'cluster_id', 'timeline', 'identity'      # fields of a ServerState
LISTS_OF_IDS = 'left_timelines', 'predecessors', 'retired'


def _follow(node: Any, loop: Loop, channel: Channel, apply: Callable[[Message], None]) -> None:
    def read(_node: object) -> None:
        if message := channel.received():
            apply(message)

    def wake(mask: int, now: float) -> tuple[()]:
        # A node changes only in a step of its own, so the reading is left to a timer.
        node.set_timer(TIMER, 0., read)
        loop.act()
        return ()
    loop.watch(channel.socket, IN, wake)
    node.set_timer(MEMORY, 0., _release_memory)


def _release_memory(node: Node) -> None:
    memory.release_free_memory()
    node.set_timer(MEMORY, node.next_tick(memory.RELEASE_EVERY), _release_memory)


def attach_to_master(master: Master, loop: Loop, channel: Channel) -> None:
    def apply(message: Message) -> None:
        master.refusal = message['refusal']
        master.roster.retired_hosts = frozenset(message['retired_hosts'])
        # It was started with the masters that voted then.  A forced start has left them out since.
        if message['is_alone'] and len(master.fellows.configured) > 1:
            master.membership.be_sole()
    master.refusal = STARTING
    master.adds_copies = True
    master.fellows.is_in_server = True
    _follow(master, loop, channel, apply)


def attach_to_storage(storage: Storage, loop: Loop, channel: Channel) -> None:
    """A master learns the same only in a new term.  If this server is merely cut off, that term
    would depose the primary when the network returns."""
    def apply(message: Message) -> None:
        if message['is_down']:
            channel.send(last_commit=_last_commit(storage), is_behind=bool(storage.cells.complete))
    storage.filling.is_in_server = True
    _follow(storage, loop, channel, apply)


def _last_commit(storage: Storage) -> int:
    """Return the tid up to which a forced start with only this storage would keep the data."""
    if storage.state.in_force is None:
        return 0
    table = PartitionTable.unpack(storage.state.in_force)
    if len(table.rows_of(storage.id)) < table.partitions:
        return 0
    locked = [transaction.tid for transaction in storage.transactions.unfinished()
              if transaction.tid is not None]
    last: int = max([storage.engine.last_tid(), *locked])
    return min(storage.cells.complete.values(), default=last)


def attach_to_admin(admin: Admin, loop: Loop, channel: Channel, cluster_id: bytes | None) -> None:
    def apply(message: Message) -> None:
        found = [SERVER.problem(text=text) for text in message['problems']]
        delays = [GROWTH.problem(text=message['growth'])] if message['growth'] else []
        problems = replaced(replaced(admin.problems, SERVER, found), GROWTH, delays)
        if problems != admin.problems:
            admin.problems = problems
            admin.tell_condition()
        server.state = _decoded(message['state'])
        server.cluster_id = server.state.cluster_id
        server.why_down = message['why_down']
        server.old_backups = tuple(message['old_backups'])
        server.why_not_ready = message['why_not_ready']
    server = admin.server = OwnServer(lambda order: channel.send(order=order), cluster_id)
    _follow(admin, loop, channel, apply)


def encoded(state: ServerState) -> Message:
    """Return it with only such values as a channel can carry."""
    fields = state._asdict()
    for name in IDS:
        fields[name] = fields[name] and fields[name].hex()
    for name in LISTS_OF_IDS:
        fields[name] = [id.hex() for id in fields[name]]
    return fields


def _decoded(fields: Message) -> ServerState:
    fields = dict(fields)
    for name in IDS:
        fields[name] = fields[name] and bytes.fromhex(fields[name])
    for name in LISTS_OF_IDS:
        fields[name] = tuple(map(bytes.fromhex, fields[name]))
    fields['masters'] = tuple(Address(*address) for address in fields['masters'])
    return ServerState(**fields)
