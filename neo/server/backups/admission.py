"""Whether a neoserver admits applications, and what the status says about its backup."""
import re
from math import inf

from ...local.control import Message, is_container
from ...protocol.types import PlaceState
from ..members.membership import NOT_READ, Standing
from ..settings import Settings
from ..volume import Volume
from .right_to_write import Verdict

# Seconds for which a site waits for the first look at its backup.  An outage of the store must not
# keep it down.
FIRST_LOOK = 10.0
WITHOUT_RIGHT = Verdict.WATCH, Verdict.OUTDATED, Verdict.FOREIGN

ADMITTED = 'applications are admitted'
REFUSED = 'applications are refused, because '
LOOKING = REFUSED + 'the backup in %(place)s is being looked at'
UNREADABLE = (REFUSED + 'this volume is empty, and the backup in %(place)s may have the site, but'
              ' cannot be read (%(problem)s). %(remedy)s. To start a new site anyway, run'
              ' `neoctl resume --accept-data`')
CHECK_SETTINGS = 'Check the place and the key in the settings of this server'
IF_MISSING = ('Check the place in the settings of this server, and that its disk is mounted. For a'
              ' new site, create that directory')
AWAITED = (REFUSED + 'this volume is new, and the site is in the backup %(place)s. If its own'
           ' volume is on another machine, start the server there. If that is lost, run'
           ' `neoctl restore --in-place`. To begin a new site here, run `neoctl resume'
           ' --accept-data`. For a staging copy, %(staging)s')
AWAITED_BY_ALL = (REFUSED + 'all volumes are new, and the site is in the backup %(place)s. If its'
                  ' own volumes are lost, run `neoctl restore --in-place`. To begin an empty'
                  ' site, run `neoctl resume --accept-data`. For a staging copy, %(staging)s')
ON_ALL_SERVERS = '. A return to the earlier files works only if all servers return to theirs'
ASKING = REFUSED + 'the other servers are being asked about the site'
SUPERSEDED = (REFUSED + 'another volume has continued the backup in %(place)s, so this one is'
              ' outdated, or a copy. If the site has moved to another machine, start the server'
              ' there. To get the latest data here, run `neoctl restore --in-place`. To keep'
              ' the data of this volume as the site, run `neoctl resume --accept-data`. To run'
              ' it as a copy, remove the backup from its settings')
WATCHING = (REFUSED + 'this volume looks like an up-to-date snapshot. The site opens by itself once'
            ' the last writer of the backup in %(place)s has been silent for a minute')
STAGING = ('start this server on an empty volume, with NEO_STAGING_FROM in place of NEO_BACKUP: see'
           ' docs/staging.md')
NOT_OWN = ('this site is NOT backed up, because it is not the writer of the backup in %(place)s.'
           ' Choose another place. If this is the real site, stop any other server, and run `neoctl'
           ' resume --accept-data`. If the real site is the one in the backup, and is lost, bring'
           ' it back with `neoctl restore --in-place`')
VANISHED = ('this site is NOT backed up, because its backup has vanished from %(place)s. Mount its'
            ' disk, or bring the files back from the off-site copy. To begin a new backup there,'
            ' first turn off the off-site script, which would erase that copy, and run `neoctl'
            ' resume --accept-data`')
NO_BACKUP = 'this site is not backed up: mount a directory at /backup, or set NEO_BACKUP'
NO_BACKUP_OUTSIDE = 'this site is not backed up: give neoserver a --backup'


def with_file(text: str, neoctl: str) -> str:
    """Put this command in place of each bare `neoctl`, which may reach another cluster."""
    return re.sub('`neoctl (?!-f )', lambda _: '`%s ' % neoctl, text)


