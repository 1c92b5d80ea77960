"""The process of a reader: its loop receives connections and changes from the storage."""
import logging
import os
import random
import socket
import time
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from math import inf
from mmap import mmap
from typing import Any

from ...cluster.nodes import events
from ...protocol import limits
from ...protocol.codec import encode
from ...protocol.packets import ReadSnapshot
from ...storage import engine
from ...storage.readers.reader import Reader
from ...storage.trails import Trails
from ..daemon.loop import Loop
from ..driver import IN
from ..security.protection import Protection
from ..system import clock
from . import channel


def serve(secured: Protection, memory: mmap, trails: mmap, storage: socket.socket, slot: int,
          source: Any) -> int:
    """Run a reader until its channel to the storage closes; return the exit status."""
    storage.setblocking(False)
    log = StorageLog(storage)
    try:
        reads = engine.open_snapshot_reads(source)
    except engine.EngineError as error:
        log.fail(str(error))
        return 1
    reader = Reader(random.Random(), reads, memory, Trails(trails), slot)
    return ReaderLoop(log, secured, storage).run(reader)


class StorageLog:
    """Sends lines to the storage's log, or drops them if the storage does not read."""

    name = ''

    def __init__(self, storage: socket.socket) -> None:
        self._storage = storage

    def __call__(self, level: int, message: str) -> None:
        channel.send(self._storage, (channel.LOG, level, message[:limits.MAX_TEXT]))

    def fail(self, message: str, exc_info: bool = False) -> None:
        self(logging.ERROR, message)
        if exc_info:
            self(logging.ERROR, traceback.format_exc()[-limits.MAX_TEXT:])


class ReaderLoop(Loop):

    node: Any

    def __init__(self, log: Any, secured: Protection, storage: socket.socket) -> None:
        super().__init__(log, certificates=secured)
        self._storage = storage
        self.watch(storage, IN, self._from_storage)

    @contextmanager
    def _signals(self) -> Iterator[None]:
        yield                           # they stay ignored

    def poll(self, until: float) -> list[tuple[int, int]]:
        """Answer the reads that arrive one at a time, until something needs a turn."""
        if not until:
            return self._epoll.poll(0, limits.EVENTS_PER_TURN)
        end = until - clock.now() + time.monotonic()
        poll, streams, buffer, read = self._epoll.poll, self._streams, self._buffer, self.node.read
        others = []
        while True:
            timeout = None if end == inf else max(0, end - time.monotonic())
            for event in poll(timeout, limits.EVENTS_PER_TURN):
                connection = streams.get(event[0])
                if connection is None or not (event[1] == connection.mask == IN) or (
                        connection.held or not connection.decoder.known):
                    others.append(event)
                    continue
                try:
                    size = connection.socket.recv_into(buffer)
                except BlockingIOError:
                    continue
                except OSError:
                    size = 0
                if not size:
                    others.append(event)        # the turn finds that it has ended
                    continue
                alone = connection.received(buffer[:size])
                if alone is None:
                    self._backlog[connection.number] = connection
                elif type(alone[0]) is ReadSnapshot and alone[1]:
                    frame = encode(read(alone[0]), alone[1], connection.decoder.version)
                    if not connection.send_now(frame):
                        self._added += connection.queued
                        self._unflushed[connection.number] = connection
                else:
                    self.later(events.Received(connection.number, *alone))
            if self._unflushed:
                self._flush_all()
                return others
            if others or self._backlog or self._events or timeout == 0:
                return others

    def _from_storage(self, mask: int, now: float) -> list[tuple[float, Any]]:
        happened = []
        for _ in range(limits.PACKETS_PER_TURN):
            try:
                message, passed = channel.receive(self._storage)
            except EOFError:
                self.exit = 0, ''
                break
            if message is None:
                break
            if message[0] == channel.CHANGE:
                happened.append((now, channel.change_of(*message[1:])))
            elif message[0] == channel.REOPEN:
                try:
                    self.node.reopened(engine.open_snapshot_reads(message[1]))
                except engine.EngineError as error:
                    self.exit = 1, str(error)
                    return []
            elif message[0] == channel.PING:
                channel.send(self._storage, (channel.PONG, os.getpid(), time.process_time()))
            elif message[0] == channel.RELOAD and self._certificates is not None:
                self._certificates.reload(lambda level, message: None)  # the storage logs problems
            elif passed is not None:
                happened.append((now, self._take_over(passed, *message[1:])))
        return happened

    def _take_over(self, passed: socket.socket, greeting: bytes) -> Any:
        passed.setblocking(False)
        if passed.family == socket.AF_UNIX:     # its buffer is below one chunk, and never grows
            passed.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, limits.LARGEST_READ)
        connection = self.add(partial(self.connection, socket=passed))
        connection.per_turn = limits.READS_PER_TURN
        if greeting:
            connection.resume()
        return connection.opened()
