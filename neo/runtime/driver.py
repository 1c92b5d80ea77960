"""What both drivers share: connections, timers, and the effects of one node.

In a turn (neo.cluster.nodes.turn), what has come is given to the node and its effects are done in
order; then each connection is flushed once.
"""
import logging
import select
from collections import deque
from functools import partial
from math import inf

from ..cluster.addresses import readable
from ..cluster.nodes import events
from ..cluster.nodes.log_throttle import Complaints
from ..cluster.nodes.turn import carry_out, take_turn
from ..protocol import limits
from ..protocol.codec import encode
from ..protocol.errors import TooLarge
from ..protocol.packets import Error
from ..protocol.types import ErrorCode
from .network import host_addresses
from .network.connecting import Caller
from .network.connection import Connection, ConnectionLost
from .network.moved_hosts import Rechecker
from .network.partial_frames import Unfinished
from .portable_poller import PortablePoller
from .security.protection import protection_at
from .security.tls import Secured
from .slices import Slices
from .system import clock
from .system.greenlets import IN, OUT, epoll, is_shared, wait
from .timers import Timers
from .waker import Waker


class Driver:
    """Not to be used by two threads at once, `poll`, `wait` and `wake` excepted.

    `log(level, message)` is called in the midst of a turn: who holds a lock meanwhile gives
    a function that only keeps the line, and writes it later.  `lookup` is one like that of
    neo.runtime.network.host_addresses.  With `certificates`, those of neo.runtime.security.tls, all
    connections have TLS.
    """

    def __init__(self, log, lookup=host_addresses.lookup, certificates=None):
        self.node = None
        self.exit = None                # (status, message), once the node has asked for it
        self.timers = Timers()          # of the node
        self._log = log
        self.deadlines = Timers()       # of the driver: functions to be called
        self.waker = Waker()
        self._caller = Caller(self, lookup)
        self._rechecker = Rechecker(lookup, self.waker.wake, self._caller.remember)
        self._certificates = certificates
        self._connections = {}          # number -> Stream
        self._complaints = Complaints()
        self._last_number = 0
        self._handlers = {}     # fd -> function(mask, now), gives [(now, event)] for the node
        self._streams = {}              # fd -> Connection, of those with NEO's protocol
        self._events = deque()          # to be given to the node in the next turn …
        self._was_cut = False           # … by itself, as the last one had no time for it
        self._coming = deque()          # (now, event): the rest of this turn
        self._backlog = {}              # number -> Stream with packets that are decoded later
        self._unflushed = {}            # number -> Stream
        self._waiting = {}              # Stream -> bytes that its peer has not read yet …
        self._waits = 0                 # … and all of them together
        self._added = 0                 # bytes of new frames, since `_memory` was asked …
        self._look_above = 0            # … and is to be asked again
        self._unfinished = Unfinished()
        self._moved = {}                # number -> None: some of what had to wait has been sent
        self._slices = Slices()
        # A Send of this turn, its bytes, and the version of the protocol that they are of.
        self._last_sent = self._frame = self._spoken = None
        self._heard_at = 0.0            # when a turn began, or `show_life` has done something
        self._buffer = memoryview(bytearray(limits.READ_SIZE))
        self._epoll = epoll() if epoll else PortablePoller()
        self.watch(self.waker, IN, self._woken)
        self._do = {
            events.Send: self._send, events.Broadcast: self._broadcast,
            events.Connect: lambda effect: self._caller.call(effect.address),
            events.Resolve: lambda effect: self._caller.resolve(effect.addresses),
            events.Close: self._close, events.Raise: self._raise, events.Recheck: self._recheck,
            events.Later: lambda effect: self.later(effect.event),
            events.SetTimer: self._set_timer,
            events.Log: lambda effect: self._log(effect.level, effect.message),
            events.Exit: self._exit,
        }

    def on_effect(self, kind, function):
        """Have `function(effect)` carry out the effects of this kind."""
        self._do[kind] = function

    def wait(self, others, seconds):
        """Wait until a poll may give something, or one of `others` is readable."""
        if epoll:
            wait([self._epoll, *others], seconds)
        else:
            self._epoll.wait(others, seconds)

    # -- a turn -----------------------------------------------------------------------------
    def next(self):
        """When a turn is due even if nothing comes; infinite: never."""
        if self._events or self._backlog:
            return 0
        due = min(self.timers.next, self.deadlines.next)
        return min(due, self._slices.next()) if self.node.background else due

    def has_more(self):
        """Has come what the last turn has left for the next one?"""
        return bool(self._events or self._backlog)

    def poll(self, until):
        """Wait till something comes, or until then; the result is for `turn`."""
        timeout = 0 if not until else None if until == inf else max(0, until - clock.now())
        if timeout != 0 and is_shared():
            self.wait([], timeout)
            timeout = 0
        return self._epoll.poll(timeout, limits.EVENTS_PER_TURN)

    def turn(self, ready=()):
        node, now = self.node, clock.now()
        self._heard_at = now
        if len(ready) == 1 and not (self._events or self._backlog or node.background) and (
                now < self.timers.next and now < self.deadlines.next):
            # Nearly always one packet has come, and nothing else is to be done.
            (fd, mask), = ready
            connection = self._streams.get(fd)
            if connection is not None and mask == connection.mask == IN and not connection.held:
                alone = self._receive(connection)
                if alone is not None:
                    node.step(now, events.Received(connection.number, *alone))
                    if node.decides_late or node.has_effects():
                        self.act()
                    return
                ready = ()
                self._backlog[connection.number] = connection
        happened = self._happened(ready, now)
        busy = bool(happened)
        take_turn(node, self._in_time(happened), node.commit, self._do)
        self._flush_all()
        if node.background and self.exit is None:
            if busy:
                self._slices.busy(clock.now())
            if self._slices.next() <= clock.now():
                self._slice(node.background[0])

    def act(self):
        """Do what the node wants done of what was called on it."""
        batch = self.node.ready()
        effects = batch.effects
        if batch.commit:
            self.node.commit()
            batch.commit = False
        # Somebody waits for the first packet: it leaves at once, unless it can share a write.
        if effects and (len(effects) == 1 or type(effects[0]) is type(effects[1]) is events.Send
                        and effects[0].connection != effects[1].connection
                        and effects[0].packet is not effects[1].packet) and (
                self._send_alone(effects[0])):
            del effects[0]
        if effects or self._unflushed:
            carry_out(batch, self.node.commit, self._do)
            self._flush_all()

    def show_life(self):
        """What takes long in a turn calls this again and again, as long as it gets on.  So nobody
        takes this process for dead."""
        now = clock.now()
        if now - self._heard_at >= limits.WATCH_INTERVAL:
            self._heard_at = now
            for connection in self._connections.values():
                connection.show_life()
                connection.flush()
                self._unflushed[connection.number] = connection

    def interrupt_turn(self, stand_in):
        """From within a call of the node: give further turns to `stand_in`, beginning with the rest
        of this one.  Return the node."""
        self._events.extendleft([event for _, event in reversed(self._coming)])
        self._coming.clear()
        node, self.node = self.node, stand_in
        return node

    def continue_turn(self, node, held):
        """End `interrupt_turn`.  The node gets the `held` events next."""
        self.node = node
        self._events.extendleft(reversed(held))
        self._was_cut = bool(self._events)

    def _happened(self, ready, now):
        happened = []
        if self._events:
            happened += [(now, event) for event in self._events]
            self._events.clear()
            if self._was_cut:
                self._was_cut = False
                return happened
        if self._backlog:
            backlog, self._backlog = self._backlog, {}
            for connection in backlog.values():
                happened += self._deliver(connection, now)
        for fd, mask in ready:
            # What this turn has closed meanwhile is not there any more.
            handler = self._handlers.get(fd)
            if handler is not None:
                happened += handler(mask, now)
        if self.deadlines.next <= now:
            for deadline in self.deadlines.due(now):
                deadline()
        if self.timers.next <= now:
            # Only a timer can take a peer for dead.
            moved, self._moved = self._moved, {}
            happened += [(now, events.Progress(number)) for number in moved]
            happened += [(now, events.TimerFired(name)) for name in self.timers.due(now)]
        return happened

    def _in_time(self, happened):
        """Gives it to the node, as far as there is time in this turn."""
        end = clock.now() + limits.TURN_TIME
        coming = self._coming = deque(happened)
        while coming:
            now, event = coming.popleft()
            yield now, event
            if coming and clock.now() >= end:
                left = [event for _, event in coming]
                coming.clear()
                self._put_off(left, event)

    def _put_off(self, left, last):
        """There was no time for these events, after the `last` one.  Where many packets of one
        connection take long, others have their turn between them."""
        left += self._events            # these came after the others
        number = getattr(last, 'connection', None)
        slow = self._connections.get(number)
        if slow is not None and not slow.closing:
            own = [event for event in left if getattr(event, 'connection', None) == number]
            if own:
                slow.put_back(own)
                self._unflushed[number] = slow
                left = [event for event in left if getattr(event, 'connection', None) != number]
        self._events = deque(left)
        self._was_cut = bool(left)

    def _set_timer(self, effect):
        self.timers.set(effect.name, effect.at)
        if self._was_cut:               # it may have been due, and is not any more
            self._events = deque([event for event in self._events if not (
                type(event) is events.TimerFired and event.name == effect.name)])

    def later(self, event):
        """Give the node this event in the next turn."""
        if event is not None:
            self._events.append(event)

    def _slice(self, name):
        # A turn of its own: what came before it is answered first.
        node, began = self.node, clock.now()
        slice = events.Slice(self._slices.amount(name))
        take_turn(node, [(began, slice)], node.commit, self._do)
        self._flush_all()
        self._slices.took(name, began, clock.now(), name in node.background,
                          node.background_share, node.slice_limit)

    def _send(self, effect):
        connection = self._connections.get(effect.connection)
        if connection is None or connection.closing:
            return
        last, version = self._last_sent, connection.decoder.version
        if last is None or effect.packet is not last.packet or (
                effect.request_id != last.request_id) or version != self._spoken:
            # What goes to many peers is encoded once.
            try:
                self._frame = encode(effect.packet, effect.request_id, version)
            except TooLarge as error:
                self._refuse_to_send(connection, effect, str(error))
                return
            self._last_sent, self._spoken = effect, version
            self._added += len(self._frame) + limits.FRAME_OVERHEAD
        connection.send(self._frame)
        self._unflushed[connection.number] = connection
        if len(self._frame) > limits.OUTPUT_PAUSE:
            connection.flush()          # to encode the next one may take a second

    def _broadcast(self, effect):
        """Queue the same bytes on all connections of a protocol version."""
        joined = {}
        for connection in map(self._connections.get, effect.connections):
            if connection is None or connection.closing:
                continue
            version = connection.decoder.version
            if version not in joined:
                for shared in effect.shared:
                    if version not in shared.frames:
                        shared.frames[version] = encode(shared.packet, 0, version)
                joined[version] = b''.join([shared.frames[version] for shared in effect.shared])
                self._added += len(joined[version]) + limits.FRAME_OVERHEAD
            connection.send(joined[version])
            self._unflushed[connection.number] = connection

    def _send_alone(self, effect):
        """If that is a Send that can go out at once, it needs no queue."""
        if type(effect) is not events.Send:
            return False
        connection = self._connections.get(effect.connection)
        if connection is None or connection.queued or connection.closing:
            return False
        try:
            frame = encode(effect.packet, effect.request_id, connection.decoder.version)
        except TooLarge:
            return False                # `_send` says so
        if not connection.send_now(frame):
            self._added += len(frame)
            self._unflushed[connection.number] = connection
        return True

    def _refuse_to_send(self, connection, effect, reason):
        """A bug, or an amount that nobody has thought of: that request fails, and nothing else."""
        self._log(logging.CRITICAL, 'a packet cannot be sent: ' + reason)
        error = Error(ErrorCode.REFUSED, reason)
        if effect.packet.is_answer:
            self._send(events.Send(connection.number, error, effect.request_id))
        elif effect.request_id:
            self.later(events.Received(connection.number, error, effect.request_id))
        else:
            # The peer would not know what it has missed, unless it begins anew.
            self.later(connection.closed(reason))
            self._end(connection)

    def _exit(self, effect):
        self.exit = effect.status, effect.message

    # -- connecting -------------------------------------------------------------------------
    def _woken(self, mask, now):
        self.waker.drain()
        self._caller.begin()
        self._rechecker.finish(self._lose)
        return ()

    def _recheck(self, effect):
        connection = self._connections.get(effect.connection)
        if connection is not None:
            self._rechecker.begin(effect.address, connection)

    def reached(self, address):
        """Return the socket address of the last connection to `address`.  Any thread may ask."""
        return self._caller.reached.last(address)

    def connection(self, number, socket, address=None, accepted=None):
        """To this address, or from somebody."""
        host, certificates = address and address[0], protection_at(self._certificates, address)
        if certificates is None or host is not None and not certificates.connects:
            return Connection(number, socket, accepted)
        return Secured(number, socket, certificates.session(host, self._log), accepted)

    def add(self, make):
        """A new connection, `make(number)`; the node is to be told its number."""
        number = self._last_number = self._last_number + 1
        connection = self._connections[number] = self._unflushed[number] = make(number)
        connection.mask = IN
        self.watch(connection.socket, IN, partial(self._ready, connection))
        if isinstance(connection, Connection):
            self._streams[connection.socket.fileno()] = connection
        return connection

    # -- receiving --------------------------------------------------------------------------
    def _ready(self, connection, mask, now):
        if mask & OUT or not connection.mask & IN:
            # If reading is off, only sending can show what is wrong.
            self._unflushed[connection.number] = connection
        if mask == OUT or connection.held or not connection.mask & IN:
            return ()
        alone = self._receive(connection)
        if alone is not None:
            return (now, events.Received(connection.number, *alone)),
        return self._deliver(connection, now)

    def _receive(self, connection):
        """`(packet, request id)` if that is all that has come there; else `_deliver` tells."""
        try:
            return connection.receive(self._buffer)
        except ConnectionLost as lost:
            self._lose(connection, str(lost))
            return None

    def _deliver(self, connection, now):
        if connection.number not in self._connections:
            return ()
        happened, fault = connection.happened(now)
        if fault is not None:
            self._refuse(connection, fault)
        elif connection.ends and not connection.closing:
            self._end(connection)
        elif connection.held or connection.answers or connection.queued:
            # `_flush` decides whether it goes on at once, or when enough has been read.
            self._unflushed[connection.number] = connection
        if connection.unfinished or self._unfinished:
            self._look_at_unfinished(connection, happened, now)
        return happened

    def _look_at_unfinished(self, connection, happened, now):
        unfinished = self._unfinished
        unfinished.has(connection, connection.unfinished, any(
            [type(event) is events.Received for _, event in happened]), now)
        worst = unfinished.worst(now)
        if worst is not None:
            self._lose(worst, 'the peer did not finish sending a packet')

    def _refuse(self, connection, reason):
        """Close who does not speak the protocol, telling why if that can be understood."""
        address = connection.address
        if self._complaints.is_due(clock.now(), address, connection.outgoing, reason):
            self._log(logging.WARNING, 'a connection%s was closed: %s' % (
                ' with ' + readable(address) if address else '', reason))
        connection.refuse(reason)
        self.later(connection.closed(reason, True))
        self._end(connection)

    def _lose(self, connection, reason):
        if not connection.closing:
            self.later(connection.closed(reason))
        self._drop(connection)

    # -- sending and closing ----------------------------------------------------------------
    def _flush_all(self):
        self._last_sent = self._frame = None
        if self._unflushed:
            unflushed, self._unflushed = self._unflushed, {}
            for connection in unflushed.values():
                self._flush(connection)
        if self._waits > limits.OUTPUT_TOTAL and self._added > self._look_above:
            while (memory := self._memory()) > limits.OUTPUT_TOTAL:
                slowest = max(self._waiting, key=self._waiting.__getitem__)
                self._lose(slowest, 'the peer is not reading the data sent to it')
            self._added = 0
            self._look_above = max(limits.OUTPUT_TOTAL - memory, limits.OUTPUT_LOOKED)

    def _flush(self, connection):
        number = connection.number
        if connection.queued:
            before = connection.queued
            connection.flush()
            if connection.queued or self._waiting:
                self._count(connection, connection.waits)
            if not (connection.queued or connection.closing or connection.held) and (
                    connection.mask == IN):
                return
            if connection.mask & OUT and connection.queued < before:
                self._moved[number] = None
        if connection.closing and not connection.queued:
            self._drop(connection)
            return
        if connection.overflows:
            self._lose(connection, 'the peer is not reading the data sent to it')
            return
        paused = connection.paused
        mask = (0 if paused or connection.closing else IN) | (OUT if connection.queued else 0)
        if mask != connection.mask and number in self._connections:
            self._epoll.modify(connection.socket, mask)
            connection.mask = mask
        if connection.held:
            if paused or connection.closing:
                self._backlog.pop(number, None)
            else:
                self._backlog[number] = connection

    def _count(self, connection, waits):
        """So much waits for its peer."""
        before = self._waiting.pop(connection, 0)
        self._waits += waits - before
        if waits:
            if not before:              # with TLS, the first bytes are there for it alone
                self._added += waits
            self._waiting[connection] = waits

    def _memory(self):
        """Bytes that wait for all peers: what goes to many of them is there once."""
        frames = [frame.obj if type(frame) is memoryview else frame
                  for connection in self._waiting for frame in connection.frames()]
        there = {id(frame): frame for frame in frames}
        return sum(map(len, there.values())) + limits.FRAME_OVERHEAD * len(there)

    def _close(self, effect):
        connection = self._connections.get(effect.connection)
        if connection is not None:
            self._end(connection)

    def _end(self, connection):
        """Close after what was sent before, if it is read soon."""
        connection.closing = True
        self._backlog.pop(connection.number, None)
        self._unflushed[connection.number] = connection
        self.deadlines.set(partial(self._drop, connection),
                           clock.now() + (connection.lasts or limits.CLOSE_GRACE))

    def _drop(self, connection, hang_up=True):
        if self._connections.pop(connection.number, None) is not None:
            self._backlog.pop(connection.number, None)
            self._unflushed.pop(connection.number, None)
            self._moved.pop(connection.number, None)
            self._count(connection, 0)
            self._unfinished.forget(connection)
            self.unwatch(connection.socket)
            if hang_up:
                connection.hang_up()

    def _raise(self, effect):
        connection = self._connections.get(effect.connection)
        if connection is not None:
            connection.trust(effect.limit)

    # -- the end ----------------------------------------------------------------------------
    def flush_all(self, deadline):
        """Send what is left to be sent, as far as that is possible until then."""
        while clock.now() < deadline:
            poll = select.poll()
            waiting = False
            for connection in self._connections.values():
                connection.flush()
                if connection.queued:
                    poll.register(connection.socket, select.POLLOUT)
                    waiting = True
            if not waiting:
                return
            poll.poll(max(0, (deadline - clock.now()) * 1000))

    def hang_up(self):
        """Close all sockets, and have their peers know, whoever else has copies."""
        for connection in self._connections.values():
            connection.hang_up()
        self.close()

    def close(self):
        """Close all sockets; in a child process, this says nothing to the peers of its parent."""
        for connection in self._connections.values():
            connection.close()
        self._caller.close()
        self._connections.clear()
        self._handlers.clear()
        self._streams.clear()
        self._epoll.close()
        self.waker.close()

    def dispose(self):
        """Close a driver that no other thread uses, and drop the parts that refer back to it."""
        self.close()
        del self._do, self._caller, self._rechecker, self.deadlines

    # -- epoll ------------------------------------------------------------------------------
    def watch(self, file, mask, handler):
        self._epoll.register(file, mask)
        self._handlers[file.fileno()] = handler

    def rewatch(self, file, mask):
        self._epoll.modify(file, mask)

    def unwatch(self, file):
        self._streams.pop(file.fileno(), None)
        del self._handlers[file.fileno()]
        self._epoll.unregister(file)
