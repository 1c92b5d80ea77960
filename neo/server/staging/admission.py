"""Whether a staging copy admits applications, and what its status says."""
from enum import Enum, auto

from ...cluster.monitoring.health import is_restoring
from ...local.control import Message
from ...protocol.packets import DescribeCluster
from ..backups.admission import REFUSED, Admission
from ..settings import Settings
from ..volume import Volume

FILLING = REFUSED + 'this staging copy is being filled from %s: the log shows the progress'
FAILING = REFUSED + 'this staging copy cannot be filled from %s, and keeps trying: %s'
HAS_SITE = ('NEO_STAGING_FROM is set, but %s has a site that is not a staging copy. Nothing was'
            ' changed. If this is production, replace that setting with its NEO_BACKUP. For a copy,'
            ' use an empty volume')
UNMARKED = ('this site is NOT backed up, and is no longer marked as a staging copy. Replace'
            ' NEO_STAGING_FROM with a NEO_BACKUP of its own, or the server will not start again')


class Contents(Enum):
    """What the cluster of a server with NEO_STAGING_FROM has."""
    NOTHING = auto()            # or an unfinished copy
    COPY = auto()
    SITE = auto()               # data without the mark


def contents_of(description: DescribeCluster.Answer, was_set_aside: bool) -> Contents:
    if description.staging:
        return Contents.NOTHING if description.staging.is_unfinished else Contents.COPY
    # Production's cluster is empty for a while during a restore.
    if description.last_tid or is_restoring(description) or was_set_aside:
        return Contents.SITE
    return Contents.NOTHING


class StagingAdmission(Admission):
    """It admits applications once the job has found a complete copy.  During later refreshes, the
    primary keeps them out."""

    def __init__(self, settings: Settings, volume: Volume, now: float) -> None:
        super().__init__(settings, volume, now)
        assert settings.staging_from is not None
        self._place = settings.staging_from.place
        self._contents: Contents | None = None
        self._was_filled = False
        cluster = volume.cluster()
        if cluster.id and not cluster.is_sole:  # it cannot run alone, so the job would never report
            self._contents = Contents.SITE

    def report(self, message: Message) -> None:
        self._problem = message.get('problem', self._problem)
        if 'contents' not in message:
            return
        self._contents = Contents[message['contents']]
        if self._contents is Contents.COPY:
            self._volume.end_wait()
            self.awaits_restore = False
            self._was_filled = True

    @property
    def why_exit(self) -> str:
        if self._contents is Contents.SITE and not self._was_filled:
            return HAS_SITE % self._volume.path
        return ''

    @property
    def may_back_up(self) -> bool:
        """Until then, no job changes a policy: this may be production's volume."""
        return self._was_filled

    @property
    def needs_decision(self) -> bool:
        return False

    @property
    def is_undecided(self) -> bool:
        return not (self._was_filled or self._problem)

    def refusal(self) -> str:
        if self._was_filled:
            return ''
        if self._problem:
            return FAILING % (self._place, self._problem)
        return self.why_exit or FILLING % self._place

    def problem(self) -> str:
        if self._was_filled and self._contents is Contents.SITE:
            return UNMARKED
        return ''
