"""`neoctl restore` beside a neoserver: what comes before and after the restore in place."""
import os
import shlex
import time
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path

from ...backup.location import Location
from ...backup.store.errors import NotEncrypted, WrongKey
from ...cli.identity import applications_of, portrait
from ...client.exception import NEOStorageError
from ...cluster.ids import tid_text, utc
from ...cluster.monitoring.health import is_restoring
from ...commands.resume import NEW_BACKUP
from ...configuration.conf_syntax import UsageError
from ...copying.patience import GaveUp, KeepsExiting
from ...history.errors import reason
from ...local import control
from ...protocol.packets import DescribeCluster
from ...protocol.types import ClusterState, NodeKind
from ...restoring import places
from ...restoring.catalog import Point
from ...restoring.dialog import Confirm, RestoreDialog
from ...restoring.in_place.cluster_checks import is_corrupt, wait_for_applications
from ...restoring.in_place.fetched_backup import separate_clusters
from ...restoring.in_place.point import check_not_future
from ...restoring.in_place.site_backup import SiteBackup
from ...restoring.in_place.steps import NOT_THE_TIME, InPlaceRestore, Site, check_source
from ...restoring.overview import listing
from ...restoring.procedure import Plan, Unchanged
from ...restoring.recovery import NO_CLUSTER
from ...restoring.request import RestoreRequest
from ...restoring.resolve import Offer
from ...runtime.ask import NoAnswer
from ..backups.admission import with_file
from ..backups.backup_place import FAILURES, BackupPlace
from ..backups.lookout import Lookout
from ..backups.pause import Pause
from ..backups.right_to_write import Record, Verdict, decide
from ..members.members import Members
from ..memory import release_free_memory
from ..own_cluster import OwnCluster
from ..predecessors import Predecessors
from ..supervision.group import FULL
from ..volume import Volume
from . import earlier_files, waiting
from .all_volumes import AllVolumes
from .new_files import DAMAGED, Findings
from .replacement import Planner, Replacement

START = 30.0                    # seconds in which an intact cluster is running
TAKEOVER = ('this server would back up into %s, which another volume has written until %s. If that'
            ' volume still runs production, and this is a copy, do not go on')
GROWN = ('this cluster has other machines, whose copies a restore must not ignore: see "Emergencies'
         ' on several machines" in docs/growing.md')
NOT_ENCRYPTED = ('the backup in %s is not encrypted, and a server with NEO_ENCRYPTION_KEY reads'
                 ' only encrypted ones. Restore it on a server without that variable')
SEE_LOG = 'The log of the server says why. Remove that cause, and repeat this command'