class Admission:
    """A volume that has no database when this is created awaits a restore, unless the backup turns
    out to have no site.  With several members, `membership.standing` decides that.
    `directory` identifies the backup, if that is in a directory."""

    def __init__(self, settings: Settings, volume: Volume, now: float) -> None:
        self._backup = settings.backup
        self._volume = volume
        self._verdict: Verdict | None = None    # the last one that the job has reported
        self._problem = ''              # of the job
        self._is_settled = False        # a job has written the record, or left that to a member
        self._record: object = None     # of the writer, as the job has last seen it
        self._record_since = now
        self._is_missing = False        # the directory, at the time of that problem
        self._now = now
        self._looks_until = -inf
        # From then on it refuses nobody: a mistaken restore elsewhere must not stop production.
        self._has_admitted = False
        self._is_accepted = False       # by a person
        self._has_peers = bool(settings.peers)
        self._is_free = self._is_own = False            # the place, as the job has reported it
        self._refusal_of_group = self._contest = self._objection = self.directory = ''
        # This volume may be from the past of the site, and only the other members may know that.
        self._asks_absent_until = now + FIRST_LOOK
        self._asks_until = self._asks_absent_until if self._has_peers else -inf
        if self._has_peers and not (volume.has_database and volume.cluster().id):
            volume.await_restore()      # even without a backup: another member may have one
        elif settings.staging_from:
            if not volume.has_database:
                volume.await_restore()  # in case it is started with NEO_BACKUP next
        elif self._backup is None:
            if not (self._has_peers or volume.was_set_aside):   # or else an empty site would open
                volume.end_wait()
        elif volume.has_database:
            self._looks_until = now + FIRST_LOOK
        elif settings.is_alone:         # otherwise, it joins the cluster that has the site
            volume.await_restore()
        self.awaits_restore = volume.awaits_restore

    def tick(self, now: float) -> None:
        self._now = now
        if self.may_back_up and not (self._has_admitted or self._awaits_group):
            self._has_admitted = True
            if self._backup and self._verdict in (None, Verdict.EMPTIED):
                self._volume.note_unchecked()

    def report(self, message: Message) -> None:
        """Take note of what the backup job has found."""
        self._problem = message.get('problem', self._problem)
        self._is_settled = message.get('is_settled', self._is_settled)
        if 'problem' in message:
            self._is_missing = bool(message.get('is_missing'))
        if 'record' in message and message['record'] != self._record:
            self._record = message['record']
            self._record_since = message['record_since']
        if 'verdict' in message:
            self._verdict = Verdict[message['verdict']]
        if message.get('is_up_to_date') and self.is_looking:
            self._verdict = Verdict.WAIT
            self._is_own = True
        if message.get('awaits_cluster') and self.is_looking:
            # The cluster's start is not the store's fault, and applications wait for it anyway.
            self._looks_until = self._now + FIRST_LOOK
        if 'is_suspect' in message and self.is_looking:
            self._looks_until = inf if message['is_suspect'] else self._now + FIRST_LOOK
        if message.keys() & {'verdict', 'is_free', 'has_site'}:
            self._is_free = bool(message.get('is_free'))
            self._is_own = bool(message.get('has_site'))
        self.directory = message.get('directory', self.directory)
        has_site = self.place in (PlaceState.FREE, PlaceState.OWN)
        if self.awaits_restore and has_site and not self._has_peers:
            self._volume.end_wait()
            self.awaits_restore = False
        if self._verdict or self._problem:
            self._looks_until = -inf

    def follow_group(self, standing: Standing) -> None:
        """Take note that the other members were asked.  A contest lasts until the backup has been
        read, and an objection until all have answered: their servers may only be restarting."""
        self._refusal_of_group = standing.refusal
        self._contest = standing.contest or self._contest
        if standing.objection or not standing.lacks_answer:
            self._objection = standing.objection
        if self._has_admitted:          # nothing from outside stops a running site
            self._objection = ''
            self._asks_until = -inf
        elif standing.is_starting:
            self._asks_until = self._now + FIRST_LOOK
        elif standing.is_joining:
            pass                        # the wait must end: that member may be cut off
        elif standing.lacks_answer:
            self._asks_until = self._asks_absent_until
        else:
            self._asks_until = -inf

    def stand_still(self, now: float) -> None:
        """The nodes and the job are stopped.  Once they run, all begins as after a start."""
        self._now = now
        self._has_admitted = False
        self._forget_the_look()
        if self._backup:
            self._looks_until = now + FIRST_LOOK

    def _forget_the_look(self) -> None:
        self._verdict = None
        self._is_free = self._is_own = False
        self._problem = ''

    def admit(self) -> None:
        """A person has restored or accepted the data.  The next job looks at the backup again."""
        self._volume.end_wait()
        self.awaits_restore = False
        self._has_admitted = self._is_accepted = True
        self._looks_until = self._asks_until = -inf
        self._objection = ''
        self._forget_the_look()

    def join(self) -> bool:
        """The cluster of this new volume has the site, but that may be outdated.  Return whether
        the next job has to look at the backup."""
        self._volume.end_wait()
        self.awaits_restore = False
        if self._backup is None or self._is_free or self._is_own:
            return False
        self._looks_until = self._now + FIRST_LOOK
        self._forget_the_look()
        return True

    def begin_again(self) -> None:
        """The files of the nodes were set aside."""
        self.awaits_restore = True
        self._has_admitted = False
        self._contest = ''
        self._looks_until = -inf
        self._verdict = Verdict.FOREIGN
        self._is_free = self._is_own = False

    @property
    def place(self) -> PlaceState:
        if self._is_own:
            return PlaceState.OWN
        if self.awaits_restore and self._volume.was_set_aside:
            return PlaceState.TAKEN
        if self._backup is None:
            return PlaceState.NONE
        if self._is_free:
            return PlaceState.FREE
        if self._verdict:
            return PlaceState.TAKEN
        return PlaceState.UNREADABLE if self._problem else PlaceState.UNKNOWN

    @property
    def watch(self) -> Message:
        """The writer's `record` that the jobs have last seen, and the `seconds` since they first
        saw it."""
        return {'record': self._record, 'seconds': self._now - self._record_since}

    @property
    def is_looking(self) -> bool:
        return self._now < self._looks_until

    @property
    def _is_asking(self) -> bool:
        return self._now < self._asks_until

    @property
    def _is_contested(self) -> bool:
        return bool(self._contest) and self.place in NOT_READ and not self._is_accepted

    @property
    def _awaits_group(self) -> bool:
        return self._is_asking or self._is_contested or bool(self._objection)

    @property
    def why_exit(self) -> str:
        """Why the server must not run on this volume with its settings, or ''."""
        return ''

    @property
    def is_outdated(self) -> bool:
        return self._verdict in (Verdict.WATCH, Verdict.OUTDATED) and not self._has_admitted

    @property
    def may_back_up(self) -> bool:
        return not (self.awaits_restore or self.is_outdated or self.is_looking)

    @property
    def is_writer(self) -> bool:
        return self._verdict in (Verdict.WRITE, Verdict.TAKE_OVER)

    @property
    def was_emptied(self) -> bool:
        """Whether the place has lost the backup."""
        return self._verdict is Verdict.EMPTIED

    @property
    def needs_decision(self) -> bool:
        if self._is_contested or self._objection:
            return True
        return self.awaits_restore or self._verdict in (*WITHOUT_RIGHT, Verdict.EMPTIED)

    @property
    def is_undecided(self) -> bool:
        """Whether it refuses applications only until the jobs have reported."""
        has_report = self._verdict or self._problem or self._backup is None
        if self._has_peers:
            has_report = self._refusal_of_group
        if self.is_outdated or self._objection:
            return False
        return self.is_looking or self._is_asking or self.awaits_restore and not has_report

    def refusal(self) -> str:
        """Return why applications cannot connect, or ''."""
        if self.awaits_restore and (why := self._volume.why_emptied(bool(self._backup))):
            return REFUSED + why + ON_ALL_SERVERS * self._has_peers
        if self._objection and not self.is_outdated:
            return REFUSED + self._objection
        if self._is_asking and not self.is_outdated:
            return ASKING
        if self._is_contested:
            return REFUSED + self._contest
        if self.awaits_restore and self._has_peers:
            return self._refusal_as_member()
        if self._backup is None:
            return REFUSED + 'this server has to be restarted' if self.awaits_restore else ''
        if self.is_outdated:
            return self._text(WATCHING if self._verdict is Verdict.WATCH else SUPERSEDED)
        if self.awaits_restore and self._verdict:
            return self._text(AWAITED)
        if self.awaits_restore and self._problem:
            return self._text(UNREADABLE)
        return self._text(LOOKING) if self.is_undecided else ''

    def _refusal_as_member(self) -> str:
        if not self._refusal_of_group:
            return ASKING
        if self.place is PlaceState.TAKEN:
            return self._text(AWAITED_BY_ALL)
        if self.place is PlaceState.UNREADABLE:
            return self._text(UNREADABLE)
        return REFUSED + self._refusal_of_group

    def problem(self) -> str:
        """Return why the site is not being backed up, or ''."""
        if self._backup is None:
            return NO_BACKUP if is_container() else NO_BACKUP_OUTSIDE
        if not self.may_back_up:
            return ''
        if self._verdict in WITHOUT_RIGHT:
            return self._text(NOT_OWN)
        if self.was_emptied:
            return self._text(VANISHED)
        if self._problem:
            return 'the site is not being backed up: ' + self._problem
        return ''

    @property
    def outcome(self) -> Message:
        """The `failure` that keeps this server from writing the backup, and whether it `is_pending`
        to find that out.  A volume that awaits a restore only has to read the backup."""
        if self._backup is None:
            return {'failure': '', 'is_pending': False}
        awaits_person = self.needs_decision and self.place is PlaceState.TAKEN
        return {'failure': self._problem or self.problem(),
                'is_pending': not (self._is_settled or awaits_person)}

    def _text(self, template: str) -> str:
        assert self._backup is not None
        return template % {'place': self._backup.place, 'problem': self._problem,
                           'remedy': IF_MISSING if self._is_missing else CHECK_SETTINGS,
                           'staging': STAGING}
