"""Notifies all threaded nodes of a fork, and of interpreter exit."""
import atexit
import os
import weakref
from typing import Protocol

from ..system.forks import at_first_use, here


class Listener(Protocol):
    def after_fork(self) -> None: ...
    def at_exit(self) -> None: ...


_nodes: weakref.WeakValueDictionary[int, Listener] = weakref.WeakValueDictionary()   # by id
_exiting = False


def register(node: Listener) -> None:
    """Call the node's `after_fork()` in a child process, and `at_exit()` at interpreter exit."""
    _nodes[id(node)] = node


def is_exiting() -> bool:
    return _exiting


def _all() -> list[Listener]:
    found = [reference() for reference in _nodes.valuerefs()]
    return [node for node in found if node is not None]


def _after_fork() -> None:
    for node in _all():
        node.after_fork()


def _at_exit() -> None:
    global _exiting
    _exiting = True
    if here[0]:                         # otherwise they all belong to the parent
        for node in _all():
            node.at_exit()


os.register_at_fork(after_in_child=_after_fork)
at_first_use(_after_fork)
atexit.register(_at_exit)
