"""A standby cluster: which client may write, what applications see, and how replication starts and
stops (docs/design/standby.md).  A client, the follower, does the replication."""

from typing import Any

from ....cluster.ids import tid_text, time_of
from ....cluster.nodes.node import Node, Peer, Refused, refused
from ....cluster.nodes.roles import may_send_commands
from ....cluster.notes.declared import FOLLOWED_PROMOTION
from ....cluster.table.incomplete import REASONS
from ....cluster.table.partition_table import read_only_text
from ....cluster.table.sites import RESCUER, is_paused, without_fence
from ....cluster.table.timeline_ids import Event
from ....protocol.limits import FOLLOWER_WAIT
from ....protocol.packets import Drill, PlanFollowing, ReportRescue, SetClusterState, SetUpstream
from ....protocol.types import NO_PACK, ErrorCode, Lag, Pack, Site, as_reason
from ....protocol.wording import several_settings
from ...announcements import ordered
from ...members import Members
from ...notes import Notes
from ...tables import Tables
from ..commit.tids import Transactions
from ..history.completeness import Completeness
from ..history.holds import Holds
from ..history.packing import Packing
from ..history.truncation import Order, Truncation
from ..settings.pending_commands import PendingCommands
from .hidden import Hidden

START = 'start following'       # timer
FRESH = 2.0                     # seconds for which it is believed that nothing is missing
UNKNOWN = Lag(None, None, False, '')
MARKED = '. Its data stays marked as incomplete, because %s'
NOBODY = ('no admin node with %s is running'
          % several_settings('upstream-cluster', 'upstream-masters'))


def _answer(text: str, removes: bool, dry_run: bool, ends_drill: bool) -> Any:
    """Return the answer to the request that makes the cluster a standby."""
    if ends_drill:
        return Drill.Answer(text, removes)
    return PlanFollowing.Answer(text, removes) if dry_run else SetClusterState.Answer(text)


