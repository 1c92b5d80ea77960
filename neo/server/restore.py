"""`neoctl restore` beside a neoserver: what comes before and after the restore in place."""
import os
import time
from argparse import Namespace
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import replace

from ..cli.identity import applications_of, portrait
from ..cli.job_pipe import ask
from ..client.exception import NEOStorageError
from ..cluster.ids import tid_text, utc
from ..cluster.monitoring.health import is_restoring
from ..commands.base.locking import locked
from ..configuration.conf_syntax import UsageError
from ..history.errors import reason
from ..local import control
from ..protocol.packets import DescribeCluster
from ..protocol.types import ClusterState, NodeKind
from ..restoring import places
from ..restoring.dialog import RestoreDialog
from ..restoring.in_place.cluster_checks import wait_for_applications
from ..restoring.in_place.site_backup import SiteBackup
from ..restoring.in_place.steps import Site
from ..restoring.overview import listing
from ..restoring.procedure import Plan
from ..restoring.recovery import NO_CLUSTER
from ..restoring.resolve import Offer
from .admission import REFRESH, with_file
from .backup_place import BackupPlace
from .own_cluster import OwnCluster
from .volume import Volume
from .writer import Record, Standing

START = 30.0                    # seconds in which an intact cluster is running
NO_BACKUP = ('this server has no backup. To restore the site here, give it the place of the backup,'
             ' and start it again. For a staging copy, ' + REFRESH)
TAKEOVER = ('this server would continue the backup in %s, which another volume has written until'
            ' %s. If that is production, and this is a copy, do not go on')
# `docker exec` does not end a command whose terminal has closed.  The image has no `kill` program.
ORPHAN = "If its terminal is gone, end it with `sh -c 'kill %d'`, and repeat this command"
GROWN = ('this cluster has other machines, whose copies a restore must not ignore: see "Emergencies'
         ' on several machines" in docs/growing.md')


def run(options: Namespace, directory: str) -> None:
    """`options` are those of the backup job.  The server knows the place of the backup."""
    with (closing(control.Control(directory)) as server,
          locked(options.file, 'another restore is running', ORPHAN)):
        facts = server.ask(control.DESCRIBE)
        if facts['place'] is None:
            raise UsageError(NO_BACKUP)
        os.environ.update(facts['environment'])
        options.url = facts['place']
        options.encryption_key = facts['key_file']
        with (closing(BackupPlace(facts['place'], facts['key_file'], directory)) as backup,
              closing(ServerRestore(options, directory, server, backup)) as restore):
            restore.run()


