"""The steps of every copy, whatever its source, its target and its mode."""
import logging
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from tempfile import TemporaryDirectory
from typing import Any

from ..cluster.table.blob_settings import copy_notice
from ..cluster.table.incomplete import ACCEPT
from ..cluster.table.policies import KEEP_HISTORY, POLICIES
from ..copying.migration import Differ
from ..copying.sides import WAY_IN, SourcePacked
from ..copying.without_history import check_has_history
from ..copying.witness import Misread, Witness
from ..history.errors import Interrupted, MigrationError
from ..migrate.following import Following
from ..protocol.types import Incomplete
from .console import Console
from .plan import Plan, Verification
from .report import Preview, Report
from .sources.base import Source
from .staging import Staging, check_direction
from .targets.base import Target


class Job:
    """The source is open.  The target is opened only after the source has been surveyed."""

    def __init__(self, plan: Plan, source: Source, target: Target, console: Console) -> None:
        self._plan, self._source, self._target, self._console = plan, source, target, console
        self._staging = Staging(console)
        # Every prefix of a migration is a consistent database.  That is not true of other copies.
        self._is_migration = plan.history and source.is_live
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
        source, target = self._source, self._target
        spool = opened.enter_context(TemporaryDirectory(prefix=self._console.program + '-'))
        source.survey(spool, target)
        opened.enter_context(target.open(spool))
        opened.enter_context(source.admitting(target))
        if self._plan.dry_run:
            return Preview(self._staging.preview(source, target))
        self._guard()
        self._console.stop.listen()     # before this, there is nothing to end in good order

        transfer = source.transfer_to(target, partial(target.mark, self._mark))
        opened.enter_context(transfer)
        witness = self._witness(transfer, opened)
        with self._explaining(transfer), source.transferring(target):
            if self._plan.follow:
                self._follow(transfer, witness)
            else:
                transfer.transfer(self._plan.quick)
                self._verify(transfer, witness)
            self._adopt_facts(transfer)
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

    def _guard(self) -> None:
        """Refuse a target that holds other data, or erase a staging copy, and warn."""
        source, target, plan = self._source, self._target, self._plan
        if plan.refresh:
            self._staging.prepare(source, target)
        elif target.is_cluster:
            check_direction(source.identity(), target.side)
        source.begin(target)
        if plan.history:
            check_has_history(source, target.side, source.first_from)
        target.check()
        self._warn()

    def _warn(self) -> None:
        plan, side, notify = self._plan, self._target.side, self._console.notify
        policies = side.facts().policies
        if self._is_incomplete and self._target.is_cluster:
            notify('the %s will count as unfinished. %s' % (self._source.noun, ACCEPT))
        if (self._is_migration and not plan.refresh and policies
                and POLICIES[KEEP_HISTORY].active(policies) is not None):
            notify('keep-history is set in %s, which will pack this copy a minute after this'
                   ' command ends. A later run may then be unable to continue it: run `neoctl set'
                   ' keep-history all` until the migration is complete' % side.name)
        if plan.blobs and not plan.standby:
            if notice := copy_notice(self._source.facts().policies, policies, side.name):
                notify(notice)
        if plan.follow:                 # the report comes only when the site is down
            for text in self._source.left_behind():
                notify(text)

    def _witness(self, transfer: Any, opened: ExitStack) -> Witness | None:
        plan, target = self._plan, self._target
        reader = None if plan.verification is Verification.NONE else self._source.reader()
        if reader is None:
            return None
        opened.enter_context(closing(reader))
        with_data = plan.verification is Verification.FULL
        is_trusted = plan.quick and not (plan.follow or with_data or target.is_unfinished())
        witness = Witness(reader, target.reader(), (self._source.name, target.side.name), with_data,
                          self._console.progress, lambda: transfer.stop(),
                          since=target.side.last_tid() if is_trusted else 0)
        transfer.watch(witness.note)
        return witness

    # -- the copy ---------------------------------------------------------------------------------
    def _verify(self, transfer: Any, witness: Witness | None) -> None:
        if self._plan.verification is Verification.READ_BACK:
            transfer.check()
        transfer.check_alone()
        if self._plan.verification is Verification.FULL:
            transfer.verify()
        if witness is not None:
            if not transfer.skipped:    # otherwise, the report says what was not compared
                witness.distrust()
            witness.check(transfer.last)

    def _follow(self, transfer: Any, witness: Witness | None) -> None:
        # It calls a file truncated whenever a transaction is being written.
        logging.getLogger('ZODB.FileStorage').setLevel(logging.ERROR)
        transfer.carry_facts()
        Following(transfer, self._console.unavailable, witness,
                  partial(self._adopt_facts, transfer)).run()
        self._console.notify('later commits are not copied. If an application still uses the'
                             ' source, stop it, and run the same command again')

    def _adopt_facts(self, transfer: Any) -> None:
        transfer.finish(self._source.unmarked_pack(transfer.last))

    def _unmark(self, transfer: Any) -> None:
        target, plan = self._target, self._plan
        if self._source.is_live:
            self._check_completeness()
        if not (plan.history or transfer.last):
            return
        if self._is_incomplete:
            target.mark(self._mark)
        else:
            target.unmark(self._mark, transfer.last)
            if plan.refresh and self._is_migration:
                target.unmark(Incomplete.RESTORE, transfer.last)
        if plan.refresh or not self._is_migration:
            for text in target.suspensions():
                self._console.notify(text)

    @contextmanager
    def _explaining(self, transfer: Any) -> Iterator[None]:
        """Say what the operator can do about an error."""
        side = self._target.side
        try:
            yield
        except Misread as error:
            self._target.mark(self._mark)       # an earlier run may have removed the mark
            way_in = '. ' + WAY_IN if self._source.has_file else ''
            raise Misread('%s, so the source is probably damaged%s. Do not use this copy: begin'
                          ' again with %s' % (error, way_in, side.replacement)) from error
        except SourcePacked as error:
            if self._is_migration and self._target.may_follow and not self._plan.follow:
                raise MigrationError('%s, with --follow' % error) from error
            raise
        except Differ as error:
            if not (self._is_migration and self._target.is_cluster):
                raise
            advice = ''
            if self._target.may_follow and not self._plan.follow:
                advice = (' If the source was packed, or keeps no history, --follow continues the'
                          ' copy instead.')
            raise Differ('%s.%s If an application has used the cluster, see "If Zope was started'
                         ' too early" in docs/migration.md' % (error, advice)) from error
        except Interrupted:
            if not self._is_migration:
                raise MigrationError('interrupted: %s is incomplete. To resume, run %s'
                                     % (side.name, self._source.to_resume))
            if not transfer.last:
                raise MigrationError('interrupted before anything was copied')
            raise MigrationError('interrupted. Everything up to transaction %#018x is in %s. To'
                                 ' resume, run the same command' % (transfer.last, side.name))

    # -- the outcome ------------------------------------------------------------------------------
    def _counts_as_backup(self) -> bool:
        return self._is_migration and self._target.is_file and not self._is_incomplete

    def _report(self, transfer: Any, witness: Witness | None) -> Report:
        source, side = self._source, self._target.side
        return Report(
            source=source.name, target=side.name, last=transfer.last, transactions=transfer.total,
            is_target_a_cluster=self._target.is_cluster,
            state=None if self._plan.history else transfer.description(),
            is_incomplete=self._is_incomplete, has_placeholders=source.facts().placeholders,
            skipped=transfer.skipped, unread=0 if transfer.checked else transfer.copied,
            unchecked=witness.unchecked() if witness else [],
            source_counts=str(transfer.source_counts),
            target_counts=str(transfer.destination_counts),
            keeps_history=side.keeps_history, has_surplus=transfer.has_surplus,
            dropped=transfer.dropped, shortened=side.shortened,
            superseded=source.side.superseded, lost_blobs=source.side.lost,
            left_behind=source.left_behind())