class Standby:

    def __init__(self, node: Node, members: Members, tables: Tables, transactions: Transactions,
                 packing: Packing, truncation: Truncation, commands: PendingCommands,
                 holds: Holds, completeness: Completeness, notes: Notes) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._transactions, self._packing = transactions, packing
        self._truncation, self._commands, self._holds = truncation, commands, holds
        self._completeness = completeness
        self._notes = notes
        self._hidden = Hidden(node)
        self._appointed: Peer | None = None
        self._gives_way = False                     # it has reported a problem, and may be replaced
        self._starting: tuple[Peer, int] | None = None      # an operator, and a request id
        self._dry_run = False                               # that request changes nothing
        self._ends_drill = False                            # it is Drill
        self.refuses_drill = False                          # it is `neoctl standby`
        self._lag = UNKNOWN                                 # as last reported
        self._as_of = 0.0                                   # all that was committed by then is here
        self._since = node.now                              # when a follower was last heard

    @property
    def last_shown(self) -> int:
        return self._completeness.last_shown

    def last_shown_to(self, peer: Peer) -> int:
        return self._transactions.last_told if peer.data.name == RESCUER else self.last_shown

    def _follower(self) -> Peer | None:
        peer = self._appointed
        return peer if peer is not None and peer.connection in self._node.peers else None

    def check_writer(self, peer: Peer) -> None:
        """Raise Refused unless this client may change the read-only cluster."""
        table = self._tables.newest
        if peer is not self._appointed or not table.follows:
            raise Refused(ErrorCode.READ_ONLY, read_only_text(table))

    def is_superseded(self) -> bool:
        """Return whether the other site has taken over, and no command deals with that."""
        site = self._tables.in_force.site
        return bool(site.fenced and site.offer is None and self._starting is None
                    and site == self._tables.newest.site)

    def is_in_step(self) -> bool:
        """Return whether the follower would overwrite a policy that is set here."""
        follower = self._follower()
        return bool(self._tables.in_force.follows and follower and not self._lag.trouble)

    def lag(self) -> Lag | None:
        if not self._tables.in_force.follows:
            return None
        now, lag, last = self._node.now, self._lag, self.last_shown
        committed = time_of(last) - self._node.system_clock.followed    # by the clock of `now`
        as_of = max(self._as_of, committed if last and committed < now else 0.0)
        if self._follower() is None and now - self._since > FOLLOWER_WAIT:
            lag = UNKNOWN._replace(trouble=NOBODY)
        elif lag.transactions == 0 and now - self._as_of > FRESH:
            lag = lag._replace(transactions=None)
        if lag.transactions == 0 and last < self._transactions.last_told:
            lag = lag._replace(transactions=1, more=True)   # copied, and not shown yet
        return lag._replace(milliseconds=max(0, int(1000 * (now - as_of))) if as_of else None)

    # -- the operator ---------------------------------------------------------------------------
    @property
    def is_starting(self) -> bool:
        return self._starting is not None

    @property
    def is_dry_run(self) -> bool:
        return self._starting is not None and self._dry_run

    @property
    def ends_drill(self) -> bool:
        return self._starting is not None and self._ends_drill

    def start(self, peer: Peer, request_id: int, dry_run: bool = False,
              ends_drill: bool = False, refuses_drill: bool = False) -> None:
        """Request the standby role; nothing changes until a follower has compared both clusters."""
        node, table = self._node, self._tables.newest
        self._check_settled()
        if table.follows:
            text = 'the cluster is already a standby of cluster %s' % table.upstream.cluster
            node.answer(peer, request_id, _answer(text, False, dry_run, ends_drill))
            return
        self.check_no_change()
        if not dry_run:
            ordered(node, peer, 'making the cluster a standby')
        self._packing.yields()
        self._starting, self._appointed, self._dry_run = (peer, request_id), None, dry_run
        self._ends_drill, self.refuses_drill = ends_drill, refuses_drill
        node.set_timer(START, node.now + FOLLOWER_WAIT, self._look_for_follower)

    def _look_for_follower(self, node: Node) -> None:
        if self._follower() is None:
            self._refuse_start(ErrorCode.REFUSED, NOBODY)
        elif self._starting is not None:
            node.set_timer(START, node.now + FOLLOWER_WAIT, self._look_for_follower)

    def cancel_start(self) -> None:
        self._refuse_start(ErrorCode.REFUSED, 'it was cancelled by another command')

    def _refuse_start(self, error: ErrorCode, message: str) -> None:
        if self._starting is not None:
            (peer, request_id), self._starting = self._starting, None
            self._node.log('the cluster does not become a standby: %s', message)
            if peer.connection in self._node.peers:
                self._node.refuse(peer, request_id, error, message)

    def _check_settled(self) -> None:
        """Refuse to decide anything from a table that may never be committed."""
        now, newest = self._tables.in_force, self._tables.newest
        if (now.upstream, now.cuts) != (newest.upstream, newest.cuts):
            raise Refused(ErrorCode.NOT_READY, 'another change is in progress: repeat the command')

    def check_no_change(self, cancels_start: bool = False) -> None:
        """Raise Refused while the role of this cluster is changing."""
        self._check_settled()
        if self._starting is not None and not cancels_start:
            raise Refused(ErrorCode.NOT_READY, 'the change to a standby is in progress: see the log'
                          ' of the admin node')
        table = self._tables.in_force
        if table.site != self._tables.newest.site or is_paused(table):
            raise Refused(ErrorCode.NOT_READY, 'a switchover or a takeover is in progress: repeat'
                          ' the command in a few seconds')

    def stop(self, peer: Peer, request_id: int) -> None:
        """Promote the standby as a trial: in the same site epoch."""
        self._check_settled()
        node, table = self._node, self._tables.newest
        if table.site.fenced and self._starting is None:
            raise refused('the cluster is not a standby, but fenced: only `neoctl takeover` makes'
                          ' it accept writes')
        if not table.follows:
            self.cancel_start()
            node.answer(peer, request_id, SetClusterState.Answer('the cluster is not a standby'))
            return
        text = 'the cluster now accepts writes: ' + self.prepare_promotion()
        ordered(node, peer, '%s', text)
        self.promote(None, (peer, request_id, SetClusterState.Answer(text)))

    def prepare_promotion(self, dry_run: bool = False, insists: bool = False) -> str:
        """Return what a promotion keeps and removes.  Raises Refused: see `Hidden.save`."""
        last, copied, lag = self.last_shown, self._transactions.last_told, self.lag()
        text = 'it has %s of cluster %s' % (
            'all transactions up to ' + tid_text(last) if last else 'nothing',
            self._tables.newest.upstream.cluster)
        if last < copied and dry_run:
            text += '; ' + self._hidden.plan(last, copied, insists)
        elif last < copied:
            can_save = self._follower() is not None
            text += '; ' + self._hidden.save(last, copied, can_save, insists)
        if lag is not None and lag.transactions != 0:
            text += '. That cluster %s later transactions, which are not here' % (
                'has' if lag.transactions else 'may have')
        if self._completeness.reason:
            text += MARKED % REASONS[self._completeness.reason]
        return text

    def promote(self, epoch: int | None, operator: tuple[Peer, int, Any] | None) -> None:
        """Promote the standby, on a new timeline so that clients discard their prefetched oids.
        Begin this site `epoch`, if one is given.  `operator` is a peer, request id and answer."""
        node, table, last = self._node, self._tables.newest, self.last_shown
        self._holds.promoted(table.upstream, last, is_drill=epoch is None)
        self._notes.put(FOLLOWED_PROMOTION)     # promotions within one minute have the same key
        event = Event.SWITCHOVER if operator is None else Event.PROMOTION
        history = self._truncation.new_timeline(event)
        table = table.with_upstream(table.upstream._replace(whole=last, ended=history))
        if epoch is not None:
            table = table.with_site(Site(epoch, history, False, int(node.followed_time()), None))
        if operator is not None:        # only a switchover has none, and it loses nothing
            table = table.suspending_deletion('a promotion' if epoch is None else 'a takeover')
            table = self._completeness.promoted(table)
        cut = self._truncation.cut(table, last, history)
        if operator is not None:
            self._truncation.answer_later(Order(*operator[:2], cut, operator[2]))

    def give_up(self) -> None:
        self._refuse_start(ErrorCode.NOT_READY, 'the cluster has stopped serving: repeat the'
                           ' command')

    # -- the follower ---------------------------------------------------------------------------
    def appoint(self, peer: Peer, lag: Lag) -> bool:
        """Return whether this client is the one to replicate."""
        follower, follows = self._follower(), self._tables.in_force.follows
        if peer is follower:
            self._heard(lag)
            if lag.trouble:
                outcome = 'the drill continues, and nothing was removed: ' * self.ends_drill
                self._refuse_start(ErrorCode.REFUSED, as_reason(outcome + lag.trouble))
        if not follows and self._starting is None:
            return False
        if peer is not follower:
            is_replaceable = follows and self._gives_way and not self.wants_rescue
            if follower is not None and not is_replaceable:
                return False
            self._appointed, self._gives_way = peer, False
        if not follows and self._packing.yields():
            return False                # the follower asks again
        if follows and self._transactions.are_under_way:
            return False                # the previous follower is still committing
        self._check_settled()
        return True

    @property
    def wants_rescue(self) -> bool:
        return self._hidden.is_wanted and self.last_shown < self._transactions.last_told

    def rescued(self, peer: Peer, packet: ReportRescue) -> None:
        self.check_writer(peer)
        self._hidden.reported(packet)

    def _heard(self, lag: Lag) -> None:
        now = self._since = self._node.now
        self._lag = lag._replace(trouble=as_reason(lag.trouble))
        self._gives_way = bool(lag.trouble)
        if lag.milliseconds is not None:
            self._as_of = now - lag.milliseconds / 1000

    def change(self, peer: Peer, request_id: int, packet: SetUpstream) -> None:
        """Apply the follower's new upstream state.  Raises Refused."""
        self._check(peer, packet)
        before = self._tables.newest
        table = before.with_upstream(packet.upstream)
        if not before.follows:
            table = table.with_site(without_fence(packet.site or before.site))
        operator, self._starting = self._starting, None
        answer = _answer(packet.message, packet.keep is not None, packet.dry_run, self._ends_drill)
        if packet.dry_run:
            self._node.answer(peer, request_id, SetUpstream.Answer())
            assert operator is not None     # there is no dry run without one
            if operator[0].connection in self._node.peers:
                self._node.answer(*operator, answer)
            return
        if before.follows and packet.upstream_last:
            self._completeness.follow_restore(packet.upstream_last)
        elif packet.keep is not None:
            self._completeness.follow(packet.keep, packet.upstream_last)
        elif not before.follows:
            self._completeness.follow(packet.last_tid, packet.upstream_last)
        if packet.message:
            ordered(self._node, peer, '%s', packet.message)
        if packet.keep is not None:     # its client is closed with the term
            timeline = self._truncation.new_timeline(Event.FOLLOWING)
            cut = self._truncation.cut(table, packet.keep, timeline)
            if operator is not None:
                self._truncation.answer_later(Order(*operator, cut, answer))
            return
        if packet.pack != NO_PACK:
            table = self._packing.schedule(table, packet.pack)
        if packet.pruned:
            table = table.with_pruned(packet.pruned)
        shows = before.whole is not None and table.whole is None
        self._commands.write(peer, request_id, table, SetUpstream.Answer(),
                           self._show if shows else None)
        if operator is not None:
            self._commands.write(*operator, table.next(), answer)

    def _check(self, peer: Peer, packet: SetUpstream) -> None:
        self._check_settled()
        table, transactions = self._tables.newest, self._transactions
        last, keep, pack = transactions.last_told, packet.keep, packet.pack
        if packet.dry_run != self.is_dry_run:
            raise Refused(ErrorCode.NOT_READY, 'the operator has sent another command meanwhile')
        if packet.automatic:
            may_follow = (may_send_commands(peer.role) and self.is_superseded() and keep is None
                          and packet.site and packet.site.epoch >= table.site.epoch)
            if not may_follow:
                raise Refused(ErrorCode.NOT_READY, 'the role of this cluster has changed meanwhile')
        elif peer is not self._appointed or not table.follows and self._starting is None:
            raise Refused(ErrorCode.NOT_READY, 'this client is not the one appointed to replicate')
        if transactions.are_under_way or packet.last_tid != last:
            raise refused('applications are still committing to this cluster: stop them first')
        kept = last if keep is None else keep
        if packet.upstream.ended is not None or max(
                kept, pack.tid, pack.collected, packet.upstream.whole or 0) > last:
            raise refused('that is above the last transaction, %s', tid_text(last))
        if packet.pruned > max(pack.tid, table.packed):
            raise refused('the history is not packed up to %s', tid_text(packet.pruned))
        if packet.last_pack not in (None, Pack(table.packed, 0, table.last_pack.collected)):
            raise Refused(ErrorCode.NOT_READY, 'this cluster was packed meanwhile')
        if packet.last_pack is None and 0 < kept < table.packed:
            raise refused('this cluster was packed beyond %s, to which it would have to be'
                          ' truncated', tid_text(kept))
        # What applications see, and a takeover keeps, must not wait for the previous pack.
        is_urgent = pack.tid > table.packed or packet.upstream.whole != table.whole
        if (pack != NO_PACK and not is_urgent or kept < last) and not self._packing.is_over():
            if kept < last:             # following cannot continue without this truncation
                self._packing.yields()
            raise Refused(ErrorCode.NOT_READY, 'a pack is running here: neoctl print pack')

    def _show(self) -> None:
        """Disconnect the clients: they reconnect, and fetch the invalidations that they missed."""
        for peer in list(self._members.clients.values()):
            if peer is not self._appointed:
                self._node.part(peer, 'a later consistent state of the upstream cluster is now'
                                ' available')
