"""Rounds of deletion in buckets, as the primary runs them (docs/design/buckets.md).

    begin     a table with a new generation
    wait      until all transactions that were routed with an older table have ended
    sweep     a worker of an admin node compares the bucket with all revisions
    commit    a table that records the round; only then does the worker delete
"""
import logging
from math import inf
from typing import Any

from ....cluster.formatting import printable
from ....cluster.ids import utc
from ....cluster.nodes.context import Context
from ....cluster.nodes.node import Node, Peer, refused
from ....cluster.table.blob_settings import (bucket_of, is_forgotten, live_buckets,
                                             suspend_deletion, url_of, with_round)
from ....cluster.table.partition_table import PartitionTable
from ....protocol.limits import MAX_MESSAGE, MAX_NAME, CollectLimits
from ....protocol.packets import CollectProgress, CommitRound, Error, StopSweeping, Sweep
from ....protocol.types import (MAX_ID, NOT_SWEPT, BlobSettings, BucketRound, ClusterState,
                                ConfirmedRound, PolicyStatus, Swept, TableKey)
from ...members import Members
from ...notes import Notes
from ...tables import Tables
from ..commit.tids import Transactions
from ..history.uptime import Uptime
from . import deletion_status
from .deletion_progress import Progress
from .deletion_status import Prefix

TIMER = 'blob deletion'
ROUNDS = 7                      # in each grace period …
SHORTEST, LONGEST = .25, 86400  # … but with a pause between these seconds
IDLE = 600                      # the pause doubles up to this while nothing is condemned
SETTLING = 60                   # at most, from a change of the settings to the next round
DUTY = 4                        # a pause is this many times as long as its round, up to the grace
FIRST_POLL, POLL = .05, 2.0     # seconds between two checks of what a round waits for
TWIN = 'a round of another copy of this cluster'


class Round(Context):
    """The running round, and the context of its request."""

    __slots__ = ('_ended', 'bucket', 'settings', 'table', 'last', 'admin', 'began', 'heard', 'text',
                 'is_committed')

    def __init__(self, part: 'BlobDeletion', bucket: bytes, table: PartitionTable,
                 now: float) -> None:
        self._ended, self.bucket = part.ended, bucket
        self.settings: BlobSettings = table.policies.blobs
        self.table: TableKey = table.key        # the first with its generation
        self.last: int | None = None            # no later tid is of an earlier generation
        self.admin: Peer | None = None
        self.began = self.heard = now
        self.text, self.is_committed = '', False

    def answered(self, node: Node, peer: Peer, answer: Any) -> None:
        result = answer.result
        self._ended(self, result._replace(
            failure=printable(result.failure)[:MAX_MESSAGE],
            **{field: printable(getattr(result, field))[:MAX_NAME]
               for field in ('owner', 'pin', 'holder')}))

    def refused(self, node: Node, peer: Peer, error: Error) -> None:
        self.fail(printable(error.message)[:MAX_MESSAGE])

    def lost(self, node: Node, peer: Peer) -> None:
        self.fail('its admin node was lost')

    def fail(self, message: str) -> None:
        self._ended(self, NOT_SWEPT._replace(failure=message or 'refused'))


