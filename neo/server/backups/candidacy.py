"""How the backup job becomes the writer: it looks, reports the verdict, and acts on it."""
import time
from contextlib import suppress

from ...cluster.writer_claims import ALIVE
from ...local.forked import Channel
from ...protocol.packets import DescribeCluster
from ...protocol.types import TurnRequest
from ...runtime.ask import NoAnswer
from ..own_cluster import OwnCluster
from ..volume import Volume
from .backup_place import FAILURES, BackupPlace
from .lookout import Lookout
from .old_backup_watch import OldBackupWatch
from .old_backups import OldBackups
from .right_to_write import (BEAT, Data, Decision, Facts, Record, Turn, Verdict, decide, is_own,
                             was_writer)
from .unsaved import Unsaved
from .writer import Superseded

ASK_AGAIN = 3.0                 # seconds between two requests for another member's turn
LONGEST_WATCH = 2 * BEAT        # … and between two looks, each of which renews the turn
LOOK_AGAIN = 300.0              # … between two looks at a bucket that this cluster may not write
LOOK_FOR_FILES = 60.0           # … or that has lost its files
MOST_UNANSWERED = 5             # attempts in a row, each of which has found the cluster running
WITH_RIGHT = Verdict.WRITE, Verdict.TAKE_OVER, Verdict.WAIT


