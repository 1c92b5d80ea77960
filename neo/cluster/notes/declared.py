"""The list of the primary's notes (docs/design/policies.md, "Notes").

A timeline, a cluster id or a bucket's id is in hexadecimal.  A `time` is in seconds since 1970,
unless its comment says otherwise.  Readers validate the values, and each note may be stale.
"""
from typing import Any, NamedTuple

from .layout import Declared, Durability, Rest

LAZY = Durability.LAZY
WITH_TABLE = Durability.WITH_TABLE
FLUSHED = Durability.FLUSHED

ALL: dict[str, Declared[Any]] = {}      # by name; no other note can be written


def _declare[Record: NamedTuple](name: str, record: type[Record], durability: Durability,
                                 if_lost: str,
                                 keeps_applications_out: bool = False) -> Declared[Record]:
    assert name not in ALL, name
    note = Declared(name, record, durability, if_lost, keeps_applications_out)
    ALL[name] = note
    return note


# -- records of several notes -----------------------------------------------------------------
class Flag(NamedTuple):
    """Only its presence counts."""
    is_set: bool = True


class TimelineTid(NamedTuple):
    timeline: str               # in which the note was written
    tid: int


class Stopwatch(NamedTuple):
    key: int
    seconds: int


# -- notes that keep applications out ---------------------------------------------------------
class AwaitedBackup(NamedTuple):
    """The backup that the site had when the installer of NEO 2.9 created this cluster."""
    host: str
    location: str
    confirmed: int              # the last term in which the cluster was still new, or 0


class InPlacePlan(NamedTuple):
    """The RestorePlan of a timeline."""
    timeline: str
    location: str
    branch: int
    tid: int
    undo_location: str
    undo_branch: int
    undo_tid: int               # 0: the restore cannot be undone
    newest: int
    reported: int
    copies: bool                # the timeline has begun with incomplete data


class Refresh(NamedTuple):
    """The refresh that has made a timeline a staging copy."""
    timeline: str
    source: str
    time: int


EARLIER_BACKUP = _declare(
    'earlier backup', AwaitedBackup, WITH_TABLE, keeps_applications_out=True,
    if_lost='Applications may begin an empty site.')
IN_PLACE = _declare(
    'in place', InPlacePlan, FLUSHED, keeps_applications_out=True,
    if_lost='Applications are admitted to partial data, of which the table still warns. A repeated'
            ' restore looks up its point again.')
STAGING = _declare(
    'staging', Refresh, WITH_TABLE, keeps_applications_out=True,
    if_lost='The cluster counts as production, so a refresh refuses it. Applications are admitted'
            ' to an unfinished refresh, of which the table still warns.')


# -- restores ---------------------------------------------------------------------------------
class Checkpoint(NamedTuple):
    numbers: Rest               # only restores interpret them


class RestoreSource(NamedTuple):
    """The RestoredFrom of a timeline."""
    timeline: str
    cluster_id: str
    branch: int
    began: int
    point: int


class FinishedRestore(NamedTuple):
    """A RestoreEnd."""
    timeline: str
    source: str
    time: int                   # as a tid
    last: int
    is_committed: bool          # the table that ends the restore is known to be


class NotedGap(NamedTuple):
    """A ClockGap."""
    first: int
    last: int
    behind: int
    ahead: int
    is_open: bool


CLOCK_GAPS = _declare(
    'clock gaps', NotedGap, LAZY,
    if_lost='A time within a gap that no backup has recorded yet is read by the tids.')
CHECKPOINT = _declare(
    'restore', Checkpoint, LAZY,
    if_lost='A resumed restore verifies again what it has already verified.')
RESTORED_FROM = _declare(
    'restored from', RestoreSource, FLUSHED,
    if_lost='The transactions alone decide which branch of the backup the cluster continues.')
RESTORE_ENDS = _declare(
    'restore ends', FinishedRestore, FLUSHED,
    if_lost='A backup that has not saved them yet never learns when these restores finished.')