class ServerRestore(RestoreDialog):

    def __init__(self, request: RestoreRequest, directory: str, server: control.Control,
                 backup: BackupPlace, confirm: Confirm) -> None:
        super().__init__(request, os.path.join(directory, control.CONF), backup.place,
                         backup.backups.access, confirm)
        self._directory = directory
        self._volume = Volume(directory)
        self._server = server
        self._pause = Pause(server, backup, 'neoctl restore')
        self._backup = backup
        self._cluster = OwnCluster(directory)
        facts = server.ask(control.DESCRIBE)
        self._all_volumes = None
        if facts.get('peers'):
            peers = [(host, port) for host, port in facts['peers']]
            members = Members(directory, tuple(facts['own']), peers)
            self._all_volumes = AllVolumes(members, self._last_saved)
        self._planner = Planner(self._copier, self._volume, backup.place, self._all_volumes)
        self._record: Record | None = None      # as it was when no other server was writing
        self._is_own = False
        self._was_damaged = False               # when the present attempt began
        self._has_met_damage = False            # a storage may report that only for a moment
        self._has_consent = self._is_restored = self._has_new_files = False
        self._can_return = False                # to a site in the files that are replaced
        self._neoctl = facts['neoctl']
        self._has_lost_backup = False

    def close(self) -> None:
        self._pause.close()
        super().close()

    def show(self, line: str) -> None:
        super().show(with_file(line, self._neoctl))

    def restoring(self, location: str, branch: int, tid: int | None = None,
                  state_only: bool = False) -> str:
        return with_file(super().restoring(location, branch, tid, state_only), self._neoctl)

    def run(self) -> None:
        try:
            self._restore()
        except FAILURES:
            if self._console.stop():    # the copy takes Ctrl-C, and fails between two batches
                raise KeyboardInterrupt from None
            raise

    def _restore(self) -> None:
        waiting.wait_for(self._awaited, waiting.SERVERS, self.show)
        if self._all_volumes and (why := self._all_volumes.why_not_begin()):
            raise UsageError(why)
        self._check_key()
        if not separate_clusters(self._backup.backups, self.show, self._request.is_preview,
                                 self._pause.held):
            return
        self._point_out_other_backup()
        if self._request.is_preview:
            self._record = self._backup.writer.read()
        else:
            self._record = self._backup.check_unused(self.show)
            self._check_source_unused()
        self._is_own = self._backup.writer.is_own(self._record)
        findings = self._first_findings()
        self._has_lost_backup = self._was_place_emptied()
        if self._request.is_preview:
            self._preview(findings)
            return
        if self._replaces_files(findings):
            if self._all_volumes and self._is_own and not findings.concerns_all:
                self._backup.check_silent(self.show)
            self._onto_new_files(self._agree(findings))
        else:
            self._onto_present_files()
        if period := self._server.ask(control.DESCRIBE)['keep_history']:
            if changed := self._cluster.set_keep_history(period, is_restored=True):
                self.show(changed)
        self._note_predecessors()
        self._server.ask(control.ADMIT)
        if self._all_volumes and (refusal := self._all_volumes.wait_admitting(START)):
            raise UsageError('the site is restored, but ' + refusal)

    def _awaited(self) -> str:
        try:
            if self._all_volumes:
                return self._all_volumes.awaited()
            self._admin.describe()
        except NoAnswer:
            return 'the nodes of this server to start'
        return ''

    def _note_predecessors(self) -> None:
        """The other members copy them from this one, when they learn of the restore."""
        with suppress(*FAILURES):       # a volume that is full must not keep the site down
            if description := self._cluster.wait_running(0):
                assert description.cluster_id is not None
                replaced = self._backup.clusters() | self._cluster.restore_sources(description)
                Predecessors(self._volume.path).add(description.cluster_id, sorted(replaced))

    def _check_key(self) -> None:
        """Do this before the wait for the previous writer, which takes up to a minute."""
        source = self._request.source
        try:
            if source is None:
                self._backup.latest_cluster()
            else:
                with self._backups.access.opened(source) as directory:
                    directory.inspect()
        except NotEncrypted:
            raise UsageError(NOT_ENCRYPTED % (source or self._backup.place)) from None
        except WrongKey:
            raise
        except FAILURES:                # the restore itself reports that
            pass

    def _was_place_emptied(self) -> bool:
        """The server's verdict is not enough.  It has none yet if it has just started, and it takes
        up to a minute to see files that were fetched for this restore."""
        is_reported = bool(self._server.ask(control.DESCRIBE).get('has_lost_backup'))
        with suppress(*FAILURES):       # the restore itself reports that
            description = self._cluster.wait_running(0)
            if description and not self._volume.awaits_restore:
                lookout = Lookout(self._backup, self._volume, self._cluster)
                if lookout.finds_files(description):
                    return False
                return is_reported or decide(lookout.look(description)).verdict is Verdict.EMPTIED
        return is_reported

    def _point_out_other_backup(self) -> None:
        """A missing slash makes rsync put the off-site copy into a subdirectory."""
        backups = self._backup.backups
        if self._request.source is None and not backups.is_bucket:
            with suppress(OSError):     # the restore itself reports that
                if other := backups.other_layout():
                    self.show('warning: %s has another backup. To restore that one, add --from %s'
                              % (other, shlex.quote(str(other))))

    def _check_source_unused(self) -> None:
        """Unlike a refresh, a restore takes over the bucket of the blobs."""
        source = self._request.source
        if source is None or places.site_of(source) == self._backup.place:
            return
        with closing(BackupPlace(places.site_of(source), None, self._directory)) as other:
            with suppress(FileNotFoundError):
                other.check_unused(self.show)

    def _preview(self, findings: Findings) -> None:
        if not self._replaces_files(findings):
            self._new_attempt().preview()
            return
        location = self._location_to_read()
        for line in listing(self._backups, location, time.time(), True):
            self.show(line)
        replacement, lines = self._plan(location, findings)
        lines += earlier_files.warnings(self._with_commits(findings), replacement.keeps_files)
        for line in lines:
            self.show(line)

    # -- which files ------------------------------------------------------------------------------
    def _is_failing(self) -> bool:
        return bool(self._server.ask(control.DESCRIBE)['is_failing'])

    def _first_findings(self) -> Findings:
        if self._all_volumes:
            return self._first_findings_of_all(self._all_volumes)
        description = self._cluster.wait_running(START, self._is_failing)
        findings = self._findings(description)
        if description or findings.is_failing:
            return findings
        found = self._admin.describe()          # an admin node that does not answer proves nothing
        if found.state != ClusterState.RECOVERING or found.primary is None:
            raise UsageError('the cluster is not running: %s' % (found.reason or 'try again'))
        return replace(findings, awaits=found.reason)

    def _first_findings_of_all(self, all_volumes: AllVolumes) -> Findings:
        description = self._cluster.wait_running(START, all_volumes.is_lost)
        if description and not self._is_own:    # only the primary knows what other members wrote
            record = self._backup.writer.read()
            if self._backup.writer.is_own(record):
                self._record = record
                self._is_own = True
        findings = self._findings(description)
        if description is None:
            return replace(findings, awaits=all_volumes.why_down())
        if self._volume.is_growing and self._volume.awaits_restore:
            return replace(findings, awaits='this server has created a cluster of its own')
        return findings

    def _findings(self, description: DescribeCluster.Answer | None) -> Findings:
        is_damaged = self._volume.is_damaged or self._has_met_damage
        findings = Findings(is_failing=self._is_failing(), is_damaged=is_damaged)
        if description:
            is_unfinished = is_restoring(description)
            findings = replace(findings, is_restoring=is_unfinished,
                               has_data=bool(description.last_tid) and not is_unfinished,
                               is_damaged=findings.is_damaged or is_corrupt(description))
        if self._is_own:
            return findings
        has_stake = findings.has_data or findings.is_damaged    # otherwise, spare the listing
        return replace(findings, is_foreign=has_stake and self._has_site(),
                       was_continued=self._was_backup_continued())

    def _was_backup_continued(self) -> bool:
        return self._record is not None and self._record.token != self._volume.restore_token()

    def _has_site(self) -> bool:
        return self._backup.backups.latest_cluster() is not None

    def _replaces_files(self, findings: Findings) -> bool:
        """Raise UsageError if that is needed, and not possible."""
        why = findings.why_replace()
        if why is None:
            return False
        obstacle = self._obstacle(findings)
        if obstacle and why != DAMAGED:         # erasing a damaged database may still work
            raise UsageError('%s, but %s' % (why, obstacle))
        return not obstacle

    def _obstacle(self, findings: Findings) -> str | None:
        """Return why the files have to stay where they are."""
        if self._all_volumes:
            return self._all_volumes.obstacle(may_be_running=findings.concerns_all)
        description = None
        with suppress(*NO_CLUSTER):
            description = self._admin.describe()
        if not self._server.ask(control.DESCRIBE)['is_alone'] or _has_other_nodes(description):
            return GROWN
        if self._volume.is_full and not findings.is_damaged:
            return FULL % self._directory
        try:
            self._volume.check_movable()
        except UsageError as error:
            return str(error)
        return None

    # -- onto the present files -------------------------------------------------------------------
    def _onto_present_files(self) -> None:
        """Damage may show only now: in the backup, the comparison, the truncation or the copy."""
        restore = self._new_attempt()
        try:
            self._restore_and_claim(restore)
        except FAILURES as error:
            if self._is_restored:
                raise
            findings = self._findings(self._cluster.wait_running(0))
            if isinstance(error, KeepsExiting):
                findings = replace(findings, is_failing=True)
            if not (findings.is_damaged or findings.is_failing) or self._obstacle(findings):
                if isinstance(error, GaveUp):
                    raise self._unfinished(error) from error
                raise
            if not restore.begun or isinstance(error, GaveUp):  # otherwise, it has said why
                self.show(_why(error))
            if restore.begun:
                self._continue_on_new_files(restore.begun.point, findings)
            else:
                self._onto_new_files(self._agree(findings))

    def _continue_on_new_files(self, point: Point, findings: Findings) -> None:
        """The operator has accepted the loss of all that this point lacks."""
        try:
            replacement = self._planner.plan(point, findings)
        except FAILURES as error:
            raise self._unfinished(error) from error
        self.show('%s, so the restore continues on new files' % findings.why_replace())
        for risk in replacement.risks:
            self.show(risk)
        self._onto_new_files(replacement)

    def _restore_and_claim(self, restore: InPlaceRestore) -> None:
        """A backup that cannot be written, as on a full disk, must not keep the site down."""
        try:
            self._run(restore)
            self._is_restored = True
            self._claim()
        except (OSError, NEOStorageError) as error:
            if not self._is_restored:
                raise
            self.show('the site is restored, but NOT backed up: %s. Once that is solved, the status'
                      ' says what to do' % reason(error))

    def _unfinished(self, error: Exception) -> UsageError:
        text = 'the restore has not finished: ' + _why(error)
        if isinstance(error, GaveUp):
            text += '. ' + SEE_LOG
        elif isinstance(error, Unchanged):
            text += '. ' + error.advice
        return UsageError(text)

    def _site(self) -> Site:
        return replace(super()._site(), pause_backup=self._pause.begin, claim_backup=self._claim,
                       check_files=self._check_files, has_lost_backup=self._has_lost_backup)

    def _is_corrupt(self) -> bool:
        with suppress(*NO_CLUSTER):
            return is_corrupt(self._admin.describe())
        return False

    def _check_files(self) -> None:
        is_damaged = self._volume.is_damaged or self._is_corrupt()
        if is_damaged and not self._has_new_files and not self._obstacle(Findings(is_damaged=True)):
            self._has_met_damage = True
            raise UsageError('the storage has met damage')

    def _new_attempt(self, point: Point | None = None) -> InPlaceRestore:
        self._was_damaged = self._volume.is_damaged
        return super()._new_attempt(point)

    def _check_worth_waiting(self, description: DescribeCluster.Answer) -> None:
        if self._volume.is_damaged and not self._was_damaged and not _has_other_nodes(description):
            raise KeepsExiting('the storage has exited, because ' + DAMAGED)

    def _claim(self) -> None:
        release_free_memory()           # of the copy: the backup starts before this process exits
        # Before the question, it only completes an earlier restore, and this one may still fail.
        self._is_restored |= self._has_consent
        if self._has_lost_backup and not self._has_consent:
            return                      # only a person begins a new backup there
        # Once another cluster's files are set aside, the place must not count as emptied.
        description = self._cluster.wait_running(START)
        cluster_id = description.cluster_id if description else None
        is_foreign = cluster_id is not None and self._backup.backups.is_foreign(cluster_id)
        begins_again = is_foreign or self._has_lost_backup
        if begins_again:
            self._pause.close()         # a beat would bring the present tenure back
        self._backup.claim(self._record, renews=begins_again)

    def _takeover(self) -> list[str]:
        if self._has_lost_backup:
            return [NEW_BACKUP % self._backup.place]
        if self._is_own or self._record is None:
            return []
        return [TAKEOVER % (self._backup.place, utc(self._record.written))]

    def _ask_for_consent(self, plan: Plan) -> None:
        if not self._has_new_files:     # otherwise, the question came before they were replaced
            with self._pause.lifted():
                super()._ask_for_consent(replace(plan, risks=(*plan.risks, *self._takeover())))
        self._backup.check_unchanged(self._record)
        self._has_consent = True
        if self._record:
            self._volume.note_restore(self._record.token)

    # -- onto new files ---------------------------------------------------------------------------
    def _site_backup(self) -> SiteBackup:
        return SiteBackup(self._backup.place, self._copier, self._admin, self._connect,
                          self._has_lost_backup)

    def _location_to_read(self) -> Location:
        location = self._request.source or self._site_backup().latest()
        check_source(location, self._copier, self._connect.cluster)
        return location

    def _last_saved(self) -> int:
        location = self._location_to_read()
        self._backups.refresh(location)
        branch = self._backups.directory(location).current
        return branch.latest() if branch else 0

    def _plan(self, location: Location, findings: Findings) -> tuple[Replacement, list[str]]:
        """Return the plan, and the first lines of its question."""
        self._backups.refresh(location)
        check_not_future(self._copier.wanted, self._last_commit(location))
        chosen = self._copier.choose(location)
        if isinstance(chosen, Offer):
            replacement = self._planner.plan(chosen.point, findings)
            replacement.risks.insert(0, NOT_THE_TIME)
        else:
            replacement = self._planner.plan(chosen.at_last_transaction(), findings)
        action = '%s. %s' % (findings.why_replace(), replacement.action)
        return replacement, [action, *replacement.risks]

    def _with_commits(self, findings: Findings) -> list[str]:
        """Return the hosts whose files may have commits."""
        if self._all_volumes:
            return earlier_files.hosts_with_commits(self._all_volumes.view(), findings.has_data)
        is_empty = self._volume.awaits_restore and not findings.has_data
        return [] if is_empty else [earlier_files.LONE]

    def _agree(self, findings: Findings) -> Replacement:
        """Return a plan that the operator has accepted, and that still holds."""
        self._pause.end()
        self._plan(self._location_to_read(), findings)  # the long part, while the site may run
        self._wait_for_applications(self._request.wait)
        self._pause.begin()
        description = self._running()
        undoing = self._save(description, findings)
        location = self._location_to_read()
        replacement, lines = self._plan(location, findings)
        last = self._last_commit(location)
        if findings.has_data and last != replacement.point.last_tid:
            lines.append('the site would lose any of its commits that this point lacks. Its last'
                         ' commit is ' + tid_text(last))
        with_commits = self._with_commits(findings)
        self._can_return = bool(with_commits)
        if undoing:
            lines.append('the present data is backed up, so this can be undone')
        else:
            lines += earlier_files.warnings(with_commits, replacement.keeps_files)
        about = portrait(description) if description and description.last_tid else ''
        with self._pause.lifted():
            self._confirm('\n'.join([*lines, *self._takeover()]), about)

        self._check_still_holds(replacement, findings, location, last)
        if undoing and undoing.tid != replacement.point.tid:
            self.show('To undo the restore, run ' + self.restoring(*undoing.name))
        return replacement

    def _check_still_holds(self, accepted: Replacement, findings: Findings, location: Location,
                           last: int) -> None:
        if self._planner.plan(accepted.point, findings).keeps_files != accepted.keeps_files:
            raise Unchanged('the free space has changed meanwhile', 'Repeat this command')
        if obstacle := self._obstacle(findings):
            raise Unchanged(obstacle)
        self._backup.check_unchanged(self._record)
        self._wait_for_applications(0)
        if self._last_commit(location) > last:
            raise Unchanged('the site has taken commits meanwhile',
                            'Stop the applications, and repeat this command')

    def _running(self) -> DescribeCluster.Answer | None:
        return None if self._is_failing() else self._cluster.wait_running(0)

    def _last_commit(self, location: Location) -> int:
        """The storage may have exited after a commit that the backup has saved."""
        self._backups.refresh(location)
        description = self._running()
        if description:
            return int(description.last_tid)
        branches = self._backups.directory(location).branches
        return max([branch.last for branch in branches], default=0)

    def _save(self, description: DescribeCluster.Answer | None, findings: Findings) -> Point | None:
        """Back up as much as can be read.  Return the point that has all of the present data."""
        if not (description and description.cluster_id and findings.has_data and self._is_own):
            return None
        backup = self._site_backup()
        location = backup.place_for(description.cluster_id)
        self.show('backing up the present data, so that the restore can be undone')
        backup.save(location)
        self._backups.refresh(location)
        return self._planner.undoing(location, description.last_tid)

    def _wait_for_applications(self, seconds: float) -> None:
        description = self._running()
        if description and (applications := applications_of(description)):
            if seconds:
                self.show('stop the applications now (%s). Waiting for that'
                          % ', '.join(applications))
            wait_for_applications(self._admin, seconds)

    def _onto_new_files(self, replacement: Replacement) -> None:
        """From here on, no refusal may claim that nothing was changed."""
        whereabouts = []

        def note(host: str, aside: Path) -> None:
            where = earlier_files.whereabouts(host, aside, self._can_return)
            whereabouts.append(where)
            self.show(where + '. Delete them once you have checked the site')

        if self._all_volumes:
            self._all_volumes.replace(note)
        elif replacement.keeps_files:
            note(earlier_files.LONE, Path(self._server.ask(control.SET_ASIDE)['directory']))
        else:
            self._server.ask(control.DISCARD)
            whereabouts.append(earlier_files.DELETED)
            self.show(earlier_files.DELETED)
        self._has_new_files = True
        self._has_consent = False
        try:
            if self._cluster.wait_running(START, self._is_failing) is None:
                raise GaveUp('the new cluster is not running')
            self._restore_and_claim(self._new_attempt(replacement.point))
        except FAILURES as error:
            for where in whereabouts:
                self.show(where)
            if isinstance(error, (GaveUp, Unchanged)):
                raise self._unfinished(error) from error
            raise


def _why(error: Exception) -> str:
    return error.why if isinstance(error, Unchanged) else reason(error)


def _has_other_nodes(description: DescribeCluster.Answer | None) -> bool:
    nodes = description.nodes if description else ()
    # A new storage may have the address of the one whose database is lost.
    return any(len({node.address for node in nodes if node.kind == kind and node.address}) > 1
               for kind in (NodeKind.MASTER, NodeKind.STORAGE))
