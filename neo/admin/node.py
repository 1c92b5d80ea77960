"""The admin node: it knows what the primary says of the cluster, and passes orders on to it."""
from ..cluster.addresses import readable
from ..cluster.ids import node_order, utc
from ..cluster.monitoring import health, vitals
from ..cluster.monitoring.activity import INTERVAL
from ..cluster.monitoring.problems import SILENT, joined, with_problems
from ..cluster.nodes import discovery, events
from ..cluster.nodes.context import Context
from ..cluster.nodes.node import Node, Refused, handler_table
from ..protocol import limits
from ..protocol.packets import (DescribeActivity, DescribeCluster, DescribeIds, DescribeVitals,
                                Identify, ProtectionTold)
from ..protocol.types import (Address, BackupAge, ClusterState, ErrorCode, NodeKind, Refusal,
                              RefusalCause)
from . import alert_testing, delivered_alerts, own_server, primary as follow, serve, worker
from .lookout import Lookout
from .recurrences import LOST_PRIMARY, SERVES
from .throughput import Activity

CTL, MASTER = NodeKind.CTL, NodeKind.MASTER
LOOK, ACTIVITY = 'look', 'activity'     # timers: for the page
LOOK_INTERVAL = 2.0
NOT_ASKED = Refusal(RefusalCause.UNKNOWN,
                    'the primary has not yet said whether it admits applications')
# A neoserver refuses applications for a moment at each start, and /ready follows its end closely.
REFUSAL = 'refusal'             # a timer
REFUSAL_INTERVAL, REFUSAL_LOOKS = .1, 30


class Look(Context):
    """The context of a periodic request for the status page or the alerts."""

    __slots__ = ()

    def answered(self, node, peer, answer):
        if type(answer) is DescribeIds.Answer:
            node.cluster_id, node.ids = answer.cluster_id, answer
            node.has_current_ids = True
            node.follow_refusal()
        elif peer is node.primary:
            if type(answer) is DescribeVitals.Answer:
                node.activity.record_vitals(answer.nodes)
            else:
                node.activity.record(node.now, answer)

    def refused(self, node, peer, error):
        pass