# -- imports and incomplete data --------------------------------------------------------------
class Goal(NamedTuple):
    tid: int


IMPORTED = _declare(
    'imported', TimelineTid, LAZY,
    if_lost='A backup from before the last import counts as one of the present data, and an'
            ' unfinished migration is unknown until it imports again.')
MIGRATION = _declare(
    'migration', TimelineTid, FLUSHED,
    if_lost='The data of an unfinished migration counts as complete.')
BEFORE_COMMITS = _declare(
    'imported before commits', TimelineTid, LAZY,
    if_lost='A later import hides that applications have committed after an unfinished migration.')
# A standby is complete once it shows the highest of these tids:
#   tid                 the upstream was complete at that transaction
#   MAX_TID             the upstream is incomplete
#   tid, MAX_TID        the upstream had that transaction, and has not reported its state since
FIRST_COPY = _declare(
    'first copy', Goal, WITH_TABLE,
    if_lost='A standby that lacks a part of its first copy counts as complete.')
INCOMPLETE_PROMOTION = _declare(
    'incomplete promotion', Flag, WITH_TABLE,
    if_lost='The warning about the incomplete data blames a restore, and not the promotion.')


# -- backups ----------------------------------------------------------------------------------
class Directory(NamedTuple):
    path: str


class Failure(NamedTuple):
    path: str
    time: int


class NotedClaim(NamedTuple):
    """A WriterClaim, and the neoserver that has made it."""
    site: str
    beat: int
    token: str
    next_token: str
    rival: str
    member: str


WRITER_CLAIMS = _declare(
    'writer claims', NotedClaim, FLUSHED,
    if_lost='The member that has written the backup reports them again. Until then, no other one'
            ' continues it; with an older note, another one does after a minute of silence.')
BACKUP_TIMELINE = _declare(
    'backup timeline', TimelineTid, FLUSHED,
    if_lost='A last backup whose tid was used again after a truncation counts as obsolete.')
CHECKED_BACKUPS = _declare(
    'checked backups', Directory, FLUSHED,
    if_lost='A mirror that has vanished raises no warning.')
FAILED_CHECKS = _declare(
    'failed backup check', Failure, FLUSHED,
    if_lost='The warning is missing until the next check fails.')
DIVERGED_BACKUPS = _declare(
    'diverged backups', Failure, LAZY,
    if_lost='The warning is missing until that backup reports again.')


# -- the registry of standbys and backups -----------------------------------------------------
class Holder(NamedTuple):
    key: int
    tid: int
    time: int
    release: str = ''           # the stored name of the highest cluster version that it can use


class HolderDetails(NamedTuple):
    kind: int
    key: int
    copied: int
    contact: int
    name: str
    pin: str


class ReleasedBackup(NamedTuple):
    """A last backup that holds nothing."""
    tid: int
    time: int


STANDBYS = _declare(
    'standbys', Holder, LAZY,
    if_lost='Packs and `finalize` do not wait for a standby until it reports again.')
DIRECTORIES = _declare(
    'directories', Holder, LAZY,
    if_lost='Only the last backup holds packs back, until each directory reports again.')
ONE_OFF_DIRECTORIES = _declare(
    'one-off directories', Holder, LAZY,
    if_lost='These directories are not listed, and their backup holds as "the last backup".')
HOLDER_DETAILS = _declare(
    'registry', HolderDetails, LAZY,
    if_lost='Standbys and directories have no name and no known pin until they report again.')
RELEASED_BACKUP = _declare(
    'released backup', ReleasedBackup, LAZY,
    if_lost='The last backup holds packs back again.')


# -- packs and collections --------------------------------------------------------------------
class MountedDatabase(NamedTuple):
    """A lasting database that an application has opened beside this one."""
    name: str


