"""`neoctl restore` within the backup job: chooses the kind of restore and its backup, runs it, and
explains its failures.  Questions reach the operator through cli/job_pipe.py."""
import logging
import shlex
import sys
import time
from argparse import Namespace
from contextlib import suppress
from dataclasses import replace

from transaction.interfaces import TransientError
from ZODB.POSException import POSError

from ..backup.access import Access
from ..backup.source.connector import Connector
from ..backup.source.source import State
from ..cli.console import Console, Stop
from ..cli.identity import portrait
from ..cli.job_pipe import NeedsOperator, ask
from ..cli.progress import Progress
from ..client.exception import StorageClosed
from ..cluster.formatting import printable
from ..cluster.ids import tid_text
from ..commands.base.connection import connection_by_file, settings_by_file
from ..configuration.client_options import complete_client, connection_settings, credentials
from ..configuration.conf_syntax import UsageError
from ..copying.patience import IF_DAMAGED, SEE_LOGS, GaveUp, Patience
from ..copying.plan import Plan as CopyOptions
from ..history.errors import Interrupted, MigrationError, reason
from ..protocol.packets import DescribeCluster
from ..runtime.system.logs import configure_command
from .advice import offer_text
from .backups import Backups
from .catalog import Point
from .copier import Copier
from .generations import Generations
from .in_place.cluster_checks import is_corrupt
from .in_place.steps import InPlaceRestore, Site
from .new_cluster import NewCluster
from .outage import Watch
from .overview import listing
from .procedure import Plan, execute, plan
from .recovery import NO_CLUSTER
from .resolve import Offer, Request


