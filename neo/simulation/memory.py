"""Checks that nodes keep bounded memory, whatever they are sent."""
import gc
import sys
from random import Random
from types import BuiltinFunctionType, CodeType, FunctionType, ModuleType
from typing import Any

from ..cluster.node import Node
from ..protocol.limits import MiB
from .process import Process

MOST = 64 * MiB                 # for an honest node, excluding its database
SKIPPED = type, ModuleType, CodeType, BuiltinFunctionType, Process, Random


def check_memory(world: Any) -> None:
    for process in world.processes():
        if not process.lies:
            size = held(process.node)
            if size > MOST:
                world.fault('%s keeps %d MiB' % (process.label, size / MiB))


def held(node: Node) -> int:
    """Return the bytes that the node holds, excluding its database."""
    seen = {id(getattr(node, 'engine', None))}
    size, found = 0, [node]
    while found:
        thing = found.pop()
        if id(thing) in seen or isinstance(thing, SKIPPED):
            continue
        seen.add(id(thing))
        size += sys.getsizeof(thing)
        found.extend(thing.__closure__ or () if isinstance(thing, FunctionType)
                     else gc.get_referents(thing))
    return size
