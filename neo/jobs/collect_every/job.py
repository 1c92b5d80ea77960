"""One run of the worker.  It never advances the pack time, so it removes no history."""
import logging
from collections.abc import Callable
from typing import Any

from ZODB.POSException import POSError

from ...client.exception import NoObject, NoRevision
from ...client.internals import Internals
from ...client.load.reads import stored
from ...client.packing import candidates
from ...client.packing.pack import Packer, temporary_files, turn_to_pack
from ...client.packing.unattended import Chunks, Sparing, Unattended
from ...client.packing.unreadable import ROOT, UNLINK, UnknownFormat
from ...client.session.log import LOGGER
from ...cluster.table.collecting import nothing_removed
from ...protocol.packets import Collect, FetchCandidates, KeepCandidates
from ...protocol.types import MAX_ID, Candidates, Collected, Outcome
from .candidate_lists import Exchange
from .unreadable_references import Opaque, check_root, references

OPAQUE = ('only the application can read references, so only old revisions are removed. Call'
          ' db.pack() with the days of keep-history in the application instead, and run'
          ' `neoctl set collect-every never`')
ONE_OPAQUE = ('object %#x cannot be read, and object %#x refers to it. If the application cannot'
              ' load it either, %s. Otherwise %s')
CHANGED = 'the settings or the timeline of the cluster have changed'
NO_ROOT = 'the database has no root object, so only old revisions are removed'


class NoRoot(Exception):
    """Everything would count as garbage."""


class Job(Packer):
    """`report(text, records)` receives the progress: the last message, and a count."""

    def __init__(self, cluster: Internals, order: Collect,
                 report: Callable[[str, int], None]) -> None:
        super().__init__(cluster.access, cluster.history, self._said)
        self._cluster = cluster
        self._job, self._report_progress = order, report
        self._text, self._count = '', 0

    def carry_out(self) -> Collected:
        """Return the result, also of a failure."""
        try:
            self._access.ready()
            with (turn_to_pack(self._access), temporary_files(),
                  self._access.hold(self._history.table().packed) as self._hold):
                return self._carry_out(self._history.table().packed)
        except NoRoot:
            return nothing_removed(Outcome.IMPOSSIBLE, NO_ROOT)
        except (UnknownFormat, Opaque) as error:
            LOGGER.warning('%s', error)
            if isinstance(error, Opaque) or error.referrer is None:
                return nothing_removed(Outcome.IMPOSSIBLE, OPAQUE)
            return nothing_removed(Outcome.IMPOSSIBLE,
                                   ONE_OPAQUE % (error.oid, error.referrer, UNLINK, OPAQUE))
        except POSError as error:       # also ReadOnlyError, after a switchover
            return nothing_removed(Outcome.FAILED, str(error))

    def _carry_out(self, tid: int) -> Collected:
        table = self._history.table()
        if table.read_only or table.restoring or not tid:
            return nothing_removed(Outcome.FAILED, CHANGED)
        result = nothing_removed(Outcome.DONE)._replace(tid=tid)
        if self._job.objects:
            result = self._collect_objects(tid, result)
        elif self._job.resumes or self._history.has_chunks():
            collector = self._chunk_collector()
            garbage = self._collect_unattended(collector, tid)
            if collector.hindrance and (self._history.has_chunks() or not collector.restored_all):
                return nothing_removed(Outcome.FAILED, collector.hindrance)
            result = result._replace(chunks=garbage.objects)
        return result._replace(has_chunks=self._history.has_chunks())

    def _collect_objects(self, tid: int, result: Collected) -> Collected:
        self._check_root()
        job, past = self._job, self._access.core.past
        history = past[0]
        earlier = self._cluster.run(Exchange, FetchCandidates(job.candidates))
        if earlier is not None and earlier.history != history:
            earlier = None
        collector = self._object_collector()
        if job.are_ripe and collector.past == past:
            collector.ripe = earlier
        garbage = self._collect_unattended(collector, tid)
        if garbage is None or collector.past != past:
            return nothing_removed(Outcome.FAILED, CHANGED)
        kept, oids = Candidates(job.key, history, tid, b''), collector.remaining()
        if earlier is not None and not job.are_ripe:
            # They keep their age, except those that are referenced again.  New ones must wait.
            listed = candidates.Cursor(candidates.decode(earlier.oids))
            kept, oids = earlier, (oid for oid in oids if oid in listed)
        data, count = candidates.encode(oids)
        self._cluster.run(Exchange, KeepCandidates(kept._replace(oids=data)))
        return result._replace(
            objects=collector.objects, bytes=collector.bytes, spared=collector.spared,
            chunks=collector.chunks, candidates=kept.key if count else 0,
            message=collector.hindrance)

    def _collect_unattended(self, collector: Unattended, tid: int) -> Any:
        collector.hold = self._hold
        collector.on_progress = self._counted
        return self._collect_with(collector, tid, False)

    # -- what the simulation replaces -------------------------------------------------------------
    def _chunk_collector(self) -> Unattended:
        return Chunks(self._access, self._history, self._say)

    def _object_collector(self) -> Sparing:
        return Sparing(self._access, self._history, references, self._say)

    def _check_root(self) -> None:
        try:
            tid, _, *record, _ = self._access.repeat(stored, ROOT, MAX_ID)
        except (NoObject, NoRevision):
            raise NoRoot from None
        try:
            check_root(self._history.decode(*record, ROOT, tid))
        except Opaque as error:
            raise Opaque('cannot read the root object: %s' % error) from None

    # -- progress ---------------------------------------------------------------------------------
    def _said(self, level: int, message: str) -> None:
        if level >= logging.INFO:
            self._text = message.removeprefix('pack: ')
            self._report_progress(self._text, self._count)

    def _counted(self, count: int) -> None:
        self._count = max(self._count, count)
