"""Finding the primary among several masters: for storages, admins, clients, and masters that are
spare themselves."""
import logging

from ...protocol import limits
from ...protocol.limits import MAX_MASTERS
from ...protocol.packets import ListConfiguredMasters
from ...protocol.types import ErrorCode, NodeKind
from ..addresses import readable
from . import events
from .master_list import may_be_listed
from .misdirection import Refusals
from .node import Node, handles

NO_PRIMARY_MASTER = 'no primary master'
TIMER = 'primary'               # it comes when the next address is to be tried
# Of what a master answers to who connects: nothing that trying again could change.  After any
# other refusal ("not ready", "not the primary") the next one is asked.
FINAL = frozenset([ErrorCode.ANOTHER_CLUSTER, ErrorCode.REFUSED, ErrorCode.VERSION])


class BackOff:
    """How long to wait before the next attempt: longer and longer, up to a limit."""

    __slots__ = 'delay',

    def __init__(self):
        self.delay = limits.RECONNECT_DELAY

    def next(self):
        delay = self.delay
        self.delay = min(delay * 2, limits.RECONNECT_DELAY_MAX)
        return delay


class Seek:
    """One attempt at a time, at each of the `masters`, (host, port), by turns; a pause after each
    round, longer and longer.  Who is told where the primary is goes there next.  In the log there
    is one line until the trouble is another, and, for daemons, the same now and then with the time
    that it has lasted."""

    def __init__(self, masters, remind=False, timer=TIMER, missed=NO_PRIMARY_MASTER):
        # As they were given, and those that masters have told of: replaced as a whole.
        self.masters = tuple([tuple(address) for address in masters])
        self._given = self.masters
        self._names = {}                # given address -> how that master calls itself
        self._kept = self._given        # those that `know` never forgets
        self.timer = timer              # name
        self._missed = missed           # in words
        self.since = None               # when a primary was missed first; None: there is one
        self.address = self.masters[0]  # that is tried now, or next; or where the primary is
        self._tried = set()             # before the next pause
        self._told = None               # where the primary is, as one has said; None: not known
        self._reasons = {}              # address -> why it was no use when it was tried last
        self._final = set()             # of these, those that trying again could not change
        self.refusals = Refusals(of_daemon=remind)
        self._said = None               # in the log
        self._remind = remind
        self._remind_at = self._reminding = 0.0     # when again, and how long after the last time
        self._back_off = BackOff()
        self._avoided, self._avoided_until = None, 0.0

    # -- who there is -------------------------------------------------------------------------
    def learn(self, packet, address=None):
        """The master at `address` has said this MastersKnown."""
        if address in self._given and address not in packet.masters:
            self._names[address] = tuple(packet.sender)
        self.know(packet.masters)
        self._told = packet.primary and tuple(packet.primary)
        # Dropped masters are forgotten only on the primary's word: another list may be outdated.
        if packet.agreed.listed and packet.primary == packet.sender in packet.masters:
            self._kept = tuple([it for it in self._given
                                if may_be_listed(self._names.get(it, it), packet.masters)])
            self.masters = tuple(dict.fromkeys((*self._kept, *map(tuple, packet.masters))))

    @property
    def given(self):
        return self._given

    def configured(self):
        """Return the given masters, by their own names if those are known."""
        return tuple([self._names.get(address, address) for address in self._given])

    def know(self, masters):
        """There are these as well.  Those that were given stay; of the others, the latest ones."""
        given = self._kept
        latest = [address for address in map(tuple, masters) if address not in given]
        former = [address for address in self.masters if address not in (*given, *latest)]
        self.masters = (*given, *(former + latest)[-MAX_MASTERS:])

    def start_over(self, attempt: int) -> None:
        """Try a given master next, a different one in each `attempt`.  The masters of another
        cluster may have replaced the given ones by their own."""
        self._kept = self._given
        self._names.clear()
        self.know(())
        self._tried.clear()
        self._told = self._given[attempt % len(self._given)]

    def avoid(self, until: float) -> None:
        """Try only the other masters until then, even if they name the current one."""
        self._avoided, self._avoided_until = self.address, until

    def redirect(self, address: tuple[str, int]) -> None:
        """Try this master next."""
        self._told = address

    def _next(self):
        """Whom to try now; None: all were, since the last pause."""
        told, self._told = self._told, None
        if told in self.masters and told not in self._tried:
            return told
        masters = self.masters
        turn = masters.index(self.address) + 1 if self.address in masters else 0
        for address in masters[turn:] + masters[:turn]:
            if address not in self._tried:
                return address

    def connect(self, node):
        """Begin, or go on when the timer has come."""
        if self.since is None:
            self.since = node.now
            self.resolve_others(node)
        node.connect(self.address)

    def resolve_others(self, node: Node) -> None:
        """Look up the other masters' hosts, so that a failover does not need the name server."""
        others = tuple([address for address in self.masters if address[0] != self.address[0]])
        if others:
            node.batch.effects.append(events.Resolve(others))

    def failed(self, node, reason, final=False):
        """There is no primary at `address` (any more), and, if `final`, there will never be one for
        this node; go on with the next one."""
        if self.since is None:
            self.since = node.now
        self._reasons[self.address] = reason
        final = final and self.refusals.is_final(node.now, self.address)
        (self._final.add if final else self._final.discard)(self.address)
        self._tried.add(self.address)
        avoids = node.now < self._avoided_until and len(self.masters) > 1
        if avoids:
            self._tried.add(self._avoided)
        pause, told = 0.0, self._told
        address = self._next()
        if address is None:
            self._tried.clear()
            if avoids:
                pause = limits.RECONNECT_DELAY      # the election may end at any moment
                self._tried.add(self._avoided)
            else:
                pause = self._back_off.next()
            self._told = told
            address = self._next()
            self._say(node)
        self.address = address
        node.set_timer(self.timer, node.now + pause)

    def found(self):
        """The primary is at `address`."""
        self.since = self._said = None
        self._reasons.clear()
        self._final.clear()
        self.refusals.accepted()
        self._back_off = BackOff()
        self._tried.clear()

    def _say(self, node):
        trouble = self.trouble()
        if trouble != self._said:
            self._said, self._reminding = trouble, limits.REMIND
            node.log('%s; trying again', trouble, level=logging.WARNING)
        elif self._remind and node.now >= self._remind_at:
            self._reminding = min(2 * self._reminding, limits.REMIND_MAX)
            node.log('%s; trying again', self.waiting(node.now), level=logging.WARNING)
        else:
            return
        self._remind_at = node.now + self._reminding

    def _each(self):
        return '; '.join(
            '%s: %s' % (readable(address), self._reasons.get(address, 'not asked yet'))
            for address in self.masters)

    def refused_by_all(self):
        """What they have said, in words, if none of them will ever be of use; else None: where the
        address of one is wrong, another one, that is down now, may be right."""
        return self._each() if self._final.issuperset(self.masters) else None

    def trouble(self):
        """Why there is no primary, in words."""
        return '%s at %s' % (self._missed, self._each())

    def waiting(self, now):
        """The same, and for how long already."""
        return '%s (for %.0f s)' % (self.trouble(), now - self.since)

    def missing(self):
        """What is missed, and why: as an object of "waiting for"."""
        return 'the primary master (%s)' % self._each()


@handles(ListConfiguredMasters, sender=NodeKind.MASTER)
def list_configured_masters(node, peer, packet, request_id):
    node.answer(peer, request_id,
                ListConfiguredMasters.Answer(node.seek.configured()[:MAX_MASTERS]))