class Candidacy:
    """`channel` leads to the supervisor.  The methods raise FAILURES."""

    def __init__(self, site: BackupPlace, volume: Volume, cluster: OwnCluster,
                 channel: Channel) -> None:
        self.lookout = Lookout(site, volume, cluster)
        self.unsaved = Unsaved(cluster, channel)
        self._old_backups = OldBackupWatch(site.backups, OldBackups(volume.path, site.place))
        self._site = site
        self._writer = site.writer
        self._volume = volume
        self._cluster = cluster
        self._channel = channel
        self._was_emptied = False
        self._last_saved = 0            # when this job began, as far as it knows

    def become_writer(self) -> Record:
        """Wait until this member writes the backup, and return its first record."""
        self._report_record()
        self._report_first_impression()
        self._admit_early()
        unanswered = 0
        while True:
            try:
                if record := self._attempt():
                    return record
                unanswered = 0
            except Superseded:          # the next look shows by whom
                pass
            except NoAnswer:            # the cluster has stopped again, or elects a primary
                unanswered += 1
                if unanswered == MOST_UNANSWERED:
                    raise
                time.sleep(1)

    def _report_record(self) -> None:
        """The time for which the server has watched the record shortens the wait of a restore."""
        self._channel.send(record=self.lookout.record, record_since=self.lookout.since)

    def _report_first_impression(self) -> None:
        """Say what the volume alone can tell: its cluster may never start."""
        record = self.lookout.record
        claim = self._writer.claims.of(record.site) if record else None
        if self._volume.awaits_restore:
            if self._site.latest_cluster() is not None:
                self._channel.send(verdict=Verdict.FOREIGN.name, problem='')
            elif record is None:
                self.unsaved.begin(self._last_saved)
                self._channel.send(verdict=Verdict.WAIT.name, is_free=True)
        elif claim and was_writer(claim) and claim.token and not is_own(claim, record):
            self._channel.send(is_suspect=True)
            self._wait_for_cluster()
            if self._writer.is_own(record):     # another member has continued the backup
                self._channel.send(is_suspect=False)

    def _admit_early(self) -> None:
        """A whole look takes many requests.  The usual restart need not wait for it, but a cluster
        that seems to be behind the backup waits however long that takes."""
        record = self.lookout.record
        if self._volume.awaits_restore:
            return
        last_saved = None
        with suppress(*FAILURES):       # the look reports that
            last_saved = self._last_saved = self._site.backups.last_tid()
        description = self._wait_for_cluster()
        has_reached_it = last_saved is not None and last_saved <= description.last_tid
        if last_saved is not None and not has_reached_it:
            self._channel.send(is_suspect=True)
        # Asking the primary takes longer than reading the volume.
        is_known = record is not None and is_own(self._writer.claims.of(record.site), record)
        if has_reached_it and (is_known or self._writer.is_own(record)):
            self.unsaved.begin(self._last_saved)
            self._channel.send(is_up_to_date=True)

    def _attempt(self) -> Record | None:
        files_before = self.lookout.files
        facts = self.lookout.look(self._wait_for_cluster())
        self._report_record()
        decision = decide(facts)
        self._was_emptied |= decision.verdict is Verdict.EMPTIED
        is_standing_by = facts.turn is Turn.OTHER       # then new files may be the writer's own
        if self._was_emptied and self.lookout.files != files_before and not is_standing_by:
            time.sleep(BEAT)            # the files are still arriving from the off-site copy
            return None
        if decision.verdict in WITH_RIGHT and not is_standing_by:
            self.unsaved.begin(self._last_saved)
        elif decision.verdict is not Verdict.UNDECIDED:
            self.unsaved.end()
        self._report(facts, decision.verdict)
        key = self._writer.key_of_turn(facts.record)
        if decision.claim is not None:
            self._writer.note_verdict(key, decision.claim)
        if self.lookout.error is not None:
            with suppress(*FAILURES):
                self._show_life()
            raise self.lookout.error
        if decision.verdict in WITH_RIGHT:
            self._volume.end_unchecked()
            self._old_backups.follow(self.lookout.location)

        if decision.verdict is Verdict.TAKE_OVER:
            return self._writer.beat(self._writer.take_over(facts.record, TurnRequest.ASK))
        if decision.verdict is Verdict.WRITE:
            assert facts.record is not None
            return self._writer.beat(facts.record)
        self._wait(facts, decision, key)
        return None

    def _wait_for_cluster(self) -> DescribeCluster.Answer:
        def report() -> None:
            self._channel.send(awaits_cluster=True)

        while not (description := self._cluster.wait_running(BEAT, on_starting=report)):
            self._show_life()
        return description

    def _show_life(self) -> None:
        """A writer that cannot back up still keeps other clusters out, unless another member may
        take its place."""
        if self._writer.claims.is_wanted:
            return
        record = self._writer.read()
        if record and is_own(self._writer.claims.of(record.site), record):
            with suppress(Superseded):
                self._writer.touch(record, record.has_stopped)

    def _report(self, facts: Facts, verdict: Verdict) -> None:
        # If the data cannot be read, that is the problem, unless the record says enough.
        is_unknown = facts.data is Data.UNKNOWN and verdict is not Verdict.OUTDATED
        if verdict is Verdict.UNDECIDED or is_unknown:
            return
        if verdict in WITH_RIGHT and facts.record:
            self.report_directory(facts.record)
        if verdict in WITH_RIGHT:
            self._channel.send(verdict=verdict.name, is_free=facts.data is Data.NO_SITE,
                               has_site=not facts.is_new)
        else:
            self._channel.send(verdict=verdict.name, problem='')

    def report_directory(self, record: Record) -> None:
        """Members compare this: equal paths may be different disks."""
        if not self._site.backups.is_bucket:
            self._channel.send(directory=record.site)

    def _wait(self, facts: Facts, decision: Decision, key: str) -> None:
        record = facts.record
        if decision.verdict is Verdict.WAIT and facts.turn is Turn.OTHER and record:
            self._stand_by(facts, record, key)
        elif decision.wait:
            self._writer.stays(record, min(decision.wait, LONGEST_WATCH))
        elif decision.verdict is Verdict.UNDECIDED:
            time.sleep(ASK_AGAIN)
        else:
            # Another member may have the real place.
            self._writer.claims.ask(key, TurnRequest.RELEASE)
            self._wait_for_news(facts, decision.verdict, key)

    def _wait_for_news(self, facts: Facts, verdict: Verdict, key: str) -> None:
        """Such a verdict can last for weeks, and each look costs a bucket ten listings."""
        seconds = LOOK_AGAIN
        if verdict is Verdict.EMPTIED:
            seconds = LOOK_FOR_FILES
        elif facts.data is Data.NO_SITE or verdict is Verdict.WATCH:
            seconds = BEAT
        if not self._site.backups.is_bucket:
            seconds = BEAT
        claims = self._writer.claims
        known = claims.noted, claims.is_serving
        claim = claims.of(key)
        has_yet_to_see_a_write = claim is not None and was_writer(claim) and claim.rival != ALIVE
        for beat in range(1, int(seconds / BEAT)):
            time.sleep(BEAT)
            claims.ask(key, TurnRequest.NONE)
            if (claims.noted, claims.is_serving) != known:
                return
            # A living writer shows at the first beats.  Later, a listing each minute is enough.
            is_due = has_yet_to_see_a_write and (beat < 3 or beat % 6 == 0)
            if is_due and self._writer.read() != facts.record:
                return
        time.sleep(BEAT)

    def _stand_by(self, facts: Facts, record: Record, key: str) -> None:
        """Wait for the turn.  That costs the store no request."""
        claims = self._writer.claims
        self._channel.send(problem='', is_settled=True)
        if facts.data in (Data.NO_SITE, Data.NOT_BEGUN):
            time.sleep(BEAT)            # this member has yet to see the backup's first file
            return
        self.lookout.remember_backup(record)
        while claims.turn is Turn.OTHER and claims.holder:
            time.sleep(ASK_AGAIN)
            with suppress(NoAnswer):
                claims.ask(key, TurnRequest.NONE)
