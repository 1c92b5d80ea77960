"""How the master and the admin node learn what only their neoserver knows."""
from collections.abc import Callable
from typing import Any

from ..admin.node import Admin
from ..admin.own_server import OwnServer
from ..cluster.monitoring.problems import GROWTH, SERVER, replaced
from ..local.control import Message
from ..local.forked import Channel
from ..master.node import Master
from ..protocol.types import Address, ServerState
from ..runtime.daemon.loop import Loop
from ..runtime.driver import IN

TIMER = 'neoserver'
STARTING = 'neoserver is starting'
IDS = 'cluster_id', 'timeline'          # fields of a ServerState
LISTS_OF_IDS = 'left_timelines', 'predecessors'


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


def attach_to_master(master: Master, loop: Loop, channel: Channel) -> None:
    def apply(message: Message) -> None:
        master.refusal = message['refusal']
    master.refusal = STARTING
    _follow(master, loop, channel, apply)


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