class ChosenPolicy(NamedTuple):
    """A policy that is off by default, and that an operator has turned off."""
    name: str


class SlowClock(NamedTuple):
    tid: int                    # the last one before a primary whose clock was behind
    ended: int                  # the time at which a right clock took over, or 0


class Run(NamedTuple):
    """A period in which a primary has served."""
    start: int
    seconds: int

    @property
    def end(self) -> int:
        return self.start + self.seconds


class WaitingPack(NamedTuple):
    """A client's pack that waits for a standby."""
    tid: int
    time: int                   # when it was ordered


class ScheduledPack(NamedTuple):
    """The upstream's pack that a standby repeats."""
    tid: int
    collected: int              # only the second table of the pack has this


class Suspension(NamedTuple):
    timeline: str
    time: int                   # since when packs wait for `neoctl resume`


class CleanCut(NamedTuple):
    timeline: str               # its truncation has kept all completed collections


class Collection(NamedTuple):
    """The last garbage collection."""
    time: int = 0               # when it finished; 0: never
    objects: int = 0
    bytes: int = 0
    spared: int = 0
    candidates: int = 0         # the key of their list
    age: int = 0                # of that list, in seconds
    is_unfinished: bool = False     # deleted objects may have to be restored


class DeletionWait(NamedTuple):
    bucket: str
    milliseconds: int = 0       # without progress
    pinned: int = 0             # objects, in the last round


CHOSEN_POLICIES = _declare(
    'chosen policies', ChosenPolicy, LAZY,
    if_lost='A move from ZEO takes the policy for undecided, and applies its own default.'
            ' Applications may pack despite `keep-history all`.')
CHOSEN_PACK_GC = _declare(
    'chosen pack-gc', Flag, WITH_TABLE,
    if_lost='An application with a mounted database turns garbage collection off again.')
MOUNTED_DATABASE = _declare(
    'mounted database', MountedDatabase, LAZY,
    if_lost='The status does not say why pack-gc is false, until an application starts.')
SLOW_CLOCK = _declare(
    'slow clock', SlowClock, LAZY,
    if_lost='Tids that look older than they are can be packed early.')
UPTIME = _declare(
    'uptime', Run, LAZY,
    if_lost='The downtime before the last transaction counts towards the age of the history.')
WAITING_PACK = _declare(
    'waiting pack', WaitingPack, LAZY,
    if_lost='The pack starts without waiting for the standby.')
SCHEDULED_PACK = _declare(
    'scheduled pack', ScheduledPack, WITH_TABLE,
    if_lost='The pack keeps the objects that the upstream has collected, until a later one.')
SUSPENDED_PACKS = _declare(
    'suspended packs', Suspension, LAZY,
    if_lost='The day before the warning begins again.')
CLEAN_CUTS = _declare(
    'clean cuts', CleanCut, WITH_TABLE,
    if_lost='Copies of the cluster assume that the truncation may have undone a collection.')
COLLECTION = _declare(
    'collection', Collection, LAZY,
    if_lost='The grace period begins again, and only the next collection completes an interrupted'
            ' one.')
DELETION_PROGRESS = _declare(
    'deletion progress', DeletionWait, LAZY,
    if_lost='A stalled deletion in a bucket is reported later.')


# -- copies -----------------------------------------------------------------------------------
class CheckPass(NamedTuple):
    """A pass of the continuous check over all partitions, up to the tid `last`."""
    began: int
    last: int
    ended: int                  # 0 while it runs
    metadata: bool
    tid: int                    # its position …
    oid: int                    # … with 1 added; 0 for none
    read: int                   # bytes
    size: int
    bitmaps: Rest               # the partitions that are repaired, unrepaired and incomplete


class LiftedFloor(NamedTuple):
    """The partitions that have not had three readable copies yet."""
    forced_start: str           # the timeline of the last one that the note accounts for, or ''
    partitions: Rest            # a bitmap


