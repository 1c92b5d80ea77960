"""Who writes a site's backup, and whether applications may connect: one pure function of the facts
(docs/design/server.md, "Who writes the backup").

The writer keeps replacing a random token in a record of the backup, and its cluster notes each
token first.  So the record shows whether the last writer was a member of this cluster, and whether
that writer is alive.  The transactions show whether this cluster could take its place.

Only watching the record proves that its writer is silent.  Its date comes from the clock of a store
or a file server, which may differ from ours by any amount."""
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from ...cluster.writer_claims import ALIVE, OUTDATED, SERVED, is_intact
from ...protocol.types import WriterClaim

BEAT = 10.0                     # seconds between two tokens
NEXT_BEAT = 1.5 * BEAT          # … after which a living writer has certainly changed the record
SILENCE = 60.0                  # … after which another cluster may take over: a restart takes less
HALF = 16                       # characters of a token
NO_RECORD = 'no record'         # the `site` of a verdict about a backup that has no writer's record


class Record(NamedTuple):
    """What the backup says about its writer.  `site` and the count of beats outlast a takeover."""
    site: str
    beat: int
    token: str
    has_stopped: bool = False
    written: float = 0          # by the clock of the backup's medium; it is not stored

    @property
    def tenure(self) -> str:
        """The first half of the token, which stays the same until the next takeover."""
        return self.token[:HALF]


class Data(Enum):
    """How the transactions of the place relate to those of the cluster."""
    UNKNOWN = auto()            # they cannot be read
    NO_SITE = auto()            # the place has none
    NOT_BEGUN = auto()          # only earlier generations have some
    OF_OTHER_CLUSTER = auto()   # the latest ones are those of another cluster id
    ALL = auto()                # the cluster has them all, except those that it has removed itself
    LACKING = auto()            # it lacks some, and has no record of removing them
    # It is being restored, or its backup has already forked or must fork, as after a forced start.
    UNSETTLED = auto()


class Turn(Enum):
    """Whether the primary has chosen this member to write, and to record the cluster's verdicts."""
    OWN = auto()
    OTHER = auto()


@dataclass(frozen=True)
class Facts:
    record: Record | None       # None: it is missing or damaged
    claim: WriterClaim | None   # the cluster's, to that record; without a record, its latest one
    data: Data
    turn: Turn = Turn.OWN
    watched: float = 0          # seconds since this member first saw that record
    has_changed: bool = False   # this member has just seen another record there
    may_be_other_disk: bool = False     # it is a directory, and another member has written last
    # The tenure in which this very place was last known to have a backup of this cluster.
    saved_in: str | None = None
    is_replaced: bool = False   # the backup there is that of a successor of this cluster
    is_new: bool = False        # the volume awaits a restore
    is_serving: bool = False    # the cluster admits applications, or has done so unchecked


class Verdict(Enum):
    WRITE = auto()              # the right is the cluster's, and the turn is this member's
    TAKE_OVER = auto()          # the same, once this member has replaced the record
    WAIT = auto()               # the right is the cluster's, but this member does not write yet
    UNDECIDED = auto()          # the place may be free, or cannot be read
    WATCH = auto()              # refuse applications until the last writer has been silent
    OUTDATED = auto()           # refuse applications, and do not write
    FOREIGN = auto()            # do not write, and warn
    EMPTIED = auto()            # the same, because the backup has vanished


class Decision(NamedTuple):
    verdict: Verdict
    wait: float = 0             # seconds for which the record must stay as it is; then ask again
    claim: WriterClaim | None = None    # to be recorded in the cluster


def decide(facts: Facts) -> Decision:
    """For example, production has noted the token 7, and a snapshot of it the token 5.  The record
    has 7, so production continues.  The snapshot takes over if it has all transactions, and the
    record keeps that token for a minute.  If it ever sees 8 follow, it is a copy for good."""
    record = facts.record
    claim = facts.claim
    if _was_emptied(facts):
        return Decision(Verdict.EMPTIED)
    if record is None:
        return _without_record(facts)
    if claim is None or not (was_writer(claim) or is_own(claim, record)):
        return _as_stranger(facts, record)
    if is_own(claim, record, facts.may_be_other_disk):
        return _as_last_writer(facts, claim, record)
    if is_own(claim, record):           # this member has only a mirror of the backup
        return Decision(Verdict.FOREIGN)
    return _as_former_writer(facts, claim, record)


def is_own(claim: WriterClaim | None, record: Record | None, must_be_last: bool = False) -> bool:
    """Return whether the cluster with this claim has written the record."""
    if claim is None or record is None:
        return False
    if record.token in (claim.token, claim.next_token):
        return True
    # An earlier beat is the cluster's own past: the backup was brought back from a mirror.
    is_past = record.beat <= claim.beat and record.tenure == claim.next_token[:HALF]
    return is_past and not must_be_last


def was_writer(claim: WriterClaim) -> bool:
    """The others are what is left of a takeover that has failed."""
    return claim.token != SERVED or bool(claim.rival)


def _was_emptied(facts: Facts) -> bool:
    """New files there would let a mirror erase the last copy.  So only a person begins again, by a
    takeover, which starts a new tenure."""
    if facts.saved_in is None or facts.data not in (Data.NO_SITE, Data.NOT_BEGUN):
        return False
    if facts.record and is_own(facts.claim, facts.record):
        return facts.record.tenure == facts.saved_in
    return facts.data is Data.NO_SITE


