"""A restore that replaces the files of all listed members, after most of them were lost."""
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from ...configuration.conf_syntax import UsageError
from ...protocol.packets import DescribeCluster
from ...protocol.types import NodeKind, ServerOrder, ServerState
from ...restoring import room
from ...runtime.ask import NoAnswer
from ...runtime.network.host_addresses import Address
from ..members.members import Members
from ..members.membership import View, has_every_copy, has_lost_majority, hosts, why_not_together
from .new_files import Disks

STOPPING = 150.0                # seconds in which a server stops its nodes, or kills them
POLL = .2
START_IT = ('%s. Start every server of NEO_MASTERS, with an empty volume if its own is lost, and'
            ' repeat this command')
STILL_RUNNING = ('the site is running on %s, so a restore would lose commits. The status of this'
                 ' server says why it has not joined. To go back in time, run this command there')
CAN_START = ('the remaining volumes have every commit of the backup, and perhaps later ones. Run'
             ' `neoctl start --force` instead')
UNLISTED = ('the cluster also has nodes on %s, whose copies a restore must not ignore: see'
            ' "Emergencies on several machines" in docs/growing.md')


class AllVolumes:
    """The methods raise NoAnswer if the server's own admin node does not answer.
    `last_saved` returns the last tid of the backup that the restore would read."""

    def __init__(self, members: Members, last_saved: Callable[[], int]) -> None:
        self._members = members
        self._last_saved = last_saved
        self._view: View | None = None          # at the last check

    def view(self) -> View:
        return self._members.view()

    def is_lost(self) -> bool:
        """Return whether it is of no use to wait for the cluster."""
        with suppress(NoAnswer):
            view = self.view()
            return has_lost_majority(view) or view.own.state.is_held
        return False

    def why_down(self) -> str:
        view = self.view()
        if view.empty:
            return 'empty volumes on ' + hosts(view.empty)
        return self._members.describe_cluster().reason or 'it is starting'

    def awaited(self) -> str:
        """Return the servers that have yet to answer.  A running site needs none of them."""
        view = self.view()
        if not view.absent or view.own.is_running and not view.own.state.awaits_restore:
            return ''
        return 'an answer from ' + ' and '.join(sorted(absent.host for absent in view.absent))

    def why_not_begin(self) -> str | None:
        """A running site is restored without its absent members, but a lost one is not."""
        own = self._members.describe(self._members.own).state
        return self._why_incomplete() if own.awaits_restore or own.is_held else None

    def _why_incomplete(self) -> str | None:
        """Return why the members cannot be restored together, whatever their files are."""
        view = self._view = self.view()
        if view.running_strangers:
            return STILL_RUNNING % hosts(view.running_strangers)
        if why := why_not_together(view):
            return START_IT % why
        if busy := [peer for peer in view.peers if peer.state.is_busy]:
            return 'another command is changing the server %s: let it finish' % hosts(busy)
        return None

    def obstacle(self, may_be_running: bool) -> str | None:
        """Return why the files have to stay where they are."""
        if why := self._why_incomplete():
            return why
        view = self._view
        assert view is not None
        running = [peer for peer in view.peers if peer.is_running]
        if running and not may_be_running:
            return STILL_RUNNING % hosts(running)
        if has_lost_majority(view) and has_every_copy(view) and self._can_force():
            return CAN_START
        if unlisted := self._unlisted(self._members.describe_cluster()):
            return UNLISTED % ', '.join(unlisted)
        for member in view.members:
            if member.state.obstacle:
                return 'on the server %s, %s' % (member.host, member.state.obstacle)
        return None

    def _can_force(self) -> bool:
        """Return whether a forced start would keep all commits that the restore would."""
        last_kept = self._members.last_kept()
        return last_kept is not None and last_kept >= self._last_saved()

    def _unlisted(self, description: DescribeCluster.Answer) -> list[str]:
        listed = {host for host, _ in (self._members.own, *self._members.peers)}
        found = {node.address.host for node in description.nodes
                 if node.kind == NodeKind.STORAGE and node.address}
        return sorted(found - listed)

    def disks(self) -> Disks:
        """Return the volume that has the least room."""
        members = self.view().members
        fullest = min(members, key=lambda member: member.state.free)
        return Disks(room.Disk(fullest.state.size, fullest.state.free), None, 0, 0,
                     'of ' + fullest.host, len(members))

    def replace(self, note: Callable[[str, Path], None]) -> None:
        """Let the members create a new cluster, and `note` each host and the directory of its
        files.  None starts its nodes before all have stopped theirs, which know the old cluster."""
        assert self._view is not None
        masters = self._members.own, *self._members.peers
        for master, member in zip(masters, self._view.members):
            state = self._order(master, ServerOrder.SET_ASIDE, member.state.cluster_id)
            note(member.host, Path(state.set_aside))
        for master in masters:
            self._order(master, ServerOrder.BEGIN, None)

    def wait_admitting(self, seconds: float) -> str:
        """Return why applications cannot connect after so many seconds, or ''.  Every member has to
        know of the restore, because the one that has run it may fail next."""
        until = time.monotonic() + seconds
        while True:
            view = self.view()
            is_open = view.cluster is not None and view.cluster.admits
            if is_open and not any(member.state.awaits_restore for member in view.members):
                return ''
            if time.monotonic() >= until:
                return '' if is_open else 'it admits no applications yet: see the status'
            time.sleep(POLL)

    def _order(self, master: Address, order: ServerOrder, cluster_id: bytes | None) -> ServerState:
        """Repeat it until it shows: the admin node restarts meanwhile."""
        until = time.monotonic() + STOPPING
        why = 'its nodes do not stop'
        while time.monotonic() < until:
            try:
                state = self._members.describe(master).state
                if bool(state.set_aside) == (order is ServerOrder.SET_ASIDE):
                    return state
                if state.obstacle or state.cluster_id != cluster_id:
                    why = state.obstacle or 'its volume has changed meanwhile'
                    break
                self._members.order(master, order, cluster_id)
            except NoAnswer as error:
                why = str(error)
            time.sleep(POLL)
        raise UsageError('the restore has not finished, because of the server %s: %s. Once that is'
                         ' solved, repeat this command' % (master[0], why))