class Admin(Node):
    """`masters` and `address` are (host, port).  All that is known of the cluster is what the
    primary has told on the present connection; without one, it is why there is none."""

    kind = NodeKind.ADMIN
    has_page = has_alerts = False       # is `latest` asked for, and for what?
    alert_watch: object = None          # an alert_polling.Watch, if a channel is set
    server: own_server.OwnServer | None = None      # if a neoserver runs this node

    def __init__(self, rnd, cluster, masters, address, name='', backup_max_age=0):
        super().__init__(rnd)
        self.backup_max_age = backup_max_age    # seconds; 0: no limit
        self.cluster, self.address, self.name = cluster, address, name
        self.seek = discovery.Seek(masters, remind=True)
        self.lookout = Lookout(self, cluster, self._other_masters, self._found_primary)
        self.ids = None                 # the last DescribeIds.Answer, if there is a page
        self.activity = Activity()
        self.worker = worker.Worker(self, events.RunWorker, 'the collection')
        self.sweeper = worker.Worker(self, events.RunSweeper, 'the round of blob deletion')
        self.sent_alerts = delivered_alerts.SentAlerts(self)
        self.interrupted = set()        # for alerts: what was down since they last looked
        self.begun = set()              # … and the keys of what went down in that time
        self.id = None
        self.cluster_id = self.history = None
        self._forget()

    def _forget(self):
        self.phase, self.reason = ClusterState.RECOVERING, ''
        self.awaits_start = False
        self.has_current_ids = False    # `ids` was answered in the present state of the cluster
        self._refusal_looks = 0         # that are left
        self.lookout.stop()
        self.primary = None             # Peer
        self.nodes = {}                 # node id -> NodeInfo
        self.table = None               # Table, as the protocol has it
        self.floor = None               # of that table
        self.partitions = 0
        self.interrupted.add(health.SERVES)
        self.activity.primary_lost()
        self.worker.stop('the primary was lost')
        self.sweeper.stop('the primary was lost')

    def step(self, now, event):
        if type(event) is events.WorkerReported:
            self.now = now
            self.worker.reported(event.key, event.report)
            self.sweeper.reported(event.key, event.report)
        else:
            super().step(now, event)

    # -- the primary ------------------------------------------------------------------------
    def starting(self):
        self.log('admin of cluster %s on %s', self.cluster, readable(self.address))
        self.seek.connect(self)
        if self.has_page or self.has_alerts:
            self.set_timer(LOOK, self.now)
        if self.has_page:
            self.set_timer(ACTIVITY, self.now)

    def connected(self, peer):
        peer.kind = MASTER
        if self.lookout.claims(peer.address):
            self.lookout.connected(peer)
            return
        self.ask(peer, Identify(
            NodeKind.ADMIN, self.id, self.identity, self.cluster, self.cluster_id, self.history, 0,
            self.name, self.address, self.now, self.topology, ''))

    def tell_condition(self):
        if self.primary is not None:
            self.send(self.primary, ProtectionTold(
                self.protection, joined(self.problems), self.problems))

    def table_for(self, peer):
        return self.table

    def follows(self, peer):
        return peer is self.primary and self.phase == ClusterState.RUNNING

    def patience(self, peer):
        if peer.kind == MASTER and len(self.seek.masters) > 1:
            return limits.MASTER_TIMEOUT if peer.identified else limits.MUTE_TIMEOUT
        return super().patience(peer)

    def connect_failed(self, address, reason):
        if not self.lookout.claims(address):
            self.away(reason)

    def lost(self, peer, reason):
        if peer.kind != MASTER or peer.data is self.lookout:
            return
        if peer is self.primary:
            timed_out = self.now - peer.heard >= limits.MASTER_TIMEOUT
            self.activity.set_serving(peer.heard if timed_out else self.now, False)
            if self.is_served():
                self.note_disconnection(peer.id, LOST_PRIMARY)
                self.begun.add(SERVES)
            if timed_out:
                self.seek.avoid(self.now + limits.SILENT_PRIMARY_AVOIDED)
        if self.phase == ClusterState.STOPPING and not self.reason:
            self.exit(0, 'the cluster has stopped')
            return                      # else its master has died before all had left
        self.away(reason)

    def away(self, reason, final=False):
        """There is no primary where it was looked for, and, if `final`, there never will be one."""
        self.seek.failed(self, reason, final)
        self._forget()

    def _other_masters(self) -> list[tuple[str, int]]:
        own = self.seek.address, self.primary.data
        return [address for address in self.seek.masters if address not in own]

    def _found_primary(self, address: tuple[str, int], cluster_id: bytes) -> None:
        if self.cluster_id in (None, cluster_id):
            self.seek.redirect(address)
            self.part(self.primary, 'the master at %s is the primary' % readable(address))

    def timer(self, name):
        if name == discovery.TIMER:
            self.seek.connect(self)
        elif name == LOOK:
            if self.primary is not None and not self.primary.silent:
                self.ask(self.primary, DescribeIds(), Look())
            self.set_timer(LOOK, self.next_tick(LOOK_INTERVAL))
        elif name == ACTIVITY:
            primary = self.primary
            if primary is None or primary.silent:
                self.activity.record_outage(self.now)
            else:
                self.ask(primary, DescribeActivity(), Look())
                self.ask(primary, DescribeVitals(), Look())
            self.set_timer(ACTIVITY, self.next_tick(INTERVAL))
        elif name == 'leave':
            self.exit(0, 'the cluster has stopped; its master exits last')

    # -- neoctl -----------------------------------------------------------------------------
    def identify(self, peer, packet, request_id):
        # neoctl knows an address and nothing else: the name of the cluster is not compared.
        if packet.kind != CTL:
            raise Refused(ErrorCode.REFUSED, 'this is an admin node: it accepts neoctl only')
        self.accept(peer, CTL, 'neoctl')
        # It has no number before the primary has given it one: A0 is never given.
        self.answer(peer, request_id, Identify.Answer(
            self.id or 'A0', 'A0', self.cluster_id, self.history, 0, 0, 0, self.partitions))

    def silent(self, peer):
        if peer is self.primary:
            self.activity.set_serving(peer.heard, False)
            for _, context in peer.requests.values():
                if isinstance(context, serve.Question):
                    context.given_up(self)

    def heard_again(self, peer):
        if peer is self.primary:
            self.note_state()

    def is_served(self) -> bool:
        return self.phase == ClusterState.RUNNING and not self.reason

    def note_disconnection(self, id: str, kind: str) -> None:
        """Record for alerts and metrics that a serving cluster has lost a master or a storage."""
        self.begun.add((id, kind))
        self.activity.disconnections[id] += 1

    def note_state(self):
        """Record for the charts whether the primary reports that the cluster serves."""
        self.activity.set_serving(self.now, self.is_served())

    def state_changed(self) -> None:
        """A restore or a refresh begins with a new term, so /ready must not rely on `ids`."""
        self.note_state()
        self.has_current_ids = False
        self._refusal_looks = REFUSAL_LOOKS
        self._ask_for_ids()

    def _ask_for_ids(self) -> None:
        if self.has_page and self.primary is not None and self.is_served():
            self.ask(self.primary, DescribeIds(), Look())

    def follow_refusal(self) -> None:
        if self._refusal_looks and self._refusal(self.ids):
            self._refusal_looks -= 1
            self.set_timer(REFUSAL, self.now + REFUSAL_INTERVAL, Admin._ask_for_ids)

    def why(self):
        """What the cluster waits for and since when, in words; empty if it does not."""
        reason = self._own_reason()
        if reason and self.server and self.server.why_down:
            return '%s (%s)' % (self.server.why_down, reason)
        return reason

    def _own_reason(self) -> str:
        if self.primary is None:
            return self.seek.waiting(self.now)
        if self.primary.silent:
            return 'no answer from %s at %s for %.0f s' % (
                self.primary.id, readable(self.seek.address), self.now - self.primary.heard)
        return self.reason

    def _node_infos(self):
        # That the primary says nothing is what it can't tell.
        nodes = dict(self.nodes)
        if self.id in nodes:            # others are told that
            nodes[self.id] = with_problems(
                nodes[self.id]._replace(protection=self.protection), self.problems)
        primary = self.primary
        if primary is not None and primary.silent and primary.id in nodes:
            silence = SILENT.problem(time=utc(primary.heard))
            info = nodes[primary.id]
            nodes[primary.id] = with_problems(info, (silence, *info.problems))
        return tuple(sorted(nodes.values(), key=lambda info: node_order(info.id)))

    def description(self, ids=None):
        """`ids` is what the primary has answered to DescribeIds."""
        told = (0, 0, (), ()) if ids is None else (
            ids.last_tid, ids.last_oid, ids.filling, ids.packing, self._backup(ids.backup),
            ids.lag, ids.policies, ids.site)
        return DescribeCluster.Answer(
            self.phase, self.why(), self.cluster, self.cluster_id,
            self.primary.id if self.primary else None, self._node_infos(), self.partitions,
            self.table, *told, protocols=() if ids is None else ids.protocols,
            jobs=() if ids is None else ids.jobs,
            bypass_slow=None if ids is None else ids.bypass_slow,
            staging=None if ids is None else ids.staging,
            pack_awaits_standby=ids is not None and ids.pack_awaits_standby,
            pack_awaits='' if ids is None else ids.pack_awaits,
            mounted='' if ids is None else ids.mounted,
            version_awaits='' if ids is None else ids.version_awaits,
            set_aside=() if ids is None else ids.set_aside,
            configured_masters=tuple([Address(*address) for address in self.seek.given]),
            used=0 if ids is None else ids.used,
            size=None if ids is None else ids.size,
            refusal=self._refusal(ids),
            clock_gaps=() if ids is None else ids.clock_gaps,
            floor=self.floor,
            old_backups=self.server.old_backups if self.server else (),
            awaits_start=self.awaits_start and self.primary is not None and not self.primary.silent)

    def _refusal(self, ids: DescribeIds.Answer | None) -> Refusal | None:
        if ids is None or self.primary is None:
            return None
        return ids.refusal

    def _backup(self, age):
        if not self.backup_max_age:
            return age
        return (age or BackupAge(None, 0, 0))._replace(most=self.backup_max_age)

    def latest(self):
        """The same, as of the last two seconds."""
        description = self.description(self.ids if self.primary is not None else None)
        if not self.has_current_ids:
            description.refusal = NOT_ASKED
        return description

    handlers = handler_table(discovery, follow, alert_testing, delivered_alerts, own_server, serve,
                             vitals, worker)
