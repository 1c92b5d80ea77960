"""Waiting for sockets, also when threads are greenlets.

gevent and eventlet replace the blocking parts of the standard library.  Their locks and threads
work here as long as they are looked up at the point of use (`threading.Lock()`,
`_thread.get_ident()`).  But they only remove `epoll`.  So the interpreter's `epoll` reports what is
ready, and their `poll` or `select` waits for it while other greenlets run.
"""
import os
import select
from importlib.util import module_from_spec
from math import ceil
from types import BuiltinFunctionType, ModuleType
from typing import Protocol

IN, OUT = 1, 4                  # readable and writable, for both epoll and poll


class HasFileno(Protocol):
    def fileno(self) -> int: ...


def untouched() -> ModuleType:
    """Return the `select` module as it was before any monkey-patching."""
    spec = select.__spec__
    assert spec is not None and spec.loader is not None
    module = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


epoll = getattr(select, 'epoll', None) or getattr(untouched(), 'epoll', None)


def is_shared() -> bool:
    """Return whether this thread runs other greenlets, which must continue while one waits."""
    return type(select.select) is not BuiltinFunctionType


def wait(files: list[HasFileno], seconds: float | None, writing: bool = False) -> bool:
    """Wait until a descriptor is readable (or writable), or the timeout expires (None: never).
    Return whether one is ready."""
    if hasattr(select, 'poll'):
        poll = select.poll()
        for file in files:
            poll.register(file.fileno(), select.POLLOUT if writing else select.POLLIN)
        return bool(poll.poll(None if seconds is None else ceil(seconds * 1000)))
    # eventlet lets only one greenlet wait for a descriptor.
    copies: list[int] = []
    try:
        for file in files:
            copies.append(os.dup(file.fileno()))
        return any(select.select([] if writing else copies, copies if writing else [], [], seconds))
    finally:
        for copy in copies:
            os.close(copy)