class BlobDeletion:
    """The PolicyPart.  It remembers nothing beyond its term, so a new primary begins with a round.
    """

    def __init__(self, node: Node, members: Members, tables: Tables, transactions: Transactions,
                 uptime: Uptime, notes: Notes, limits: CollectLimits) -> None:
        self._node, self._members, self._tables = node, members, tables
        self._transactions, self._uptime, self._limits = transactions, uptime, limits
        self._prefixes: dict[bytes, Prefix] = {}
        self._round: Round | None = None
        self._confirmed: dict[bytes, tuple[BucketRound, ...]] = {}      # by standby
        self._seen: Any = None          # the settings that the schedule is for
        self._packed = tables.in_force.last_pack
        self._turn = 0                  # after a failure, the next admin node is tried
        self._term = tables.term
        self._progress = Progress(notes, node.now)
        self._was_read_only = False
        self._has_lone_copy = tables.in_force.has_lone_copy()

    # -- events ---------------------------------------------------------------------------------
    def table_changed(self) -> None:
        table = self._tables.in_force
        settings = table.policies.blobs
        seen = settings._replace(generation=0, rounds=(), above=0, buckets=live_buckets(settings))
        if self._was_read_only or self._seen not in (None, seen):
            self._progress.restart(self._node.now)
        self._was_read_only = table.read_only
        if self._loses_a_copy(table) and self._round is not None and not self._round.is_committed:
            self._stop('a partition has only one readable copy left')
        self._has_lone_copy = table.has_lone_copy()
        if seen != self._seen:
            now, period = self._node.now, self._period() if self._seen else 0
            self._seen = seen
            for prefix in self._prefixes.values():
                prefix.due, prefix.pause = min(prefix.due, now + min(period, SETTLING)), 0.0
            first_due = now + min(period, IDLE)
            self._prefixes = {bucket.id: self._prefixes.get(bucket.id) or Prefix(first_due)
                              for bucket in seen.buckets}
            self._confirmed = {standby.cluster_id: self._confirmed.get(standby.cluster_id, ())
                               for standby in settings.standbys}
        if table.last_pack != self._packed:
            self._packed = table.last_pack
            for prefix in self._prefixes.values():
                if prefix.is_idle:
                    prefix.due = min(prefix.due, self._node.now + self._period())
        self._advance()

    def confirmed(self, standby: bytes, rounds: tuple[BucketRound, ...]) -> None:
        if standby in self._confirmed and rounds:
            self._confirmed[standby] = rounds

    def progressed(self, admin: Peer, packet: CollectProgress) -> None:
        round = self._round
        if round is not None and (admin, packet.key) == (round.admin, round.settings.generation):
            round.heard, round.text = self._node.now, printable(packet.text)[:MAX_NAME]

    def commit(self, packet: CommitRound) -> PartitionTable:
        """Return the table that commits the running round.  Raises Refused."""
        round, table = self._round, self._tables.newest
        if (round is None or round.admin is None or round.is_committed or table.read_only
                or packet.key != round.settings.generation
                or table.policies.blobs != round.settings or self._loses_a_copy(table)):
            raise refused('this round of deletion was stopped')
        settings, id = round.settings, round.bucket
        if not packet.forgets:
            settings = with_round(settings, id, packet.key)
        elif id == settings.current:
            raise refused('the current bucket cannot be forgotten')
        else:
            self._node.log('no blob is left in %s: the cluster no longer uses it', self._url(round))
            rounds = tuple([other for other in settings.rounds if other.bucket != id])
            buckets = tuple([other for other in settings.buckets if other.id != id])
            settings = settings._replace(rounds=rounds, buckets=buckets,
                                         standbys=settings.standbys if buckets else (),
                                         suspended=settings.suspended if buckets else '')
        policies = table.policies._replace(blobs=settings)
        if packet.has_twin:
            self._node.log('deletion is suspended: %s has %s', self._url(round), TWIN,
                           level=logging.WARNING)
            policies = suspend_deletion(policies, TWIN)
        round.settings, round.is_committed = policies.blobs, True
        return table.with_policies(policies)

    def ended(self, round: Round, result: Swept) -> None:
        if round is not self._round:
            return
        self._round, now = None, self._node.now
        prefix, period = self._prefixes.get(round.bucket, Prefix()), self._period()
        self._progress.round_ended(round.bucket, result, round.settings, now, self._has_lone_copy)
        if result.failure:
            assert round.admin is not None
            failure = 'on %s: %s' % (round.admin.id, result.failure)
            if failure != prefix.failure:
                self._node.log('a round of blob deletion has failed %s', failure,
                               level=logging.WARNING)
            self._turn += 1
            prefix.failures, prefix.failure = prefix.failures + 1, failure
            prefix.is_refused = result.is_refusal and prefix.failures >= len(self._admins())
            prefix.due = now + min(self._limits.longest_retry, min(
                period, self._limits.retry) * 2 ** min(prefix.failures - 1, 30))
        else:
            if result.deleted:
                self._node.log('%d unreferenced objects were deleted from %s', result.deleted,
                               self._url(round))
            prefix.failures, prefix.failure, prefix.is_refused = 0, '', False
            prefix.result, prefix.time = result, now
            prefix.pause = max(period, min(DUTY * (now - round.began), round.settings.grace),
                               min(2 * prefix.pause, IDLE) if prefix.is_idle else 0)
            prefix.due = now + prefix.pause
        self._advance()

    def give_up(self) -> None:
        self._stop('the term of the primary has ended')

    # -- decisions ------------------------------------------------------------------------------
    def _period(self) -> float:
        grace: int = self._tables.in_force.policies.blobs.grace
        return min(LONGEST, max(SHORTEST, grace / ROUNDS))

    def _loses_a_copy(self, table: PartitionTable) -> bool:
        """Return whether a worker may think that it reads several copies, while one stands in for
        the others."""
        return table.has_lone_copy() and not self._has_lone_copy

    def _admins(self) -> list[Peer]:
        return [peer for peer in self._members.admins.values() if not peer.silent]

    def _url(self, round: Round) -> str:
        bucket = bucket_of(round.settings, round.bucket)
        return url_of(bucket) if bucket else 'a previous bucket'

    def _advance(self) -> None:
        table, round, now = self._tables.newest, self._round, self._node.now
        if table.read_only:
            self._stop('this cluster is read-only')
            return
        if round is not None and _outdates(table.policies.blobs, round):
            self._stop('the settings have changed')
        elif round is not None and round.admin and now >= round.heard + self._limits.silence:
            self._node.send(round.admin, StopSweeping('the worker makes no progress'))
            round.fail('the worker has made no progress since %s' % utc(round.heard))
            return
        due = self._begin() if self._round is None else self._continue(self._round)
        if due < inf:
            self._term.set_timer(TIMER, due, self._advance)

    def _begin(self) -> float:
        """Begin a round if one is due.  Return the time of the next step."""
        node, table = self._node, self._tables.newest
        schedule = [(prefix.due, id) for id, prefix in self._prefixes.items()]
        due, bucket = min(schedule, default=(inf, b''))
        if due > node.now:
            return due
        if self._tables.pending or node.phase != ClusterState.RUNNING or not self._admins():
            return node.now + min(POLL, self._period())
        table = table.with_policies(table.policies._replace(
            blobs=table.policies.blobs._replace(generation=node.rnd.randint(1, MAX_ID))))
        self._round = Round(self, bucket, table, node.now)
        self._tables.write(table)
        return node.now + FIRST_POLL

    def _continue(self, round: Round) -> float:
        """Start the worker once nothing older is open.  Return the time of the next step."""
        node, admins = self._node, self._admins()
        if round.admin is None:
            if round.last is None and not self._is_older_open(round):
                round.last = self._transactions.last
            if round.last is None or not self._transactions.are_over(round.last) or not admins:
                return node.now + min(POLL, max(FIRST_POLL, node.now - round.began))
            round.admin = admins[self._turn % len(admins)]
            round.began = round.heard = node.now
            node.ask(round.admin, Sweep(
                round.settings.generation, round.bucket, self._uptime.total(),
                self._take_confirmations(round.bucket)), round)
        return round.heard + self._limits.silence

    def _take_confirmations(self, bucket: bytes) -> tuple[ConfirmedRound, ...]:
        """Pass each one on only once: a standby that is seeded again resets its pin."""
        found = []
        for standby, rounds in self._confirmed.items():
            found += [ConfirmedRound(standby, round.id) for round in rounds
                      if round.bucket == bucket][:1]
            self._confirmed[standby] = tuple([round for round in rounds if round.bucket != bucket])
        return tuple(found)

    def _laggards(self, round: Round) -> list[Peer]:
        return [client for client in self._members.clients.values()
                if client.data.taken < round.table]

    def _is_older_open(self, round: Round) -> bool:
        """Return whether a transaction of an earlier generation can still get a tid.  Those of a
        disconnected client or of an earlier term cannot: `finish` refuses them."""
        return bool(self._tables.in_force.key < round.table or self._laggards(round) or any(
            finish.table < round.table for _, finish, _ in self._transactions.parked.values()))

    def _stop(self, reason: str) -> None:
        round, self._round = self._round, None
        if round is not None and round.admin is not None:
            self._node.send(round.admin, StopSweeping(reason))

    def status(self) -> PolicyStatus | None:
        table, round, now = self._tables.in_force, self._round, self._node.now
        if not self._prefixes:
            return None
        activity = problem = ''
        due = min([prefix.due for prefix in self._prefixes.values()])
        if round is not None and round.admin is not None:
            activity = 'a round runs on %s since %s%s' % (round.admin.id, utc(round.began),
                                                          round.text and ': ' + round.text)
        elif round is not None and (laggards := self._laggards(round)):
            activity = 'a round waits since %s for an open transaction of %s' % (
                utc(round.began), self._members.describe(laggards[0].id))
            problem = activity if now - round.began > LONGEST else ''
        elif due > now:
            activity = 'next round at ' + utc(due)
        stalls = {id: self._progress.stall(id, prefix, table.policies.blobs.grace, now)
                  for id, prefix in self._prefixes.items() if not problem}
        return deletion_status.status(table, self._prefixes, stalls, activity, problem)


def _outdates(settings: BlobSettings, round: Round) -> bool:
    """Return whether these settings end the round.  After its commit, stopping leaves markers."""
    if is_forgotten(settings, round.bucket):
        return True
    if round.is_committed:
        return bool(settings.suspended and not round.settings.suspended)
    return settings != round.settings