class RestoreDialog:
    """`options` are those of the backup job.  It also supplies the commands that advice names."""

    listing = '--dry-run'

    def __init__(self, options: Namespace) -> None:
        configure_command(logging.StreamHandler())
        self._options = options
        self._location: str = options.url.rstrip('/')
        self._admin = connection_by_file(options.file)
        client = settings_by_file(options.file)
        complete_client(client, writes=not options.dry_run)
        self._connect = Connector(client.cluster, client.masters, credentials(client))
        settings = connection_settings(client, 'admin', {}, 'upstream-cluster')
        self._has_other_site = bool(settings.value('upstream-cluster', str))

        self._console = Console('neobackup', Progress(sys.stderr), Stop(), self.show, self.show,
                                self._unavailable, _refuse)
        self._patience = Patience(self._console.progress)
        self._watch = Watch(connection_by_file(options.file), self._console.progress,
                            self._connect.interrupt, self._check_worth_waiting)
        self._backups = Backups(Access(options.encryption_key), self._console, state=self._state)
        self._copier = Copier(
            Request(options.at, options.branch),
            CopyOptions(history=not options.no_history, lost_blobs=options.lost_blobs),
            self._backups, self, self._console, options.lost_store)

    def close(self) -> None:
        self._backups.close()

    def _state(self) -> State | None:
        with suppress(StorageClosed):   # between two attempts
            return self._connect.state()
        return None

    def run(self) -> None:
        if self._options.in_place:
            self._in_place()
        else:
            self._into_new_cluster()

    # -- in place ---------------------------------------------------------------------------------
    def _site(self) -> Site:
        return Site(self._location, self._admin, self._connect, self._has_other_site)

    def _new_attempt(self, point: Point | None = None) -> InPlaceRestore:
        options = self._options
        self._patience = Patience(self._console.progress)
        return InPlaceRestore(self._site(), self._copier, options.source, options.wait, point)

    def _in_place(self) -> None:
        restore = self._new_attempt()
        if self._options.dry_run:
            restore.preview()
            return
        try:
            self._run(restore)
        except GaveUp as error:
            raise UsageError('the restore has not finished, because %s. %s. %s'
                             % (error, SEE_LOGS, self._if_damaged(restore.begun))) from error
        except UsageError as error:
            if not (restore.begun and self._is_corrupt()):
                raise
            raise UsageError('%s. A storage reports damage. %s'
                             % (error, self._if_damaged(restore.begun))) from error

    def _run(self, restore: InPlaceRestore) -> None:
        # An empty question only shows that neoctl is still there.  Otherwise, Ctrl-C would
        # leave this job waiting, and its machine locked.
        with self._watch.guarding():
            restore.run(self._ask_for_consent, check_wanted=lambda: ask([]))

    def _ask_for_consent(self, plan: Plan) -> None:
        ask(['\n'.join(plan.risks), portrait(self._admin.describe())])

    def _is_corrupt(self) -> bool:
        with suppress(*NO_CLUSTER):
            return is_corrupt(self._admin.describe())
        return False

    def _if_damaged(self, begun: Plan | None) -> str:
        """A new cluster does not know the point, and this command's backup may be a later one."""
        if begun is None:
            return IF_DAMAGED
        command = self.restoring(*begun.point.name, not self._copier.options.history)
        return '%s, and there restore with %s' % (IF_DAMAGED, command)

    # -- into a new cluster -----------------------------------------------------------------------
    def _into_new_cluster(self) -> None:
        generations = Generations(self._location)
        if self._options.dry_run:
            self._list(generations)
        if self._options.source is None:
            source = generations.latest(self._backups.access, self.show,
                                        self._copier.request.may_need_earlier_clusters)
        else:
            source = generations.named(self._options.source)
        chosen = self._copier.choose(source.url)
        point = chosen.point if isinstance(chosen, Offer) else chosen
        target = NewCluster(self._copier, self._connect, self._admin, generations,
                            self._has_other_site)
        planned = plan(point, target)
        if isinstance(chosen, Offer):
            offer = 'This restores the last commit instead, because ' + offer_text(chosen)
            planned = replace(planned, risks=(offer, *planned.risks))
        url = point.backup.location
        if self._options.dry_run:
            for line in *planned.risks, 'would restore %s from %s' % (tid_text(point.tid), url):
                self.show(line)
            return

        try:
            with self._watch.guarding():
                report = execute(planned, lambda plan: self._check_accepted(plan, target))
        except GaveUp as error:
            raise UsageError('the restore of %s has not finished, because %s. Keep the applications'
                             ' stopped. %s' % (url, error, SEE_LOGS)) from error
        except (MigrationError, POSError, TransientError, OSError) as error:
            self.show(reason(error))
            raise UsageError('the restore of %s has not finished. Keep the applications stopped,'
                             ' and repeat this command: it takes --at, --branch, --lost-blobs and'
                             ' --lost-store too' % url) from error
        self.show(report.result)
        if url != target.recovery.own.url:
            self.show('Backups now go to %s. Nothing in %s expires any more: delete it once the new'
                      ' backup is complete, and you no longer need its points in time'
                      % (target.recovery.own.url, url))
        self.show('Next, start the applications')

    def _list(self, generations: Generations) -> None:
        for generation in generations.written:
            self.show(generation.url + ':')
            is_last = generation is generations.written[-1]
            try:
                for line in listing(self._backups, generation.url, time.time(), is_last):
                    self.show(line)
            except (MigrationError, POSError, OSError) as error:
                self.show(reason(error))

    def _check_accepted(self, plan: Plan, target: NewCluster) -> None:
        """neoctl asks after this job has exited, and repeats it with the risk that was accepted."""
        risk = '. '.join(plan.risks)
        if printable(risk) != self._options.accepted:
            for line in target.recovery.portrait.splitlines():  # it ages, so it is no part of that
                self.show(line)
            raise NeedsOperator(risk)

    # -- output -----------------------------------------------------------------------------------
    def show(self, line: str) -> None:
        self._console.progress.clear()
        print(printable(line), flush=True)

    def restoring(self, location: str, branch: int, tid: int | None = None,
                  state_only: bool = False) -> str:
        at = self._options.at_text if tid is None else '%#018x' % tid
        words = ['--at', at] if at else []
        words += ['--branch', str(branch)]
        if location != self._location:
            words += ['--from', location]
        if state_only:
            words.append('--no-history')
        if self._options.in_place:
            return '`neoctl restore --in-place %s`' % shlex.join(words)
        return '`neoctl restore %s`' % shlex.join(words)

    def opening(self, location: str) -> str:
        key_file = self._options.encryption_key
        return shlex.join([location, '--encryption-key', key_file] if key_file else [location])

    def _unavailable(self, error: Exception) -> None:
        if self._console.stop():
            raise Interrupted
        if not self._watch.is_verifying:
            self._patience.check(error)
        self.show('trying again: %s' % reason(error))

    def _check_worth_waiting(self, description: DescribeCluster.Answer) -> None:
        """Raise GaveUp if more is known than the description says.  Another thread calls this."""


def _refuse(cluster: str, loss: str) -> None:
    raise AssertionError('only a refresh and --object ask within the copy job')
