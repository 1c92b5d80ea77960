"""What the supervisor knows about its server as one of several members, and tells them."""
import os
from contextlib import suppress

from ..configuration.conf_syntax import UsageError
from ..local.control import Message
from ..protocol.limits import MiB
from ..protocol.types import Address, ServerState
from .admission import Admission
from .membership import Standing
from .settings import Settings
from .volume import Volume

FREE_STEP = 4 * MiB             # the admin node gets a message for each change of the state
FULL = ('the disk of %s is full, so the files may well be intact. First free some space there, or'
        ' enlarge it')


def in_effect(settings: Settings, volume: Volume) -> Settings:
    """Until the growth has ended, no newcomer may get a vote, or keep the master from starting."""
    return settings.alone() if volume.is_growing else settings


class Group:
    """`standing` and `growth` are as the job has last reported them.  `set_aside` is the directory
    of the nodes' files, while a restore is setting aside those of the other members."""

    def __init__(self, settings: Settings, volume: Volume, admission: Admission) -> None:
        self._settings = settings
        self._volume = volume
        self._admission = admission
        self._cluster_id: bytes | None = None
        self._version: tuple[int, int] | None = None
        self.standing = Standing()
        self.growth = ''
        self.set_aside = ''
        self.why_unmovable = ''
        self.check_movable()

    @property
    def is_held(self) -> bool:
        """Whether the master and the storage have to stay stopped."""
        return bool(self.set_aside) or self.standing.is_left_over

    @property
    def has_joined(self) -> bool:
        """A newcomer must not take the turn to write the backup."""
        return not self._settings.peers or self.cluster_id is not None

    @property
    def cluster_id(self) -> bytes | None:
        """That of the volume.  A forced start may change it."""
        version = self._volume.version_of_state()
        if version != self._version:
            self._version = version
            self._cluster_id = self._volume.cluster_id()
        return self._cluster_id

    def report(self, message: Message) -> None:
        """Take note of what the job has found.  Raises OSError."""
        if 'standing' not in message:
            return
        self.standing = Standing(*message['standing'])
        self.growth = message['growth']
        self._admission.refusal_of_group = self.standing.refusal
        if message['has_grown'] and self._volume.is_growing:
            self._volume.write_conf(self._settings.conf())
            self._volume.end_growth()

    def begin_again(self) -> None:
        """The files of the nodes were set aside, which also ends a growth."""
        self.standing = Standing()
        self.growth = self._admission.refusal_of_group = ''
        with suppress(OSError):         # one master is enough for the commands
            self._volume.write_conf(self._settings.conf())

    def state(self, is_busy: bool) -> ServerState:
        settings = self._settings
        disk = os.statvfs(self._volume.path)
        free = disk.f_bavail * disk.f_frsize
        return ServerState(
            settings.cluster, tuple(Address(*master) for master in settings.masters),
            self.cluster_id, self._admission.awaits_restore, self._volume.is_growing,
            self._admission.place, self._admission.directory, is_busy, self.is_held, self.set_aside,
            self._obstacle(), disk.f_blocks * disk.f_frsize, free - free % FREE_STEP)

    def check_movable(self) -> bool:
        """Return whether the files can be set aside.  If not, the state says why."""
        self.why_unmovable = ''
        try:
            self._volume.check_movable()
        except UsageError as error:
            self.why_unmovable = str(error)
        return not self.why_unmovable

    def _obstacle(self) -> str:
        return FULL % self._settings.directory if self._volume.is_full else self.why_unmovable
