"""The storage's side of its reader processes: it starts them, passes on connections and changes,
and replaces those that exit or hang."""
import logging
import mmap
import os
import socket
from collections import deque
from contextlib import suppress
from functools import partial
from typing import Any

from ...cluster.nodes import events
from ...protocol import limits
from ...storage import trails
from ...storage.node import Storage
from ...storage.readers import shared
from ..daemon.loop import Loop
from ..daemon.meter import proportional
from ..driver import IN, OUT
from ..security.protection import Protection
from ..system import clock
from . import channel
from .launcher import Launcher
from .process import serve

CONDITION = 'readers'
REMEASURE = .02                 # seconds of a reader's CPU time after which its memory may differ


class Slot:
    """The place of one reader, which its successors take."""

    def __init__(self, number: int) -> None:
        self.number = number
        self.channel: Any = None        # while there is a process
        self.queue: deque[tuple[Any, ...]] = deque()    # messages that the channel has not taken
        self.pid = 0                    # once it has answered
        self.processor = 0.0            # its CPU time
        self.unanswered = 0             # pings
        self.started = 0.0
        self.delay = limits.READER_DELAY
        self.failures = 0               # since one has run for the longest delay
        self._measured = 0, 0           # a pid, and how often it had used REMEASURE
        self._memory = 0

    def memory(self) -> int:
        """The kernel walks all pages for this figure, so that of an idle reader is kept."""
        progress = self.pid, int(self.processor / REMEASURE)
        if progress != self._measured:
            self._measured = progress
            self._memory = proportional(self.pid)
        return self._memory

    def __str__(self) -> str:
        return 'reader %d' % (self.number + 1)


def _warn_of_no_readers(node: Storage, reason: str) -> None:
    node.conditions.change(
        CONDITION, '%s: the storage serves all reads itself until it is restarted' % reason)


class NoSupervisor:
    """Takes the place of a Supervisor that could not be created, and reports why."""

    def __init__(self, error: OSError) -> None:
        self._reason = 'cannot start readers: %s' % error.strerror

    def attach(self, loop: Loop, node: Storage) -> None:
        _warn_of_no_readers(node, self._reason)

    def close(self) -> None:
        pass


