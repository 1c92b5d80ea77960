"""The contract of a node, and what all kinds of nodes do alike (docs/architecture.md, "A node").

A node has no I/O.  What drives it (neo.runtime for real, neo.simulation in a virtual world) calls

    node.start(now)             once
    node.step(now, event)       for each event, as many as are there
    batch = node.ready()        then: commit if the batch says so, and do its effects in order

as neo.cluster.nodes.turn does it.  While something is in `node.background`, it gives Slice events
too.

`now` is in seconds since 1970 and never goes back.  If `step` or the commit raises, the node is
broken: it must be stopped with the effects of that turn undone.
"""
import logging
from collections import Counter, deque
from collections.abc import Iterable
from math import floor
from typing import Any

from ...protocol import limits
from ...protocol.errors import ProtocolError
from ...protocol.packets import (ClusterStateChanged, DescribeMaster, Error, Identify, MastersKnown,
                                 Ping, MasterListKnown)
from ...protocol.types import ErrorCode, NodeKind, Problem, Protection
from ..table.cluster_version import TOO_OLD, Versioned, is_finalized
from . import events, liveness, roles
from .context import Context
from .log_throttle import Complaints
from .peer import Peer
from .system_clock import SystemClock

# What a master may say to who is not accepted yet: why not, and who else there is.
BEFORE_IDENTIFIED = ClusterStateChanged, MastersKnown
# What a master may say after another one has refused it, if its certificate is that of a master.
AFTER_REFUSAL = MasterListKnown, DescribeMaster

ROUNDING = .001                 # of an interval: a timer that is just due must not come again

# To an operator whose order has no answer.
IN_DOUBT = 'Result unknown: check `neoctl print summary`, and repeat the command if needed'


class Refused(Exception):
    """Raised by a handler before it has changed anything: the request is answered with this."""

    def __init__(self, error, message):
        super().__init__(message)
        self.error = error


def refused(message, *args):
    """What is asked for can't be done, whenever it is asked for."""
    return Refused(ErrorCode.REFUSED, message % args)


def handles(*packets, sender, phase=None):
    """Mark a function `(node, peer, packet, request id or context)` as what is done with these
    packets when they come from this kind of node (a NodeKind or several), in these phases (None:
    any).

    For an answer, the last argument is the context given to `Node.ask`, if that leaves it to the
    handlers.
    """
    senders = (sender,) if isinstance(sender, NodeKind) else tuple(sender)
    phases = (phase,) if phase is None or isinstance(phase, int) else tuple(phase)

    def mark(function):
        function.handled = [(packet.code, kind, phase)
                            for packet in packets for kind in senders for phase in phases]
        return function
    return mark


def check_announced(nodes):
    """A master has told of so many: raises ProtocolError if these can't be of one cluster."""
    if len(nodes) > limits.MAX_ANNOUNCED:
        raise ProtocolError('%d nodes were announced' % len(nodes))


def handler_table(*modules):
    """Collect the marked functions of modules: {(code, kind, phase): function}."""
    table = {}
    for module in modules:
        for function in vars(module).values():
            for key in getattr(function, 'handled', ()):
                if table.setdefault(key, function) is not function:
                    raise ValueError('%s and %s both handle %s' % (table[key], function, key))
    return table


