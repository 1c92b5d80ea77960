"""How the master and the admin node learn what only their neoserver knows."""
from collections.abc import Callable
from typing import Any

from ..admin.node import Admin
from ..cluster.monitoring.problems import SERVER, replaced
from ..local.control import Message
from ..local.forked import Channel
from ..master.node import Master
from ..runtime.daemon.loop import Loop
from ..runtime.driver import IN

TIMER = 'neoserver'
STARTING = 'neoserver is starting'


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
    master.packs_wait_for_move = True
    _follow(master, loop, channel, apply)


def attach_to_admin(admin: Admin, loop: Loop, channel: Channel) -> None:
    def apply(message: Message) -> None:
        found = [SERVER.problem(text=text) for text in message['problems']]
        admin.problems = replaced(admin.problems, SERVER, found)
        admin.tell_condition()
    _follow(admin, loop, channel, apply)
