"""The steps of every copy, whatever its source, its target and its mode.  A refused copy changes
no data, and a target loses its mark only after it was verified (docs/design/migration.md)."""
import logging
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial

from ..cli.console import Console
from ..client.blobs.temporary_directory import spool_directory
from ..cluster.table.blob_settings import copy_notice
from ..cluster.table.incomplete import ACCEPT
from ..cluster.table.policies import KEEP_HISTORY, POLICIES
from ..history.errors import Interrupted, MigrationError, writing
from ..protocol.types import Incomplete
from .endpoints import Destination, Source, Target
from .errors import WAY_IN, Differ, SourcePacked, reading
from .kinds import transfer_between
from .plan import Verification
from .report import Preview, Report
from .staging import Staging, check_direction
from .stale_copies import is_stale
from .transfers.base import Transfer
from .transfers.following import Following
from .transfers.history import HistoryCopy
from .transfers.state import check_has_history
from .transfers.witness import Misread, Witness


class Job:
    """The source is open.  A target is created only after the source has been surveyed."""

    _target: Target             # during an attempt

    def __init__(self, source: Source, destination: Destination, console: Console) -> None:
        self._plan = source.plan
        self._source = source
        self._destination = destination
        self._console = console
        self._staging = Staging(console)
        # Every prefix of a migration is a consistent database.  That is not true of other copies.
        self._is_migration = self._plan.history and source.is_live
        self._mark = Incomplete.MIGRATION if self._is_migration else Incomplete.RESTORE
        self._is_incomplete = False

    def run(self) -> Report | Preview:
        began = time.monotonic()
        self._check_completeness()
        while True:
            try:
                with ExitStack() as opened:
                    outcome = self._attempt(opened)
                break
            except MigrationError as error:
                if not (self._staging.starts_over(error) or self._source.recover(error)):
                    raise
        if isinstance(outcome, Report) and self._counts_as_backup():
            self._source.note_backup(outcome.last, time.monotonic() - began)
        return outcome

    def _attempt(self, opened: ExitStack) -> Report | Preview:
        source = self._source
        spool = opened.enter_context(spool_directory())
        if self._plan.hands_over and self._destination.is_cluster:
            # The survey may fail, or be interrupted, and a backend must not start after that.
            with closing(self._destination.open(spool)) as cluster:
                check_has_history(source, cluster)
                self._close_stale_copy(cluster)
        source.survey(spool, self._destination)
        target = self._target = self._open_target(spool, opened)
        opened.enter_context(source.admitting(target))
        if self._plan.dry_run:
            return Preview(self._staging.preview(source, target))
        self._guard()
        self._console.stop.listen()     # before this, there is nothing to end in good order

        mark = partial(target.mark, self._mark)
        transfer = transfer_between(source, target, spool, self._console, mark)
        opened.enter_context(transfer)
        witness = self._witness(transfer, opened)
        with self._explaining(transfer), source.transferring(target):
            if self._plan.follow:
                self._follow(transfer, witness)
            elif self._continues_like_follow():
                self._following(transfer, witness).run_once()
            else:
                transfer.transfer(self._plan.quick)
                self._verify(transfer, witness)
            self._adopt_facts(transfer)
            if self._plan.hands_over:
                self._check_handover(transfer)
            self._unmark(transfer)
        return self._report(transfer, witness)

    # -- before the first write -------------------------------------------------------------------
    def _check_completeness(self) -> None:
        gap = None if self._is_incomplete else self._source.gap()
        if gap is not None:
            if self._plan.refresh or self._plan.standby:
                raise MigrationError(gap.refusal)
            self._console.notify(gap.warning)
            self._is_incomplete = True

    def _open_target(self, spool: str, opened: ExitStack) -> Target:
        if self._destination.name is not None:
            opened.enter_context(writing(self._destination.name))       # closing writes, too
        return opened.enter_context(closing(self._destination.open(spool)))

    def _guard(self) -> None:
        """Refuse a target that holds other data, or erase a staging copy, and warn."""
        source = self._source
        target = self._target
        if self._plan.refresh:
            self._staging.prepare(source, target)
        else:
            check_direction(source, target)
        source.begin(target)
        if self._plan.history:
            check_has_history(source, target)
        target.check()
        self._close_stale_copy(target)
        if self._plan.hands_over and self._plan.follow:
            if obstacle := source.writers():    # otherwise, this shows only when the site is down
                self._console.notify('before you switch: ' + obstacle)
        self._warn()

    def _close_stale_copy(self, target: Target) -> None:
        """Mark a finished copy as soon as it is known to lack commits, whatever this run does."""
        if not (self._is_migration and target.is_cluster) or self._plan.refresh:
            return
        if not target.is_unfinished() and is_stale(self._source, target):
            target.mark(self._mark)

    def _warn(self) -> None:
        plan = self._plan
        target = self._target
        notify = self._console.notify
        policies = target.facts().policies
        if self._is_incomplete and target.is_cluster:
            notify('the %s will count as unfinished. %s' % (self._source.noun, ACCEPT))
        if self._is_migration and target.is_cluster and not self._source.keeps_history:
            notify(_history_notice(self._source, target))
        if plan.blobs and not plan.standby:
            if notice := copy_notice(self._source.facts().policies, policies, target.name,
                                     is_staging=plan.refresh):
                notify(notice)
        if not (plan.history or plan.refresh) and self._source.is_backend_file:
            notify('later commits are not copied, and --no-history does not check for writers.'
                   ' Switch only if all backends were read-only or stopped during this command')
        if plan.follow:                 # the report comes only when the site is down
            for text in self._source.left_behind():
                notify(text)

    def _witness(self, transfer: Transfer, opened: ExitStack) -> Witness | None:
        plan = self._plan
        target = self._target
        reader = None if plan.verification is Verification.NONE else self._source.reader()
        if reader is None:
            return None
        opened.enter_context(closing(reader))
        with_data = plan.verification is Verification.FULL
        is_trusted = plan.quick and not (plan.follow or with_data or target.is_unfinished())
        copy_reader = target.reader(may_list_deleted=reader.has_headers)
        witness = Witness(reader, copy_reader, (self._source.name, target.name), with_data,
                          self._console.progress, lambda: transfer.stop(),
                          since=target.last_tid() if is_trusted else 0)
        transfer.watch(witness.note)
        return witness

    # -- the copy ---------------------------------------------------------------------------------
    def _verify(self, transfer: Transfer, witness: Witness | None) -> None:
        if self._plan.verification is Verification.READ_BACK:
            transfer.check()
        transfer.check_alone()
        if self._plan.verification is Verification.FULL:
            transfer.verify()
        if witness is not None:
            if not transfer.skipped:    # otherwise, the report says what was not compared
                witness.distrust()
            witness.check(transfer.last)

    def _continues_like_follow(self) -> bool:
        """Return whether to accept an earlier run of which the source has since removed revisions.
        A site that moves is in use between two runs, and is packed, or keeps no history."""
        plan = self._plan
        return (plan.hands_over and plan.history and self._target.may_follow
                and plan.verification is not Verification.FULL)

    def _follow(self, transfer: Transfer, witness: Witness | None) -> None:
        self._following(transfer, witness).run()
        if not self._plan.hands_over:
            self._console.notify('later commits are not copied. If an application still uses the'
                                 ' source, stop it, and run the same command again')

    def _following(self, transfer: Transfer, witness: Witness | None) -> Following:
        assert isinstance(transfer, HistoryCopy)
        # It calls a file truncated whenever a transaction is being written.
        logging.getLogger('ZODB.FileStorage').setLevel(logging.ERROR)
        transfer.carry_facts()
        return Following(transfer, self._console.notify, witness,
                         partial(self._adopt_facts, transfer))

    def _adopt_facts(self, transfer: Transfer) -> None:
        transfer.finish(self._source.unmarked_pack(transfer.last))

    def _check_handover(self, transfer: Transfer) -> None:
        """Keep the copy incomplete, and so closed to the backends, while the site could fork."""
        source = self._source
        # In this order: a writer may commit, and then exit.
        obstacle = source.writers()
        if not obstacle and self._is_behind(transfer):
            obstacle = '%s has new transactions. Stop whatever writes to it' % source.name
        if not obstacle:
            if warning := source.unseen_writers():
                self._console.notify(warning)
            return
        if transfer.last:
            self._target.mark(self._mark)       # an earlier run may have removed the mark
        raise MigrationError('the data so far is in %s. Do not switch yet: %s. Then run the same'
                             ' command again, which copies the rest'
                             % (self._target.name, obstacle))

    def _is_behind(self, transfer: Transfer) -> bool:
        with reading(self._source.name):
            self._source.sync()
            return next(self._source.tids(transfer.last + 1), None) is not None

    def _unmark(self, transfer: Transfer) -> None:
        plan = self._plan
        target = self._target
        if self._source.is_live:
            self._check_completeness()
        if not (plan.history or transfer.last):
            return
        if self._is_incomplete:
            # A second mark would begin another restore, and so remove the record of this one.
            if self._source.is_live or not target.is_unfinished():
                target.mark(self._mark)
        else:
            target.unmark(self._mark, transfer.last)
            if plan.refresh and self._is_migration:
                target.unmark(Incomplete.RESTORE, transfer.last)
        if plan.refresh or not self._is_migration:
            for text in target.suspensions():
                self._console.notify(text)

    @contextmanager
    def _explaining(self, transfer: Transfer) -> Iterator[None]:
        """Say what the operator can do about an error."""
        target = self._target
        could_follow = self._is_migration and target.may_follow and not self._plan.follow
        could_follow = could_follow and not self._continues_like_follow()
        try:
            yield
        except Misread as error:
            target.mark(self._mark)     # an earlier run may have removed the mark
            way_in = '. ' + WAY_IN if self._source.has_file else ''
            raise Misread('%s, so the source is probably damaged%s. Do not use this copy: begin'
                          ' again with %s' % (error, way_in, target.replacement)) from error
        except SourcePacked as error:
            if could_follow:
                raise MigrationError('%s, with --follow' % error) from error
            raise
        except Differ as error:
            if not (self._is_migration and target.is_cluster):
                raise
            advice = ''
            if could_follow:
                advice = (' If the source was packed, or keeps no history, --follow continues the'
                          ' copy instead.')
            if target.is_unfinished() and target.replacement not in str(error):
                advice += (' If this is the right source, and the copy cannot be continued, begin'
                           ' again with %s.' % target.replacement)
            raise Differ('%s.%s If an application has used the cluster, see "If Zope was started'
                         ' too early" in docs/migration.md' % (error, advice)) from error
        except Interrupted:
            if not self._is_migration:
                raise MigrationError('interrupted: %s is incomplete. To resume, run %s'
                                     % (target.name, self._source.to_resume))
            if not transfer.last:
                raise MigrationError('interrupted before anything was copied')
            raise MigrationError('interrupted. Everything up to transaction %#018x is in %s. To'
                                 ' resume, run the same command' % (transfer.last, target.name))

    # -- the outcome ------------------------------------------------------------------------------
    def _counts_as_backup(self) -> bool:
        return self._is_migration and self._target.is_file and not self._is_incomplete

    def _report(self, transfer: Transfer, witness: Witness | None) -> Report:
        source = self._source
        target = self._target
        return Report(
            source=source.name, target=target.name, is_target_a_cluster=target.is_cluster,
            last=transfer.last, transactions=transfer.total, state=transfer.description(),
            is_incomplete=self._is_incomplete, has_placeholders=source.facts().placeholders,
            skipped=transfer.skipped, unread=0 if transfer.checked else transfer.copied,
            unchecked=witness.unchecked() if witness else [],
            source_counts=str(transfer.source_counts), target_counts=str(transfer.target_counts),
            keeps_history=target.keeps_history, has_surplus=transfer.has_surplus,
            dropped=transfer.dropped, shortened=target.shortened(),
            superseded=source.superseded, lost_blobs=source.lost_blobs,
            left_behind=source.left_behind())


def _history_notice(source: Source, target: Target) -> str:
    """Return what it means that a cluster takes over from a source without history."""
    policies = target.facts().policies
    policy = POLICIES[KEEP_HISTORY]
    kept = policy.of(policies) if policies else None
    outcome = 'so the database grows with each edit'
    if kept is not None:
        outcome = 'with a limit of ' + policy.text(kept)
    return ('%s keeps no history, but NEO will, %s. To choose a limit, set NEO_KEEP_HISTORY for its'
            ' container, or run `neoctl set keep-history 7d` once the site runs on NEO'
            % (source.name, outcome))
