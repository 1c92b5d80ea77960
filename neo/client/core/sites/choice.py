"""Which of the listed sites a client uses, and whether it may write there."""
import logging
from collections.abc import Sequence
from math import inf
from typing import Any, cast

from ....cluster.table.sites import SiteRole, claim_of, outranks
from ....cluster.table.timelines import history_of
from ....protocol import limits
from ....protocol.packets import ReportTakeover
from ....protocol.types import NO_SITE, Claim, ClusterState, Site
from ...exception import ClusterRefused
from ..operation import Operation
from . import moving
from .moving import Mover
from .state import SiteState, are_related
from .watch import Address, Watch

TIMER = 'sites'
UNRELATED = ('neither of the clusters %s and %s is or was a standby of the other: set up the'
             ' standby, or list only one of them')
SAME = 'the masters of both listed sites belong to the same cluster, %s: correct the addresses'
BOTH = ('both %s and %s accept writes in site epoch %d: make one of them a standby of the other'
        ' (`neoctl standby`)')
ROLES = {SiteRole.ACTIVE: 'active', SiteRole.STANDBY: 'a standby', SiteRole.FENCED: 'fenced',
         SiteRole.TRIAL: 'promoted for a drill, without `neoctl takeover`'}


class Sites:
    """`listed` has the name and the masters of one or two sites.  With `fallback`, the client reads
    from a standby while no site accepts writes."""

    def __init__(self, listed: Sequence[tuple[str, Sequence[Address]]], fallback: bool) -> None:
        self.watches = [Watch(*site) for site in listed]
        self.fallback = fallback
        self.current: Watch | None = None       # the client connects to this one
        self.highest: Site = NO_SITE            # with the highest epoch that was seen
        self._claim: Claim | None = None        # of the site that began that epoch
        # The site that was used last, by position, and its state.  Only its relatives count.
        self.anchor: tuple[int, SiteState] | None = None
        self._endorsed: bytes | None = None     # the promotion of a trial that had a standby
        self._looked = -inf                     # time of the last poll
        self._patient_until = inf               # … for a site that has not answered yet
        self._lacking_since: float | None = None        # no site that accepts writes answers
        self._leaving_since: float | None = None
        self._said: tuple[Any, ...] = ()

    def inherit(self, former: 'Sites') -> None:
        """Take over what a replaced client knew; each of these values is replaced as a whole."""
        self.highest, self.anchor, self._endorsed = former.highest, former.anchor, former._endorsed
        self._looked, self._patient_until = former._looked, former._patient_until
        self._lacking_since, self._claim = former._lacking_since, former._claim
        for watch, old in zip(self.watches, former.watches):
            watch.seek.know(old.seek.masters)
            watch.state, watch.answered_at = old.state, old.answered_at
            watch.cluster_id = old.cluster_id

    def start(self, client: Mover) -> None:
        if client.now - self._looked > limits.SITE_SILENCE:     # what was inherited is stale
            self._patient_until = client.now + limits.SITE_GRACE
            self._lacking_since = client.now
        self.poll(client)

    def poll(self, client: Mover) -> None:
        self._looked = client.now
        for watch in self.watches:
            watch.poll(client)
        self.decide(client)
        self._set_timer(client)

    def _set_timer(self, client: Mover) -> None:
        since = self._lacking_since
        if since is None and client.primary is None:
            since = client.lost_at
        hurries = since is not None and client.now - since < limits.SITE_HURRY
        interval = limits.SITE_POLL_HURRIED if hurries else limits.SITE_POLL
        client.set_timer(TIMER, self._looked + interval, self.poll)

    def connecting_to(self, address: Address) -> Watch | None:
        return next((watch for watch in self.watches if watch.is_connecting(address)), None)

    def position_of(self, address: Address | None) -> int:
        """Return which of the sites an address belongs to.  Any thread may call this."""
        for position, watch in enumerate(self.watches):
            if address in watch.seek.masters:
                return position
        anchor = self.anchor
        return 0 if anchor is None else anchor[0]

    # -- what the sites report ------------------------------------------------------------------
    def table_arrived(self, client: Mover) -> None:
        """Use the client's own table, which shows a fence sooner than the next poll."""
        table = client.table
        assert self.current is not None
        self.observe(client, self.current, SiteState(
            client.cluster_id, history_of(table.cuts, client.history), table.key, table.site,
            table.upstream, not client.heard))

    def observe(self, client: Mover, watch: Watch, state: SiteState) -> None:
        known = watch.state
        if known is not None and known.cluster_id == state.cluster_id and state.key < known.key:
            state = known               # it was overtaken on the other connection
        problem = self._why_foreign(watch, state)
        if problem and problem != watch.problem:
            client.log('ignoring site %s: %s', watch.name, problem, level=logging.ERROR)
        watch.problem, watch.answered_at = problem, client.now
        watch.cluster_id = state.cluster_id
        watch.state = None if problem else state
        if self.anchor is not None and not problem and watch is self.watches[self.anchor[0]]:
            self.anchor = self.anchor[0], state
        was_lacking = self._lacking_since is not None
        self.decide(client)
        if not was_lacking and self._lacking_since is not None:
            self._set_timer(client)
        self._report_takeover(client, watch)

    def _report_takeover(self, client: Mover, watch: Watch) -> None:
        """Have a superseded site fence itself: its admin nodes may not reach the other site."""
        claim, state = self._claim, watch.state
        if claim is None or state is None or watch.primary is None:
            return
        listed = [site.cluster_id for site in self.watches]
        if claim.cluster_id not in listed and state.upstream and (
                state.upstream.cluster_id in listed):
            return                      # it has followed the cluster that replaces the claimant
        if not state.follows and outranks(claim.site, state.site):
            client.send(watch.primary, ReportTakeover(claim))

    def _why_foreign(self, watch: Watch, state: SiteState) -> str:
        if self.anchor is None:
            return ''
        position, used = self.anchor
        if watch is self.watches[position]:
            return '' if state.cluster_id == used.cluster_id else (
                'it is another cluster of the same name')
        return self._why_no_pair(used, state)

    def _why_no_pair(self, one: SiteState, other: SiteState) -> str:
        names = tuple([watch.name for watch in self.watches])
        if one.cluster_id == other.cluster_id:
            return SAME % names[0]
        return '' if are_related(one, other) else UNRELATED % names

    def _answers(self, client: Mover, watch: Watch) -> bool:
        return watch.answers(client) or (
            watch is self.current and client.primary is not None and not client.primary.silent)

    # -- the decision ---------------------------------------------------------------------------
    def decide(self, client: Mover) -> None:
        self._ignore_replacement(client)
        refusal = self._refusal()
        if refusal:
            self._use(client, None, False, refusal)
            client.give_up(ClusterRefused(refusal))
        elif client.now >= self._patient_until or all(
                watch.answers(client) or watch.refuses() for watch in self.watches):
            self._patient_until = -inf
            self._choose(client)

    def _states(self) -> list[SiteState]:
        return [watch.state for watch in self.watches if watch.state is not None]

    def _ignore_replacement(self, client: Mover) -> None:
        """Let an application start while a lost site is being rebuilt."""
        states = self._states()
        if self.anchor is not None or len(states) < 2 or are_related(*states):
            return
        for watch, state, other in zip(self.watches, states, reversed(states)):
            if is_survivor(other, state):
                watch.state, watch.problem = None, self._why_no_pair(other, state)
                client.log('ignoring site %s, which seems to be new: %s', watch.name, watch.problem,
                           level=logging.WARNING)

    def _refusal(self) -> str:
        """Return why the configuration can never work, or an empty string."""
        if self.anchor is not None:
            return ''
        if all(watch.refuses() for watch in self.watches):
            return '; '.join(watch.trouble() for watch in self.watches)
        states = self._states()
        return self._why_no_pair(*states) if len(states) == 2 else ''

    def _choose(self, client: Mover) -> None:
        self._learn()
        writable = [watch for watch in self.watches if self._accepts_writes(watch)]
        if len(writable) > 1:
            conflict = BOTH % (*[watch.name for watch in writable], self.highest.epoch)
            self._use(client, None, False, conflict)
            client.give_up(ClusterRefused(conflict))
            return
        if writable and self._answers(client, writable[0]):
            self._lacking_since = None
            chosen: Watch | None = writable[0]
        else:
            if self._lacking_since is None:
                self._lacking_since = client.now
            chosen = self._for_reading(client, client.now - self._lacking_since) or next(
                iter(writable), None)
        self._use(client, chosen, chosen in writable)

    def _learn(self) -> None:
        states = self._states()
        for watch in self.watches:
            state = watch.state
            if state is None:
                continue
            if outranks(state.site, self.highest):
                self.highest = state.site
            if self._has_role(watch, SiteRole.ACTIVE):
                self._claim = claim_of(watch.name, state.cluster_id, cast(Any, state))
            if state.upstream is not None and state.role == SiteRole.TRIAL:
                is_only_site = len(self.watches) == 1
                if is_only_site or any(other.follows and other.copies(state) for other in states):
                    self._endorsed = state.upstream.ended

    def _has_role(self, watch: Watch | None, role: SiteRole) -> bool:
        """Return whether the site has this role in the highest epoch."""
        state = None if watch is None else watch.state
        return state is not None and state.role == role and not outranks(self.highest, state.site)

    def _accepts_writes(self, watch: Watch) -> bool:
        upstream = watch.state and watch.state.upstream
        return self._has_role(watch, SiteRole.ACTIVE) or (
            self._has_role(watch, SiteRole.TRIAL) and upstream is not None
            and upstream.ended == self._endorsed)

    def _for_reading(self, client: Mover, lacking: float) -> Watch | None:
        """Return the site to read from after `lacking` seconds without one that accepts writes."""
        current = self.current
        falls_back = self.fallback and (lacking >= limits.SITE_GRACE or self.anchor is None)
        readable = [watch for watch in self.watches if self._is_handing_over(watch)]
        if self.fallback:
            readable += [watch for watch in self.watches if self._has_role(watch, SiteRole.STANDBY)]
        answering = [watch for watch in readable if self._answers(client, watch)]
        if falls_back and answering and current not in answering:
            return answering[0]
        return current if current in readable else None

    def _is_handing_over(self, watch: Watch) -> bool:
        """Return whether the site is fenced for a switchover, and so has every transaction."""
        return self._has_role(watch, SiteRole.FENCED) and watch.state is not None and (
            watch.state.site.offer is not None)

    def _use(self, client: Mover, chosen: Watch | None, writes: bool, why: str = '') -> None:
        if chosen is not self.current and self._lingers(client):
            moving.allow_writes(client, False)
            return
        self._leaving_since = None
        self._say(client, chosen, writes, why)
        if chosen is not self.current:
            moving.leave(client)
            self.current = chosen
            if chosen is not None:
                assert chosen.state is not None
                previous, self.anchor = self.anchor, (self.watches.index(chosen), chosen.state)
                moving.enter(client, chosen, previous and previous[1])
        moving.allow_writes(client, writes)
        if client.phase == ClusterState.RUNNING and self.is_falling_back(client):
            client.operations.resume_stalled(client)

    def _lingers(self, client: Mover) -> bool:
        """Return whether to stay a moment at a site that no longer accepts writes, because it knows
        best what became of the commits that are under way."""
        watch = self.current
        if watch is None or watch.state is None or not self._answers(client, watch):
            return False
        if watch.state.role not in (SiteRole.FENCED, SiteRole.STANDBY):
            return False
        finishing = client.outcomes.finishing.values()
        if not any(commit.cluster_id == client.cluster_id for commit in finishing):
            return False
        if self._leaving_since is None:
            self._leaving_since = client.now
        client.set_timer(TIMER, self._looked + limits.SITE_POLL_HURRIED, self.poll)
        return client.now - self._leaving_since < limits.SITE_LINGER

    def is_falling_back(self, client: Mover) -> bool:
        """Return whether the client reads from a standby, and no switchover is in sight."""
        current = self.current
        reads_standby = self.fallback and self._has_role(current, SiteRole.STANDBY)
        return reads_standby and not any(watch.state is not None and watch.answers(client)
                                         for watch in self.watches if watch is not current)

    def has_joined_writer(self, client: Mover) -> bool:
        """Return whether the client is on the timeline of the site that accepts writes.  The
        watcher can learn of a promotion while the client is still connected to the standby."""
        state = None if self.current is None else self.current.state
        return client.may_write and state is not None and state.history == client.history

    # -- in words -------------------------------------------------------------------------------
    def describe(self, client: Mover) -> str:
        return '; '.join([self._describe(client, watch) for watch in self.watches])

    def _describe(self, client: Mover, watch: Watch) -> str:
        state = watch.state
        if not self._answers(client, watch):
            return '%s is not available (%s)' % (watch.name, watch.trouble())
        if state is None:
            return '%s is ignored (%s)' % (watch.name, watch.problem)
        return '%s is %s in epoch %d%s' % (
            watch.name, ROLES[state.role], state.site.epoch,
            ', and superseded' * outranks(self.highest, state.site))

    def _say(self, client: Mover, chosen: Watch | None, writes: bool, why: str) -> None:
        """Log each change of the choice, and of which sites answer."""
        answering = [self._answers(client, watch) for watch in self.watches]
        said = chosen, writes, why, answering
        if said != self._said:
            self._said = said
            if chosen is None:
                choice = 'using no site'
            else:
                choice = 'using site %s%s' % (chosen.name, '' if writes else ' for reads only')
            level = logging.INFO if writes and all(answering) else logging.WARNING
            client.log('%s: %s', choice, why or self.describe(client), level=level)


class WhenWritable(Operation):
    """Waits for a site that accepts writes.  Errors: ReadOnlyError, while the client falls back."""

    __slots__ = ()

    def resume(self, client: Mover) -> None:
        if client.may_write:
            self.succeed(client)
        else:
            client.stall_write(self)


def is_survivor(one: SiteState, other: SiteState) -> bool:
    """Return whether `one` is the working site, and the unrelated `other` looks like a new cluster
    that replaces the lost site and is not a standby yet."""
    if one.role != SiteRole.ACTIVE or other.site.epoch or one.cluster_id == other.cluster_id:
        return False
    if one.is_empty != other.is_empty:
        return other.is_empty
    return one.site.epoch > 0
