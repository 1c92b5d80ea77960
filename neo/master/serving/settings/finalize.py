"""When an upgrade may be finalized (docs/design/upgrades.md)."""
from ....cluster.ids import node_order
from ....cluster.nodes.node import Peer, Refused, handles, refused
from ....cluster.nodes.roles import WATCHERS
from ....cluster.table.cluster_version import CURRENT, ENABLES, PREVIOUS, is_finalized
from ....protocol.limits import RECONNECT_DELAY_MAX
from ....protocol.packets import Finalize
from ....protocol.types import ErrorCode, NodeKind
from ....protocol.versions import PRESENT
from ...announcements import ordered
from ..parts import MasterWithServing

RECONNECTING = 1.5 * RECONNECT_DELAY_MAX    # seconds in which clients return to a new primary
NAMED = 3                                   # obstacles of each kind in a refusal
PLAN = ('finalizing enables %s. After that, the cluster refuses NEO %s, and cannot be downgraded'
        % (ENABLES, PREVIOUS))
DONE = 'the cluster is finalized, and has %s. It refuses NEO %s' % (ENABLES, PREVIOUS)


@handles(Finalize, sender=NodeKind.ADMIN)
def finalize(master: MasterWithServing, peer: Peer, packet: Finalize, request_id: int) -> None:
    master.status.check_runs()
    if is_finalized(master.tables.in_force):
        master.answer(peer, request_id, Finalize.Answer(
            'the cluster is already finalized for NEO ' + CURRENT, False))
        return
    _check(master)
    if packet.dry_run:
        master.answer(peer, request_id, Finalize.Answer(PLAN, True))
        return
    ordered(master, peer, 'finalizing the upgrade to NEO %s', CURRENT)
    master.serving.commands.write(peer, request_id, master.tables.newest.finalized(),
                                  Finalize.Answer(DONE, True))


def _check(master: MasterWithServing) -> None:
    """Raise Refused while anything may still need the previous release's formats."""
    directories, standbys = master.serving.holds.not_upgraded()
    obstacles = []
    if older := _older_peers(master):
        obstacles.append('NEO %s still runs on %s: upgrade or stop that' % (PREVIOUS, _some(older)))
    if absent := _absent_nodes(master):
        obstacles.append('A node that is down may still run NEO %s: start or drop %s'
                         % (PREVIOUS, _some(absent)))
    obstacles += ['Backup directory %08x has no backup since the upgrade: make one with NEO %s, or'
                  ' run `neoctl release %08x` if it is no longer used' % (key, CURRENT, key)
                  for key in directories[:NAMED]]
    # A standby that was just finalized reports that within a moment.
    code = ErrorCode.REFUSED if obstacles else ErrorCode.NOT_READY
    obstacles += ['Standby %08x has not reported that it is finalized: run `neoctl finalize` there'
                  ' first, or `neoctl release %08x` here if it is no longer used' % (key, key)
                  for key in standbys[:NAMED]]
    if obstacles:
        raise Refused(code, 'the cluster cannot be finalized yet. ' + '. '.join(obstacles))
    if master.serving.switching.is_urgent():
        raise refused('a switchover is in progress')
    master.check_no_change()
    if master.now - master.status.since < RECONNECTING:
        raise Refused(ErrorCode.NOT_READY, 'the cluster has just started, and applications may'
                      ' still be reconnecting: repeat the command')


def _older_peers(master: MasterWithServing) -> list[str]:
    members = master.members
    ids = [entry.id for entry in members.protocols() if entry.version < PRESENT]
    watchers = [peer for peer in master.peers.values()
                if peer.role in WATCHERS and peer.version < PRESENT]
    return [*map(members.describe, sorted(ids, key=node_order)),
            *["the other site's application at %s" % peer.host for peer in watchers]]


def _absent_nodes(master: MasterWithServing) -> list[str]:
    members = master.members
    expected = {*members.added(), *members.masters(), *master.roster.absent()}
    absent = expected.difference(members.reached())
    return [members.describe(id) for id in sorted(absent, key=node_order)]


def _some(names: list[str]) -> str:
    listed = ', '.join(names[:NAMED])
    return listed if len(names) <= NAMED else '%s and %d more' % (listed, len(names) - NAMED)