class Supervisor:
    """Create this before the database is opened, and `attach` it once the node exists."""

    _loop: Loop
    _node: Storage

    def __init__(self, count: int, secured: Protection) -> None:
        self._memory = mmap.mmap(-1, shared.SIZE)
        self._launcher = Launcher(
            partial(serve, secured, self._memory, mmap.mmap(-1, trails.SIZE)), secured)
        self._slots = deque(map(Slot, range(count)))    # the first one gets the next connection
        self._source: Any = None        # what readers open; None: none are started
        self._processor = 0.0           # the CPU time of those that are gone

    def attach(self, loop: Loop, node: Storage) -> None:
        self._loop, self._node, self._source = loop, node, node.engine.snapshot_source()
        if self._source is None:
            node.log('this database does not support readers: the storage serves all reads itself')
            if node.engine.why_unshared:
                _warn_of_no_readers(node, 'cannot start readers: ' + node.engine.why_unshared)
            self.close()
            return
        node.readers.begin(self._memory, self._listen())
        node.meter.readers, node.engine.stop_readers = self, self._stop_all
        node.engine.reopen_readers = self._reopen
        loop.hand_over, loop.on_reload = self._hand_over, self._reload
        loop.on_effect(events.Publish, self._publish)
        loop.watch(self._launcher.channel, IN, self._launcher_lost)
        for slot in self._slots:
            self._start(slot)
        self._ping_later()

    def close(self) -> None:
        self._launcher.close()
        for slot in self._slots:
            if slot.channel is not None:
                slot.channel.close()
                slot.channel = None

    # -- for the meter ------------------------------------------------------------------------
    def running(self) -> int:
        return sum([1 for slot in self._slots if slot.pid])

    def processor(self) -> float:
        return self._processor + sum([slot.processor for slot in self._slots])

    def memory(self) -> int:
        return sum([slot.memory() for slot in self._slots if slot.pid])

    # -- connections and changes --------------------------------------------------------------
    def _listen(self) -> str:
        """Listen on a Unix socket; return its name, or '' if this process may not."""
        name = 'neo-' + os.urandom(16).hex()
        try:
            self._loop.listen_for_reads(name)
        except OSError as error:
            self._node.log('local clients will read over TCP: cannot listen on a Unix socket: %s',
                           error.strerror)
            return ''
        return name

    def _hand_over(self, connection: socket.socket, greeting: bytes) -> None:
        """Pass a connection to the next reader that responds.  Without one, the client sees the
        connection close, and reads from the storage."""
        for _ in range(len(self._slots)):
            slot = self._slots[0]
            self._slots.rotate(-1)
            if slot.channel is not None and not slot.queue and slot.unanswered <= 1 and (
                    channel.send(slot.channel, (channel.CONNECTION, greeting), connection)):
                return

    def _publish(self, effect: Any) -> None:
        self._send_all(channel.message_of(effect.change))

    def _reload(self) -> None:
        self._launcher.reload()
        self._send_all((channel.RELOAD,))

    def _reopen(self) -> None:
        if self._source is None:
            return
        engine = self._node.engine
        self._node.readers.renew()
        self._source = engine.snapshot_source()
        if self._source is None:
            self._give_up('cannot restart readers: ' + engine.why_unshared)
        else:
            self._send_all((channel.REOPEN, self._source))

    def _send_all(self, message: tuple[Any, ...]) -> None:
        for slot in self._slots:
            self._send(slot, message)

    def _send(self, slot: Slot, message: tuple[Any, ...]) -> None:
        if slot.channel is None or not slot.queue and channel.send(slot.channel, message):
            return
        slot.queue.append(message)
        if len(slot.queue) == 1:
            self._loop.rewatch(slot.channel, IN | OUT)
        elif len(slot.queue) > limits.MAX_ANNOUNCED:
            self._replace(slot, 'does not keep up with the storage')

    def _ready(self, slot: Slot, mask: int, now: float) -> tuple[()]:
        if slot.queue:
            while slot.queue and channel.send(slot.channel, slot.queue[0]):
                slot.queue.popleft()
            if not slot.queue:
                self._loop.rewatch(slot.channel, IN)
        for _ in range(limits.PACKETS_PER_TURN):
            try:
                message, _ = channel.receive(slot.channel)
            except EOFError:
                self._replace(slot, 'has exited')
                break
            if message is None:
                break
            if message[0] == channel.LOG:
                self._node.log('%s: %s', slot, message[2], level=message[1])
                continue
            if not slot.pid:
                self._node.log('%s has started as process %d', slot, message[1])
            slot.unanswered, slot.pid, slot.processor = 0, message[1], message[2]
            if slot.failures and clock.now() - slot.started >= limits.READER_DELAY_MAX:
                slot.failures = 0
                slot.delay = limits.READER_DELAY
                self._report_failures()
        return ()

    # -- supervision --------------------------------------------------------------------------
    def _start(self, slot: Slot) -> None:
        if self._source is None:
            return
        slot.started = clock.now()
        with suppress(OSError):         # too many open files
            slot.channel = self._launcher.start(slot.number, self._source)
        if slot.channel is None:
            self._replace(slot, 'cannot be started')
            return
        self._loop.watch(slot.channel, IN, partial(self._ready, slot))
        self._send(slot, (channel.PING,))
        for change in self._node.readers.current():
            self._send(slot, channel.message_of(change))

    def _ping_later(self) -> None:
        due = self._node.next_tick(limits.READER_PING, clock.now())
        self._loop.deadlines.set(self._ping, due)

    def _ping(self) -> None:
        """Count pings rather than time, so that a pause of the storage is not held against them."""
        self._ping_later()
        for slot in self._slots:
            if slot.unanswered >= limits.READER_PINGS:
                self._replace(slot, 'has not answered for %.0f s'
                              % (limits.READER_PINGS * limits.READER_PING))
            elif slot.channel is not None:
                slot.unanswered += 1
                self._send(slot, (channel.PING,))

    def _stop_all(self) -> None:
        """The engine calls this, perhaps during a commit, and cannot tell which reader it is."""
        for slot in self._slots:
            if slot.channel is not None:
                self._replace(slot, 'may be blocking the database')

    def _replace(self, slot: Slot, reason: str) -> None:
        self._stop(slot)
        now = clock.now()
        self._node.log('%s %s: it will be replaced in %g s', slot, reason, slot.delay,
                       level=logging.WARNING)
        self._loop.deadlines.set(partial(self._start, slot), now + slot.delay)
        slot.delay = min(2 * slot.delay, limits.READER_DELAY_MAX)
        slot.failures += 1
        if slot.failures == limits.READER_FAILURES:
            self._loop.deadlines.set(self._report_failures, now)        # not during a commit

    def _report_failures(self) -> None:
        if self._source is None:
            return
        text = ''
        if any(slot.failures >= limits.READER_FAILURES for slot in self._slots):
            text = "reader processes keep failing, so reads may be slow: see the storage's log"
        self._node.conditions.change(CONDITION, text)

    def _stop(self, slot: Slot) -> None:
        if slot.channel is not None:
            self._loop.unwatch(slot.channel)
            slot.channel.close()
            self._launcher.stop(slot.number)
        self._processor += slot.processor
        slot.channel, slot.pid, slot.processor, slot.unanswered = None, 0, 0.0, 0
        slot.queue.clear()

    def _launcher_lost(self, mask: int, now: float) -> tuple[()]:
        self._give_up('the launcher of the reader processes has exited')
        return ()

    def _give_up(self, reason: str) -> None:
        _warn_of_no_readers(self._node, reason)
        self._source = None
        self._node.readers.end()
        self._loop.unwatch(self._launcher.channel)
        for slot in self._slots:
            self._stop(slot)
        self.close()
