"""Drives a storage's stand-in while its engine waits for a locked database."""
import time
from collections.abc import Callable

from ...storage.engine.interface import Engine
from ...storage.node import Storage
from ..system import clock
from .loop import Interrupted, Loop

INTERVAL = 0.2                  # seconds between two attempts to write


class LockWaiter:

    def __init__(self, loop: Loop, node: Storage, feed_watchdog: Callable[[], None]) -> None:
        self._loop, self._engine, self._stand_in = loop, node.engine, node.stand_in
        self._feed_watchdog = feed_watchdog

    def attach(self) -> None:
        if self._engine.outlast_locks(self._wait):
            self._stand_in.watch_requests()

    def _wait(self, committed: Engine, attempt: Callable[[], bool]) -> None:
        loop, stand_in = self._loop, self._stand_in
        node = loop.interrupt_turn(stand_in)
        stand_in.begin(clock.now(), committed)
        loop.act()
        gets_on = self._engine.gets_on
        while True:
            self._serve(clock.now() + INTERVAL)
            if not stand_in.serves:
                # The server's answers to the attempts are no sign of life for the cluster.  But
                # the process is not hung, and a new one could not even open the database.
                self._engine.gets_on = self._feed_watchdog
            if attempt():
                break
        self._engine.gets_on = gets_on
        loop.continue_turn(node, stand_in.end(clock.now()))
        stand_in.end_request()

    def _serve(self, until: float) -> None:
        loop, stand_in = self._loop, self._stand_in
        while (now := clock.now()) < until:
            if loop.is_told_to_stop or stand_in.must_stop:
                raise Interrupted('stopped while the database is locked')
            if stand_in.serves:
                stand_in.report(now)
                loop.act()
                loop.turn(loop.poll(min(until, loop.next())))
            else:
                time.sleep(until - now)