class Node:
    """Base of master, storage, admin and client cores.

    A subclass has `kind`, a `handlers` table, and the methods `identify` (somebody said who it
    is), and, as it needs them, `starting`, `connected`, `connect_failed`, `lost`, `timer` and
    `slice`.
    Its `connected` sets the kind of the peer it meant to reach, so that answers find their
    handlers.
    """

    kind: Any = None
    id: Any = None                          # as the cluster calls it …
    name = ''                               # … and the operator
    address: Any = None                     # where others reach it
    topology = ''                           # the label of its machine
    handlers = {}
    background_share = limits.SLICE_SHARE   # of the time, while there is always something to do
    slice_limit = limits.SLICE_MOST         # the last slice did no more units, whatever its amount
    protection = Protection.UNKNOWN         # of its connections: told by who runs it …
    meter: Any = None                       # … as is what measures its process and the clock
    problems: tuple[Problem, ...] = ()      # of a master or admin: what is wrong with it

    def __init__(self, rnd):
        self.rnd = rnd              # random.Random: the only source of chance
        self.now = 0.0
        self._started = 0.0
        self.system_clock = SystemClock()
        self.phase: Any = None      # data, not a class: the key of `handlers`
        self.peers = {}             # connection -> Peer
        self.strangers = {}         # connection -> Peer, of who has called and not said who it is
        # Who has, and is accepted later: connection -> (Peer, Identify, request id).
        self.waiting = {}
        self.watched = 0.0          # when silent peers were looked for
        self.batch = events.Batch()
        self.holds_back = False     # some packets are delayed: see `send_held_back`
        self._complaints = Complaints()
        self._lines = Complaints(limits.MAX_CLIENT_LINES)   # about clients
        self._then = {}             # name of a timer -> what is called with this node when it comes
        self._orphans = deque()     # (context, peer): their requests have no answer any more
        self.background = deque()   # names of works that want slices, the next one first
        self.identity = rnd.randbytes(16)

    # -- driven ---------------------------------------------------------------------------
    def start(self, now):
        self.now = now
        self._started = now
        self.watched = now
        self.set_timer('peers', now + limits.WATCH_INTERVAL)
        self.starting()

    def step(self, now, event):
        self.now = now
        kind = type(event)
        if kind is events.Received:
            peer = self.peers.get(event.connection)
            if peer is not None:        # else it was closed meanwhile by this node
                self._received(peer, event.packet, event.request_id)
        elif kind is events.Progress:
            peer = self.peers.get(event.connection)
            if peer is not None:
                liveness.heard(self, peer)
        elif kind is events.TimerFired:
            if event.name == 'peers':
                liveness.watch(self)
                if self.meter is not None:
                    self.look_at_clock()
            elif not self._has_set(event.name):
                then = self._then.pop(event.name, None)
                if then is None:
                    self.timer(event.name)
                else:
                    then(self)
        elif kind is events.Speaks:
            peer = self.peers.get(event.connection)
            if peer is not None:
                peer.version = event.version
        elif kind is events.Certified:
            peer = self.peers.get(event.connection)
            if peer is not None:
                peer.role, peer.certificate = event.role, event.certificate
                peer.certificate_id = event.certificate_id
                peer.has_old_handshake = bool(event.has_old_handshake)
                fault = roles.why_not_be(event.role, peer.kind) if peer.outgoing else None
                if fault is not None:
                    self.drop(peer, fault)
        elif kind is events.Accepted:
            self._accepted(Peer(event.connection, event.address, False, now))
        elif kind is events.Connected:
            peer = self.peers[event.connection] = Peer(event.connection, event.address, True, now)
            peer.local = bool(event.local)
            self.connected(peer)
        elif kind is events.ConnectFailed:
            self.connect_failed(event.address, event.reason)
        elif kind is events.Closed:
            peer = self._take_out(event.connection)
            if peer is not None:
                peer.mismatch = event.mismatch
                self.lost(peer, event.reason)
                self._orphan(peer)
        elif kind is events.Slice:
            if self.background:
                name = self.background[0]
                self.background.rotate(-1)
                self.slice(name, event.amount)
        else:
            raise TypeError(event)
        if self._orphans:
            self._tell_orphans()

    decides_late = False        # may it want something only when `ready` is called?

    def has_effects(self):
        """Would the batch of `ready` ask for anything?"""
        return bool(self.batch.effects or self.batch.commit or self._orphans)

    def ready(self):
        """What has to be done since the last call; a new Batch is begun."""
        if self._orphans:
            self._tell_orphans()
        batch, self.batch = self.batch, events.Batch()
        return batch

    def commit(self):
        """Make durable what the engine was told; called by the driver when a batch says so."""
        raise NotImplementedError

    def told_to_end(self, now):
        """This process is told to end, as by SIGTERM.  True: it goes on, and will `exit` by
        itself."""
        self.now = now
        if self.before_end():
            return True
        self.stop()
        return False

    # -- for subclasses -------------------------------------------------------------------
    def starting(self):
        pass

    def look_at_clock(self):
        self.system_clock.observe(self.now, self.meter.clock_step())

    def system_time(self):
        """Return `now`, plus all steps of the system's clock up to the last look."""
        return self.now + self.system_clock.step

    def followed_time(self):
        """Return `now`, plus the steps of the system's clock that have lasted."""
        return self.now + self.system_clock.followed

    def identify(self, peer, packet, request_id):
        """`peer` says who it is: `accept` it, `keep_waiting`, or raise Refused."""
        raise Refused(ErrorCode.REFUSED, 'this node expects no connections')

    def connected(self, peer):
        pass

    def connect_failed(self, address, reason):
        pass

    def lost(self, peer, reason):
        pass

    def silent(self, peer):
        """`peer` says nothing for SILENCE_TOLD: it is stopped, cut off, or has much to do."""

    def patience(self, peer):
        """How long it may say nothing before it is given up, in seconds."""
        return limits.PEER_TIMEOUT

    def certificates_checked(self, trust, revoked):
        """Close the `revoked` peers.  The primary stays until another master has replaced it,
        or it would continue without this node.  `trust` describes this node's files."""
        for peer in revoked:
            if not self.follows(peer):
                self.drop(peer, 'its certificate is revoked')

    def table_for(self, peer: Peer) -> Versioned | None:
        """Return the newest table that this node has of the peer's cluster, if any."""
        return None

    def why_must_wait(self, packet: Identify) -> str:
        """Return why a peer that is too old should try again instead of giving up, or ''."""
        return ''

    def follows(self, peer):
        """Return whether this peer is this node's primary."""
        return False

    def heard_again(self, peer):
        """`peer`, which was silent, is not any more."""

    def timer(self, name):
        pass

    def send_held_back(self, peer):
        """Send the packets that were delayed for `peer`, which nothing may overtake."""

    def disk(self):
        """`(free, size)` in bytes; None where that is not known."""
        return None, None

    def before_end(self):
        """This process is told to end.  Has it something to do first, and exits by itself then?"""
        return False

    def stop(self):
        """A clean end of this process."""

    def slice(self, name, amount):
        """Do about `amount` units (rows, mostly) of the background work `name`."""
        raise NotImplementedError

    def unhandled(self, peer, packet, request_id):
        """A valid packet that this node does not expect now."""
        raise Refused(ErrorCode.NOT_READY, '%s cannot be served now' % type(packet).__name__)

    # -- effects --------------------------------------------------------------------------
    def send(self, peer, packet, request_id=0):
        """Nothing is sent to who does not know this packet."""
        if packet.introduced > peer.version:
            return
        if self.holds_back:
            self.send_held_back(peer)
        self.batch.effects.append(events.Send(peer.connection, packet, request_id))

    def ask(self, peer, packet, context=None):
        """Send a request; `context` learns how it ends (see Context)."""
        assert packet.introduced <= peer.version, '%s does not know %s' % (peer, packet)
        if peer.connection not in self.peers:
            if isinstance(context, Context):
                self._orphans.append((context, peer))
            return
        peer.last_request += 1
        request_id = peer.last_request
        peer.requests[request_id] = packet.Answer.code, context
        if self.holds_back:
            self.send_held_back(peer)
        self.batch.effects.append(events.Send(peer.connection, packet, request_id))

    def answer(self, peer, request_id, packet):
        peer.unanswered -= 1
        if self.holds_back:
            self.send_held_back(peer)
        self.batch.effects.append(events.Send(peer.connection, packet, request_id))

    def refuse(self, peer, request_id, error, message):
        self.answer(peer, request_id, Error(error, message[:limits.MAX_MESSAGE]))

    def warn_of(self, peer, message):
        """Log a warning about a peer that may come back again and again."""
        if self._complaints.is_due(self.now, peer.address, peer.outgoing, message):
            self.log('%s: %s', peer, message, level=logging.WARNING)

    def accept(self, peer, kind, id):
        """From now on `peer` is this node."""
        peer.kind, peer.id, peer.identified = kind, id, True
        self.waiting.pop(peer.connection, None)
        self.batch.effects.append(events.Raise(
            peer.connection, limits.MAX_FRAME_READER if peer.role in roles.PASSIVE
            else limits.MAX_FRAME))

    def keep_waiting(self, peer, packet, request_id):
        """`peer` has said who it is with this Identify, which is answered later."""
        if len(self.waiting) >= limits.MAX_CLIENTS and not make_room(
                self, [waiting for waiting, _, _ in self.waiting.values()], peer):
            raise Refused(ErrorCode.NOT_READY, '%d clients are already waiting, which is the limit'
                          % limits.MAX_CLIENTS)
        self.waiting[peer.connection] = peer, packet, request_id

    def close(self, peer):
        """Close after what was sent; `lost` is not called, that of its requests is."""
        if self._take_out(peer.connection) is not None:
            self._orphan(peer)
            if self.holds_back:
                self.send_held_back(peer)
            self.batch.effects.append(events.Close(peer.connection))

    def part(self, peer, reason):
        """Close the connection to a node; it may come back."""
        self.close(peer)
        self.lost(peer, reason)

    def connect(self, address):
        self.batch.effects.append(events.Connect(address))

    def set_timer(self, name, at, then=None):
        """`timer(name)` is called then, or `then(node)` if that is given."""
        if then is not None:
            self._then[name] = then
        self.batch.effects.append(events.SetTimer(name, at))

    def next_tick(self, interval: float, now: float | None = None) -> float:
        """Return the next multiple of `interval` since the start.  Periodic timers that use it come
        in one turn, and most of what they cost is the wake-up."""
        if now is None:
            now = self.now
        passed = (now - self._started) / interval + ROUNDING
        return self._started + (floor(passed) + 1) * interval

    def _has_set(self, name):
        """… in this turn?  Then the timer was due as it had been set before, and has been moved."""
        return any(type(effect) is events.SetTimer and effect.name == name
                   for effect in self.batch.effects)

    def want_slices(self, name):
        """Let `slice` be called again and again for this work, in turn with others, till
        `no_slices`.  Each call is to take about 10 ms: `amount` is adapted to that."""
        if name not in self.background:
            self.background.append(name)

    def no_slices(self, name):
        if name in self.background:
            self.background.remove(name)

    def durable(self):
        """Nothing of this turn may be sent before the engine has committed."""
        self.batch.commit = True

    def log(self, message, *args, level=logging.INFO):
        self.batch.effects.append(events.Log(level, message % args if args else message))

    def log_of(self, peer, message, *args, level=logging.INFO):
        """About a peer.  What clients can cause as often as they like does not fill the log."""
        if peer.kind != NodeKind.CLIENT or self._lines.is_due(
                self.now, peer.address, peer.outgoing, message % args):
            self.log(message, *args, level=level)

    def exit(self, status, message=''):
        self.batch.effects.append(events.Exit(status, message))

    # -- receiving ------------------------------------------------------------------------
    def _received(self, peer, packet, request_id):
        peer.heard = self.now
        if peer.pinged:
            liveness.heard(self, peer)
        if peer.has_old_handshake and self._refuse_old_handshake(peer, packet, request_id):
            return
        try:
            if packet.is_answer or (type(packet) is Error and request_id):
                self._received_answer(peer, packet, request_id)
            else:
                self._received_request(peer, packet, request_id)
        except Refused as refusal:
            if request_id and not packet.is_answer and type(packet) is not Error:
                self.refuse(peer, request_id, refusal.error, str(refusal))
            else:
                self.drop(peer, str(refusal))
        except ProtocolError as error:
            self.drop(peer, str(error))

    def _refuse_old_handshake(self, peer: Peer, packet: Any, request_id: int) -> bool:
        """Close the peer if the upgrade is finalized, and return whether it is.  The version that
        the peer claims does not count, because anyone on the way can change it."""
        table = self.table_for(peer)
        if table is None or not is_finalized(table):
            return False
        if type(packet) is Identify:
            if why := self.why_must_wait(packet):
                self.send(peer, Error(ErrorCode.NOT_READY, why), request_id)
                self.part(peer, why)
                return True
            # Only this answer makes an application give up and say why.
            self.send(peer, Error(ErrorCode.VERSION, TOO_OLD), request_id)
        self.drop(peer, TOO_OLD)
        return True

    def _received_request(self, peer, packet, request_id):
        kind = type(packet)
        if kind is Error:
            raise ProtocolError('the peer said: %s' % packet.message[:limits.MAX_MESSAGE])
        if bool(request_id) != hasattr(packet, 'Answer'):
            raise ProtocolError('%s with request id %d' % (kind.__name__, request_id))
        if request_id:
            peer.unanswered += 1
            if peer.unanswered > limits.MAX_UNANSWERED and not peer.outgoing:
                raise ProtocolError('%d requests are waiting for an answer' % peer.unanswered)
        if kind is Ping:
            self.answer(peer, request_id, Ping.Answer())
        elif kind is Identify:
            if peer.introduced or peer.outgoing:
                raise ProtocolError('Identify was not expected')
            peer.introduced = True
            fault = roles.why_not_be(peer.role, packet.kind)
            if fault is not None:
                raise Refused(ErrorCode.REFUSED, fault)
            self.identify(peer, packet, request_id)
            self.strangers.pop(peer.connection, None)       # else it was refused
        elif kind in AFTER_REFUSAL and peer.introduced and peer.kind is None:
            if request_id:              # its sender has reached the wrong node, or has another role
                raise Refused(ErrorCode.REFUSED, 'only masters ask each other this')
        elif not peer.identified and not (kind in BEFORE_IDENTIFIED if peer.outgoing else (
                kind in AFTER_REFUSAL and peer.kind == NodeKind.MASTER)):
            raise ProtocolError('%s before Identify' % kind.__name__)
        elif (peer.kind, self.kind) not in kind.routes:
            raise ProtocolError('%s is not for a %s to send to a %s' % (
                kind.__name__, peer.kind.name.lower(), self.kind.name.lower()))
        elif peer.role is not None and not roles.may_send(peer.role, kind):
            raise Refused(ErrorCode.READ_ONLY, roles.why_not_send(peer.role))
        else:
            handler = self._handler(packet.code, peer.kind)
            if handler is None:
                self.unhandled(peer, packet, request_id)
            else:
                handler(self, peer, packet, request_id)

    def take_later(self, peer, packet, request_id):
        """Have this request, which could not be served yet, come again in a turn of its own."""
        peer.unanswered -= 1
        self.batch.effects.append(events.Later(
            events.Received(peer.connection, packet, request_id)))

    def handle_late(self, handler, requests):
        """Requests that had to wait: (peer, packet, request id)."""
        for peer, packet, request_id in requests:
            if peer.connection in self.peers:
                try:
                    handler(self, peer, packet, request_id)
                except Refused as refusal:
                    self.refuse(peer, request_id, refusal.error, str(refusal))

    def _received_answer(self, peer, packet, request_id):
        expected, context = peer.requests.pop(request_id, (None, None))
        if packet.code != expected and (expected is None or type(packet) is not Error):
            raise ProtocolError('unexpected answer %s' % packet)
        if isinstance(context, Context):
            (context.refused if type(packet) is Error else context.answered)(self, peer, packet)
        elif type(packet) is not Ping.Answer:
            self.handle_answer(peer, packet, context)

    def handle_answer(self, peer, packet, context):
        """Call the handler of such an answer."""
        handler = self._handler(packet.code, peer.kind)
        if handler is None:
            raise ProtocolError('%s was not expected' % packet)
        handler(self, peer, packet, context)

    def _handler(self, code, kind):
        handlers = self.handlers
        return handlers.get((code, kind, self.phase)) or handlers.get((code, kind, None))

    def _orphan(self, peer):
        self._orphans.extend((context, peer) for _code, context in peer.requests.values()
                             if isinstance(context, Context))
        peer.requests = {}          # contexts refer back to the peer

    def _tell_orphans(self):
        # Only now, when what has lost the peer is done: it may ask and close others.
        while self._orphans:
            context, peer = self._orphans.popleft()
            context.lost(self, peer)

    def drop(self, peer, reason):
        """Close a peer that does not keep to the protocol."""
        if peer.connection in self.peers:
            if peer.identified or self._complaints.is_due(
                    self.now, peer.address, peer.outgoing, reason):
                self.log_of(peer, '%s is closed: %s', peer, reason, level=logging.WARNING)
            self.send(peer, Error(ErrorCode.PROTOCOL, reason[:limits.MAX_MESSAGE]))
            self.close(peer)
            self.lost(peer, reason)

    # -- who is there -----------------------------------------------------------------------
    def _accepted(self, peer):
        self.peers[peer.connection] = self.strangers[peer.connection] = peer
        if len(self.strangers) > limits.MAX_UNIDENTIFIED:
            # Who keeps to the protocol has said who it is soon after it came.
            self.drop(next(iter(self.strangers.values())), 'too many unidentified connections')

    def waits(self, peer):
        """Is `peer`, which has said who it is, kept waiting by this node?"""
        return peer.connection in self.waiting

    def _take_out(self, connection):
        """Its Peer, if that was there."""
        self.strangers.pop(connection, None)
        self.waiting.pop(connection, None)
        return self.peers.pop(connection, None)


def make_room(node: Node, peers: Iterable[Peer], newcomer: Peer) -> bool:
    """Close the newest connection of the host that has the most `peers`.  Return False instead if
    the newcomer's host would then have more than that host."""
    there = list(peers)
    counts = Counter([peer.host for peer in there])
    host, count = counts.most_common(1)[0]
    if count <= counts[newcomer.host] + 1:
        return False
    last = next(peer for peer in reversed(there) if peer.host == host)
    node.drop(last, 'the connection limit is reached, and its host has %d connections' % count)
    return True
