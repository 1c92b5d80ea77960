"""How the master and the admin node learn what only their neoserver knows."""
from collections.abc import Callable
from typing import Any

from ..admin.node import Admin
from ..cluster.monitoring.problems import SERVER, replaced
from ..local.control import Message
from ..local.forked import Channel
from ..master.node import Master

TIMER = 'neoserver'
INTERVAL = .2                   # seconds
STARTING = 'neoserver is starting'


def _follow(node: Any, channel: Channel, apply: Callable[[Message], None]) -> None:
    def tick(_node: object) -> None:
        node.set_timer(TIMER, node.now + INTERVAL, tick)
        if message := channel.received():
            apply(message)
    node.set_timer(TIMER, 0., tick)


def attach_to_master(master: Master, channel: Channel) -> None:
    def apply(message: Message) -> None:
        master.refusal = message['refusal']
    master.refusal = STARTING
    master.packs_wait_for_move = True
    _follow(master, channel, apply)


def attach_to_admin(admin: Admin, channel: Channel) -> None:
    def apply(message: Message) -> None:
        found = [SERVER.problem(text=text) for text in message['problems']]
        admin.problems = replaced(admin.problems, SERVER, found)
        admin.tell_condition()
    _follow(admin, channel, apply)
