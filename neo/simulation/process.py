"""One run of a node: takes its turns as neo.runtime does, and may die within one of them."""
from ..cluster.nodes import events
from ..cluster.nodes.turn import carry_out, take_turn
from ..protocol import codec
from ..protocol.versions import OLDEST, PRESENT, preamble
from .disk import DiskFailure
from .network import FIN, OPENED
from .witness import watch

EPOCH = 1_750_000_000.0             # virtual time 0, in seconds since 1970
SLICE_PAUSE = .01                   # seconds between two slices, at most


class Crash(Exception):
    """The process dies here."""


class Process:
    """Drives one node.  `doom` arms a crash: ('commit', n) before the n-th commit from now,
    ('committed', n) just after it, ('send', n) after n effects that are a Send, ('effect', n) after
    n of any kind."""

    lies = False                    # others see to it that it is sent and sends what is right

    def __init__(self, world, machine, incarnation):
        self.world = world
        self.machine = machine
        self.name = machine.name
        self.label = '%s/%d' % (machine.name, incarnation)
        self.incarnation = incarnation
        self.versions = machine.versions
        self.offset = machine.clock_offset
        self.node = None
        self.dead = False
        self.frozen = 0
        self.syncing = None         # the Batch of effects that wait for a slow disk
        self.doom = None
        self.inbox = []             # what the next turn finds
        self.ends = {}              # connection -> End
        self.after_step = None      # function called in each turn before the effects
        self.on_interrupt = None    # function that puts another node in the place of this one
        self.readers = None         # Readers, if it is a storage that has any
        self.on_worker = None       # function(job), if it is an admin node that can run one
        self.on_sweeper = None      # the same for rounds of deletion
        self._timers = {}
        self._last_connection = 0
        self._turn_comes = False
        self._slice_comes = False
        self._effects = {
            events.Send: self._send, events.Connect: self._connect, events.Close: self._close,
            events.Recheck: self._recheck, events.Resolve: lambda effect: None,
            events.Raise: self._raise, events.Later: lambda effect: self._comes(effect.event),
            events.SetTimer: self.set_timer, events.Log: self._log, events.Exit: self._exit,
            events.Broadcast: self._broadcast,
            events.RunWorker: lambda effect: self.on_worker(effect.job),
            events.RunSweeper: lambda effect: self.on_sweeper(effect.job),
            events.Publish: lambda effect: self.readers.publish(effect.change)}

    def now(self):
        return EPOCH + self.offset + self.world.scheduler.now

    def start(self, node):
        self.node = node
        self.world.trace.note('%s starts' % self.label)
        self.call(lambda: node.start(self.now()))

    # -- what happens to it ---------------------------------------------------------------
    def call(self, function):
        """Have `function()` called in a turn of its own process."""
        self._comes(function)

    def receive(self, end, chunk):
        self._comes((end, chunk))

    def accepted(self, end):
        self._comes(events.Accepted(end.connection))

    def connect_failed(self, address, reason):
        self._comes(events.ConnectFailed(tuple(address), reason))

    def new_connection(self, end):
        self._last_connection += 1
        self.ends[self._last_connection] = end
        return self._last_connection

    def _comes(self, item):
        if not self.dead:
            self.inbox.append(item)
            self.wake()

    def wake(self):
        if not (self._turn_comes or self.frozen or self.syncing or self.dead):
            self._turn_comes = True
            self.world.scheduler.after(self.machine.turn_delay(), self._turn)

    def _fire(self, name, entry):
        if self._timers.get(name) is entry:
            self._comes(events.TimerFired(name))

    # -- a turn ---------------------------------------------------------------------------
    def _turn(self):
        self._turn_comes = False
        if self.dead or self.frozen:
            return
        items, self.inbox = self.inbox, []
        self.table_before_turn = getattr(self.node, 'table', None)
        try:
            effects = self._effects if self.doom is None else self._doomed()
            if self.machine.sync_time and self.doom is None:
                effects = dict.fromkeys(effects, self._do_after_sync)
            take_turn(self.node, self._happened(items), self._commit, effects)
        except Crash as crash:
            self.world.kill(self.name, 'crash: %s' % crash)
        except DiskFailure as failure:
            self.world.kill(self.name, str(failure))
        except Exception as error:
            self.world.broken(self, error)
        if self.node.background:
            self._slice_soon()

    def _happened(self, items):
        now = self.now()
        for item in items:
            for event in self._read(*item) if type(item) is tuple else self._take(item):
                yield now, event
        if self.after_step is not None:
            self.after_step()

    def _commit(self):
        self._point('commit')
        self.node.commit()
        self._point('committed')
        if self.machine.sync_time and self.doom is None:
            self.syncing = events.Batch()
            self.world.disturb(self.name)
            self.world.scheduler.after(self.machine.sync_time, self._synced)

    def _do_after_sync(self, effect):
        if self.syncing is None:
            self._effects[type(effect)](effect)
        else:
            self.syncing.effects.append(effect)

    def _synced(self):
        batch, self.syncing = self.syncing, None
        if self.dead:
            return
        self.world.disturb(self.name)
        try:
            carry_out(batch, self._commit, self._effects)
        except Crash as crash:      # it was doomed while it waited for the disk
            self.world.kill(self.name, 'crash: %s' % crash)
        except Exception as error:
            self.world.broken(self, error)
        self.wake()

    def _doomed(self):
        """The effects, with a chance to die after each."""
        def doomed(function):
            def do(effect):
                function(effect)
                self._point('effect')
            return do
        return {kind: doomed(function) for kind, function in self._effects.items()}

    def _slice_soon(self):
        """Background work has its turn between whatever else happens, in slices of any size."""
        if not self._slice_comes:
            self._slice_comes = True
            rnd = self.world.rnd
            self.world.scheduler.after(rnd.random() * SLICE_PAUSE, self._comes,
                                       events.Slice(rnd.randint(1, self.world.slice_rows)))

    def _point(self, kind):
        if self.doom is not None and self.doom[0] == kind:
            if self.doom[1] <= 1:
                raise Crash('at %s' % kind)
            self.doom = kind, self.doom[1] - 1

    def _take(self, item):
        if type(item) is events.TimerFired:
            if self._timers.pop(item.name, None) is not None:
                yield item
        elif callable(item):
            item()
        else:
            if type(item) is events.Slice:
                self._slice_comes = False
            yield item

    def _read(self, end, chunk):
        connection = end.connection
        if not end.open:
            return
        if chunk is OPENED:
            end.opened = True
            end.write(preamble(self.versions))
            yield events.Connected(connection, end.address)
        elif chunk is FIN:
            yield self._ended(end, 'closed by the other side')
        elif decoded := end.decoder.alone(chunk):       # the shortcut that neo.runtime takes
            yield events.Received(connection, *decoded)
        else:
            end.decoder.feed(chunk)
            whole, known = False, end.decoder.version is not None
            try:
                for packet, request_id in end.decoder.packets():
                    if not known:
                        known = True
                        yield from self._speaks(end)
                    whole = True
                    yield events.Received(connection, packet, request_id)
            except codec.ProtocolError as error:
                if not end.other.process.lies:
                    self.world.violation('%s received what is no packet: %s' % (
                        self.label, error))
                yield self._ended(end, str(error))
                return
            if not known:               # the version comes alone, as a rule
                yield from self._speaks(end)
            if not whole:
                yield events.Progress(connection)

    def _speaks(self, end):
        if end.decoder.version not in (None, PRESENT):
            yield events.Speaks(end.connection, end.decoder.version)

    def _ended(self, end, reason):
        self._drop(end)
        if end.outgoing and not end.opened:
            return events.ConnectFailed(end.address, reason)
        return events.Closed(end.connection, reason)

    def _drop(self, end):
        del self.ends[end.connection]
        end.close()
        end.network.forget(end)

    # -- effects --------------------------------------------------------------------------
    def _send(self, effect):
        end = self.ends.get(effect.connection)
        packet = effect.packet
        if end is None:
            return
        world = self.world
        receiver = end.other.process
        if not world.lawless:
            watch(self, packet, receiver.lies)
        for oracle in world.packet_oracles:
            oracle(self, receiver, packet, effect.request_id)
        if world.on_send is not None:
            world.on_send(self, packet)
        version = end.decoder.version
        if packet.introduced > (version or OLDEST) and not receiver.lies:
            world.violation('%s sends %s to who does not know it' % (self.label, packet))
        data = codec.encode(packet, effect.request_id, version)
        trace = world.trace
        if trace.show is not None:      # what may not be said shows where it is said
            codec.decode(data[codec.HEADER_SIZE:], version=version or OLDEST)
        trace.bytes(data)
        trace.note(f'{self.label} -> {receiver.label} #{effect.request_id}', packet)
        counts = world.counts
        counts[type(packet).__name__] += 1
        counts['messages'] += 1
        counts['bytes sent'] += len(data)
        end.write(data)
        if self.doom is not None:
            self._point('send')

    def _broadcast(self, effect):
        for send in sends_of(effect):
            self._send(send)

    def _connect(self, effect):
        end = self.world.network.connect(self, effect.address)
        assert end is None

    def _close(self, effect):
        end = self.ends.get(effect.connection)
        if end is not None:
            self._drop(end)

    def _recheck(self, effect):
        end = self.ends.get(effect.connection)
        if end is not None and self.world.network.has_moved(end):
            self._drop(end)
            self._comes(events.Closed(effect.connection, 'its name has moved'))

    def _raise(self, effect):
        end = self.ends.get(effect.connection)
        if end is not None:
            end.decoder.trust(effect.limit)

    def set_timer(self, effect):
        entry = self._timers.pop(effect.name, None)
        if entry is not None:
            self.world.scheduler.cancel(entry)
        if effect.at is not None:
            entry = self.world.scheduler.at(effect.at - EPOCH - self.offset, None)
            entry[2:] = self._fire, (effect.name, entry)
            self._timers[effect.name] = entry

    def timer_due(self, name):
        """Return the virtual time for which this timer is set, or None."""
        return self._timers[name][0] if name in self._timers else None

    def _log(self, effect):
        self.world.logged(self, effect.level, effect.message)

    def _exit(self, effect):
        self.world.exited(self, effect.status, effect.message)

    # -- the end --------------------------------------------------------------------------
    def stop(self):
        """As SIGTERM does for a daemon."""
        def stop():
            if not self.node.told_to_end(self.now()):
                self.node.exit(0, 'stopped')
        self.call(stop)

    def replaced(self, node):
        """The same process as it goes on with another node; what was on its way to the former one
        does not reach that."""
        calls = [item for item in self.inbox if callable(item)]
        self.die()
        self.world.trace.note('%s is interrupted' % self.label)
        successor = self.machine.process = Process(self.world, self.machine, self.incarnation)
        successor.offset = self.offset
        successor.start(node)
        for call in calls:
            successor.call(call)
        return successor

    def die(self, silently=False, leaving=False):
        """Stop at once.  The system closes its connections, unless the machine is gone too; who is
        `leaving` has sent all before."""
        self.dead = True
        if self.readers is not None:
            self.readers.close()
        self.inbox.clear()
        for entry in self._timers.values():
            self.world.scheduler.cancel(entry)
        self._timers.clear()
        rnd = self.world.network.rnd
        for end in list(self.ends.values()):
            if silently:
                end.open = False
            else:
                if not leaving and rnd.random() < .5:
                    end.lose()
                self._drop(end)
        self.ends.clear()


def sends_of(broadcast):
    """Return the Sends to which a Broadcast is equivalent."""
    return [events.Send(connection, shared.packet, 0)
            for connection in broadcast.connections for shared in broadcast.shared]
