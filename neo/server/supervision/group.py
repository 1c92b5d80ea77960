"""What the supervisor knows about its server as one of several members, and tells them."""
import os
import time
from contextlib import suppress
from dataclasses import replace
from math import inf

from ...configuration.conf_syntax import UsageError
from ...local.control import Message
from ...protocol.limits import MiB
from ...protocol.types import Address, ServerState
from ..backups.admission import Admission
from ..members.membership import ALONE, Standing
from ..members.retired import Retired, RetiredNote
from ..predecessors import Predecessors
from ..settings import Settings
from ..volume import SavedCluster, Volume

FREE_STEP = 4 * MiB             # the admin node gets a message for each change of the state
CHECK_AGAIN = 5.0               # seconds for which the state shows why the files could not move
SHORT_LIST = ('NEO_MASTERS names only this server, but its cluster has others, which it may need.'
              ' If the site does not start, deploy all servers again, on their volumes. Before you'
              ' deploy only one, run `neoctl scale-down`')
FULL = ('the disk of %s is full, so the files may well be intact. First free some space there, or'
        ' enlarge it')


def in_effect(settings: Settings, volume: Volume) -> Settings:
    """Until the growth has ended, no newcomer may get a vote, or keep the master from starting."""
    if volume.is_growing:
        return settings.alone()
    if settings.is_alone:
        return replace(settings, saved_masters=_voting_masters(settings, volume))
    return settings


def _voting_masters(settings: Settings, volume: Volume) -> tuple[tuple[str, int], ...]:
    """A server may get a list of one without a scale-down.  With that list, its master would refuse
    the others when they return, and depose them again and again.  A copy of the volume at another
    address must not call them."""
    masters = tuple(master.address for master in volume.cluster().voting_masters if master.address)
    return masters if len(masters) > 1 and settings.own in masters else ()


class Group:
    """`standing` and `growth` are as the job has last reported them.  `set_aside` is the directory
    of the nodes' files, while a restore is setting aside those of the other members."""

    def __init__(self, settings: Settings, volume: Volume, admission: Admission) -> None:
        self._settings = settings
        self._volume = volume
        self._admission = admission
        self._saved = SavedCluster()
        self._predecessors = Predecessors(volume.path)
        self._retired = RetiredNote(volume.path)
        self._version: tuple[int, int] | None = None
        self.standing = Standing()
        self.growth = ''
        if volume.is_growing and not settings.peers:
            self.growth = ALONE % ('NEO_MASTERS lacks its own name, ' + settings.host)
        self.set_aside = ''
        self._why_unmovable = ''
        self._check_again_at = 0.0

    @property
    def is_held(self) -> bool:
        """Whether the master and the storage have to stay stopped."""
        return bool(self.set_aside) or self.standing.is_left_over

    @property
    def has_joined(self) -> bool:
        """A newcomer must not take the turn to write the backup."""
        if not self._settings.peers or self.standing.has_copies:
            return True
        return self._cluster().id is not None

    def _cluster(self) -> SavedCluster:
        version = self._volume.version_of_state()
        if version != self._version:
            self._version = version
            self._saved = self._volume.cluster()
        return self._saved

    @property
    def retired(self) -> Retired:
        return self._retired.of(self._cluster())

    @property
    def short_list(self) -> str:
        """A hint for the time when the cluster is down.  A running one may be growing by hand."""
        cluster = self._cluster()
        is_short = self._settings.is_alone and cluster.id is not None and not cluster.is_sole
        return SHORT_LIST if is_short else ''

    def report(self, message: Message) -> None:
        """Take note of what the job has found.  Raises OSError."""
        if 'standing' not in message:
            return
        self.standing = Standing(*message['standing'])
        self.growth = message['growth']
        self._admission.follow_group(self.standing)
        if cluster_id := self._cluster().id:
            with suppress(OSError):     # the next report has them again
                self._predecessors.add(cluster_id, map(bytes.fromhex, self.standing.predecessors))
        if message['has_grown'] and self._volume.is_growing:
            self._volume.write_conf(self._settings.conf())
            self._volume.end_growth()

    def begin_again(self) -> None:
        """The files of the nodes were set aside, which also ends a growth."""
        self.standing = Standing()
        self.growth = ''
        self._admission.follow_group(self.standing)
        with suppress(OSError):         # one master is enough for the commands
            self._volume.write_conf(self._settings.conf())

    def state(self, is_busy: bool) -> ServerState:
        settings = self._settings
        disk = os.statvfs(self._volume.path)
        free = disk.f_bavail * disk.f_frsize
        cluster = self._cluster()
        admission = self._admission
        return ServerState(
            settings.cluster, tuple(Address(*master) for master in settings.masters),
            cluster_id=cluster.id, copies=cluster.copies, is_sole=cluster.is_sole,
            awaits_restore=admission.awaits_restore, is_growing=self._volume.is_growing,
            place=admission.place, directory=admission.directory, is_busy=is_busy,
            is_held=self.is_held, set_aside=self.set_aside, obstacle=self._obstacle(),
            size=disk.f_blocks * disk.f_frsize, free=free - free % FREE_STEP,
            timeline=cluster.timeline, left_timelines=cluster.left_timelines,
            predecessors=self._predecessors.of(cluster.id),
            is_looking=admission.is_looking, is_outdated=admission.is_outdated,
            identity=cluster.identity, retired=self.retired.identities)

    def check_movable(self) -> bool:
        """Return whether the files can be set aside.  If not, the state says why."""
        try:
            self._volume.check_movable()
        except (UsageError, OSError) as error:
            self.note_unmovable(str(error))
            return False
        self._why_unmovable = ''
        self._check_again_at = inf
        return True

    def note_unmovable(self, why: str) -> None:
        self._why_unmovable = why
        self._check_again_at = time.monotonic() + CHECK_AGAIN

    def _obstacle(self) -> str:
        if time.monotonic() >= self._check_again_at:
            self.check_movable()
        return FULL % self._settings.directory if self._volume.is_full else self._why_unmovable