def _without_record(facts: Facts) -> Decision:
    claim = facts.claim
    if facts.data is Data.UNKNOWN:
        return Decision(Verdict.UNDECIDED)
    if facts.data is Data.NO_SITE:
        return _after(0, facts, Verdict.TAKE_OVER, Verdict.UNDECIDED)
    if facts.is_new:
        return Decision(Verdict.FOREIGN)
    if _is_behind(facts):
        if claim is None or not was_writer(claim):
            return _as_outdated_stranger(facts, NO_RECORD)
        return _as_outdated(facts, claim, claim.rival or ALIVE)
    if claim is not None and is_intact(claim) and facts.data in (Data.ALL, Data.UNSETTLED):
        # A living writer puts its record back.
        return _after(NEXT_BEAT, facts, Verdict.TAKE_OVER, Verdict.WAIT)
    return Decision(Verdict.FOREIGN)


def _as_stranger(facts: Facts, record: Record) -> Decision:
    """A place without a site is free, unless its writer has yet to finish a first file."""
    if _is_behind(facts) and not facts.is_new:
        return _as_outdated_stranger(facts, record.site)
    if facts.data is not Data.NO_SITE or facts.has_changed:
        return Decision(Verdict.FOREIGN)
    seconds = 0 if record.has_stopped else SILENCE
    return _after(seconds, facts, Verdict.TAKE_OVER, Verdict.UNDECIDED)


def _is_behind(facts: Facts) -> bool:
    return facts.data is Data.LACKING or facts.is_replaced


def _as_outdated_stranger(facts: Facts, site: str) -> Decision:
    """The cluster has never written this backup, but its site has: this is a snapshot from before
    the backup was begun there.  The new claim outranks what a failed takeover may have left."""
    beat = facts.claim.beat + 1 if facts.claim else 0
    return _as_outdated(facts, WriterClaim(site, beat, OUTDATED, '', ''), ALIVE)


def _as_last_writer(facts: Facts, claim: WriterClaim, record: Record) -> Decision:
    if facts.data is Data.UNKNOWN:
        return Decision(Verdict.UNDECIDED)
    if facts.data is Data.LACKING:      # its database is older than its claim
        return _as_outdated(facts, claim._replace(next_token=''), record.token)
    if facts.data is Data.OF_OTHER_CLUSTER and not facts.is_new:        # a takeover was interrupted
        return Decision(Verdict.FOREIGN)
    # A writer that has crashed looks like a fresh copy of one that is alive.
    seconds = 0 if record.has_stopped else NEXT_BEAT
    return _after(seconds, facts, Verdict.WRITE, Verdict.WAIT)


def _as_former_writer(facts: Facts, claim: WriterClaim, record: Record) -> Decision:
    """Another cluster has written the record since, or an earlier life of this one."""
    if facts.is_new:
        return Decision(Verdict.FOREIGN)
    if facts.has_changed or claim.rival not in ('', record.token):
        return _as_outdated(facts, claim, ALIVE)
    outdated = _as_outdated(facts, claim, record.token)
    if facts.data is not Data.ALL:
        return outdated
    # A cluster that has served keeps serving meanwhile.
    meanwhile = Verdict.WATCH if outdated.verdict is Verdict.OUTDATED else Verdict.FOREIGN
    decision = _after(SILENCE, facts, Verdict.TAKE_OVER, meanwhile)
    return decision._replace(claim=outdated.claim)


def _as_outdated(facts: Facts, claim: WriterClaim, rival: str) -> Decision:
    """Nothing from outside stops a running site, not even at its next start.  The claim keeps its
    last token: this may be a clone of the backup, which was mounted by mistake."""
    if facts.is_serving or claim.token == SERVED:
        verdict = Verdict.FOREIGN
        token = SERVED
    else:
        verdict = Verdict.OUTDATED
        token = OUTDATED
    claim = claim._replace(token=token, rival=rival)
    if claim == facts.claim or facts.turn is not Turn.OWN:
        return Decision(verdict)
    return Decision(verdict, claim=claim)


def _after(seconds: float, facts: Facts, then: Verdict, meanwhile: Verdict) -> Decision:
    """Decide for `then` once this member has its turn, and has watched the record for so long."""
    if facts.watched < seconds:
        return Decision(meanwhile, seconds - facts.watched)
    if facts.turn is Turn.OTHER:
        return Decision(meanwhile)
    return Decision(then)


def next_beat(last: Record, claim: WriterClaim | None, fresh: str,
              is_takeover: bool = False) -> tuple[WriterClaim, Record]:
    """Return the claim to record in the cluster, and then the record to put in place of `last`.
    `fresh` is a random token."""
    if claim is None:
        claim = WriterClaim(last.site, 0, SERVED, '', '')
    beat = max(last.beat, claim.beat)
    if is_takeover:
        # Should the backup not change, the cluster stands where it stood.
        token = OUTDATED if is_intact(claim) else claim.token
        claim = WriterClaim(last.site, beat + 1, token, fresh, claim.rival)
        return claim, Record(last.site, beat + 2, fresh)
    if not is_intact(claim):            # the new claim has to outrank that verdict
        beat = max(last.beat, claim.beat + 1)
    token = last.tenure + fresh[HALF:]
    if claim.token == last.token:
        token = claim.next_token        # that write has failed, but may still arrive
    return WriterClaim(last.site, beat, last.token, token, ''), Record(last.site, beat + 1, token)