class ExposedCommit(NamedTuple):
    """A transaction that a recovery at the floor has kept, perhaps on one disk."""
    tid: int                    # its first one
    previous: int               # the tid of the transaction before it
    partition: int              # one of its partitions that are below the floor


EXPOSED_COMMITS = _declare(     # a first record of zeros says that the list is complete
    'exposed commits', ExposedCommit, WITH_TABLE,
    if_lost='If the last readable copy is lost too, a forced start may remove commits that other'
            ' partitions have had since.')
LIFTED_FLOOR = _declare(
    'lifted floor', LiftedFloor, WITH_TABLE,
    if_lost='Commits wait for a second copy, even if their partition has never had three.')
REPLICAS_DECIDED = _declare(
    'replicas decided', Flag, WITH_TABLE,
    if_lost='A site of neoservers makes its third copy again.')
RUNNING_CHECK = _declare(
    'check', CheckPass, LAZY,
    if_lost='The pass begins again.')
LAST_CHECK = _declare(
    'checked', CheckPass, LAZY,
    if_lost='The result of the last pass is unknown, and the next one begins early.')
ABSENCES = _declare(            # by the number of the storage
    'rebuild', Stopwatch, LAZY,
    if_lost='A rebuild begins later.')
MAINTENANCE = _declare(         # by the ptid of the announcement
    'maintenance', Stopwatch, LAZY,
    if_lost='The maintenance expires later.')


# -- slow machines ----------------------------------------------------------------------------
class Bypassed(NamedTuple):
    storage: str
    quiet: int                  # seconds for which it must be well


class BypassTime(NamedTuple):
    storage: str
    aside: int                  # seconds, in all
    healthy: int                # seconds since it was last set aside, or slow
    is_aside: bool


class UsualDelay(NamedTuple):
    storage: str
    microseconds: int


class Handover(NamedTuple):
    master: str
    time: int                   # when it last began to hand over


NO_BYPASS = _declare(
    'bypass-slow', Flag, WITH_TABLE,
    if_lost='`bypass-slow` is true again.')
BYPASSED = _declare(
    'bypassed storages', Bypassed, LAZY,
    if_lost='The next primary reaches its own verdict.')
BYPASS_TIMES = _declare(
    'bypass times', BypassTime, LAZY,
    if_lost='A storage may be set aside for longer before its copies are rebuilt.')
USUAL_DELAYS = _declare(
    'usual delays', UsualDelay, LAZY,
    if_lost='A storage that is already slow is not known to have been faster, and is not bypassed.')
SLOW_PRIMARIES = _declare(
    'slow primaries', Handover, LAZY,
    if_lost='The next primary may hand over again at once, even to a master that was slow.')


# -- second sites -----------------------------------------------------------------------------
class Promotion(NamedTuple):
    key: int


class DrillingStandby(NamedTuple):
    key: int
    cluster: str


FOLLOWED_PROMOTION = _declare(
    'followed promotion', Promotion, LAZY,
    if_lost='A manual failover counts as a drill, until the other site reports again.')
DRILL_OF_STANDBY = _declare(
    'drill of standby', DrillingStandby, LAZY,
    if_lost='The warning about the drill is missing until that standby is reached again.')


# -- reports ----------------------------------------------------------------------------------
class Daemon(NamedTuple):
    """Where a daemon was last."""
    id: str
    name: str
    host: str
    port: int
    label: str
    source: str


class Alert(NamedTuple):
    """A SentAlert."""
    destination: int
    subject: str
    kind: str
    text: str
    time: int
    times: int
    is_open: bool
    needs_check: bool


ROSTER = _declare(
    'roster', Daemon, LAZY,
    if_lost='Absent admin nodes are forgotten, also by `finalize`, as are the machines of other'
            ' absent nodes.')
ALERTS = _declare(
    'alerts', Alert, LAZY,
    if_lost='An alert may be sent twice, if the admin nodes have restarted too.')