class ServerRestore(RestoreDialog):

    def __init__(self, options: Namespace, directory: str, server: control.Control,
                 backup: BackupPlace) -> None:
        super().__init__(options)
        self._directory = directory
        self._server = server
        self._backup = backup
        self._cluster = OwnCluster(directory)
        self._record: Record | None = None      # as it was when no other server was writing
        self._is_own = False
        self._has_consent = self._is_restored = False
        self._neoctl = server.ask(control.DESCRIBE)['neoctl']

    def show(self, line: str) -> None:
        super().show(with_file(line, self._neoctl))

    def restoring(self, location: str, branch: int, tid: int | None = None,
                  state_only: bool = False) -> str:
        return with_file(super().restoring(location, branch, tid, state_only), self._neoctl)

    def run(self) -> None:
        self._record = self._backup.writer.read()
        self._is_own = self._backup.writer.standing(self._record) is Standing.OWN
        if not self._options.dry_run:
            self._record = self._backup.check_unused(self.show)
            self._check_source_unused()
        description = self._cluster.wait_running(START, self._is_failing)
        if why := self._why_set_aside(description):
            if not self._set_aside(why, description):
                return
        if self._options.dry_run:
            self._in_place()
            return
        self._restore_and_claim()
        if period := self._server.ask(control.DESCRIBE)['keep_history']:
            if changed := self._cluster.set_keep_history(period, is_restored=True):
                self.show(changed)
        self._server.ask(control.ADMIT)

    def _restore_and_claim(self) -> None:
        """A backup that cannot be written, as on a full disk, must not keep the site down."""
        try:
            self._in_place()
            self._is_restored = True
            self._claim()
        except (OSError, NEOStorageError) as error:
            if not self._is_restored:
                raise
            self.show('the site is restored, but NOT backed up: %s. Once that is solved, the status'
                      ' says what to do' % reason(error))

    def _check_source_unused(self) -> None:
        """Unlike a refresh, a restore takes over the bucket of the blobs."""
        source = self._options.source
        if source is None or places.site_of(source) == self._backup.place:
            return
        with closing(BackupPlace(places.site_of(source), None, self._directory)) as other:
            with suppress(FileNotFoundError):
                other.check_unused(self.show)

    # -- setting the files aside ------------------------------------------------------------------
    def _is_failing(self) -> bool:
        return bool(self._server.ask(control.DESCRIBE)['is_failing'])

    def _why_set_aside(self, description: DescribeCluster.Answer | None) -> str | None:
        if self._is_failing():
            return 'the cluster cannot run on its present files'
        if description is None:
            found = self._admin.describe()      # an admin node that does not answer proves nothing
            if found.state != ClusterState.RECOVERING or found.primary is None:
                raise UsageError('the cluster is not running: %s' % (found.reason or 'try again'))
            return 'the cluster does not start on its present files (%s)' % found.reason
        has_data = description.last_tid and not is_restoring(description)
        # Saving that data, as a restore in place does, would write to the other volume's backup.
        if has_data and not self._is_own and self._has_site():
            return 'the backup does not belong to the data of this volume'
        if is_restoring(description) and self._was_backup_continued():
            return 'another volume has continued the backup since the unfinished restore began'
        return None

    def _was_backup_continued(self) -> bool:
        """A restore resumes towards the point that was the latest when it began."""
        if self._is_own or self._record is None:
            return False
        return self._record.token != Volume(self._directory).restore_token()

    def _has_site(self) -> bool:
        return self._backup.backups.latest_cluster() is not None

    def _set_aside(self, why: str, description: DescribeCluster.Answer | None) -> bool:
        """Return whether the restore continues."""
        with suppress(*NO_CLUSTER):
            description = description or self._admin.describe()
        if not self._server.ask(control.DESCRIBE)['is_alone'] or _has_other_nodes(description):
            raise UsageError('%s, but %s' % (why, GROWN))
        if Volume(self._directory).is_full:
            raise UsageError('the disk of %s is full, so the files may well be intact. First free'
                             ' some space there, or enlarge it' % self._directory)
        backups = SiteBackup(self._backup.place, self._copier, self._admin, self._connect)
        location = self._options.source or backups.latest()
        chosen = self._copier.choose(location)
        point = chosen.point if isinstance(chosen, Offer) else chosen
        name = point.branch.files[-1].cluster
        if name != self._connect.cluster:
            raise UsageError('%s is a backup of cluster %s, and this is cluster %s'
                             % (location, name, self._connect.cluster))
        text = ('%s. Its files would be set aside in %s, and a new cluster would be restored to %s'
                % (why, self._directory, tid_text(point.tid)))
        if self._options.dry_run:
            for line in *listing(self._backups, location, time.time(), True), text:
                self.show(line)
            return False
        about = portrait(description) if description and description.last_tid else ''
        self._wait_for_applications(self._options.wait)
        ask(['\n'.join([text, *self._takeover()]), about])
        self._wait_for_applications(0)
        self._backup.check_unchanged(self._record)
        aside = self._server.ask(control.SET_ASIDE)['directory']
        self.show('the earlier files are in %s. They may have commits that the backup lacks: delete'
                  ' them once you have checked the site. To return to them, stop the server, and'
                  ' put them in place of the new ones' % aside)
        if self._cluster.wait_running(START, self._is_failing) is None:
            raise UsageError('the new cluster is not running: see the log of the server')
        return True

    def _wait_for_applications(self, seconds: float) -> None:
        description = None if self._is_failing() else self._cluster.wait_running(0)
        if description and (applications := applications_of(description)):
            if seconds:
                self.show('stop the applications now (%s). Waiting for that'
                          % ', '.join(applications))
            wait_for_applications(self._admin, seconds, check_wanted=lambda: ask([]))

    # -- the restore in place ---------------------------------------------------------------------
    def _site(self) -> Site:
        return replace(super()._site(), pause_backup=self._paused, claim_backup=self._claim)

    @contextmanager
    def _paused(self) -> Iterator[None]:
        """The pause lasts until this process exits, so the backup begins after all is in place."""
        self._server.ask(control.PAUSE)
        yield

    def _claim(self) -> None:
        # Before the question, it only completes an earlier restore, and this one may still fail.
        self._is_restored |= self._has_consent
        self._backup.claim(self._record)

    def _takeover(self) -> list[str]:
        if self._is_own or self._record is None:
            return []
        return [TAKEOVER % (self._backup.place, utc(self._record.written))]

    def _ask_for_consent(self, plan: Plan) -> None:
        super()._ask_for_consent(replace(plan, risks=(*plan.risks, *self._takeover())))
        self._backup.check_unchanged(self._record)
        self._has_consent = True
        if self._record:
            Volume(self._directory).note_restore(self._record.token)


def _has_other_nodes(description: DescribeCluster.Answer | None) -> bool:
    nodes = description.nodes if description else ()
    # A new storage may have the address of the one whose database is lost.
    return any(len({node.address for node in nodes if node.kind == kind and node.address}) > 1
               for kind in (NodeKind.MASTER, NodeKind.STORAGE))
