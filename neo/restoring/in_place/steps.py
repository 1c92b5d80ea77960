"""The order of the steps.  All that takes long happens while the site still runs, and nothing is
removed before the operator has accepted what was verified."""
import os
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from functools import partial

from transaction.interfaces import TransientError
from ZODB.POSException import POSError

from ...backup.location import InBucket, InDirectory, Location, parse_location
from ...backup.saving.restored_from import record_of
from ...backup.source.connector import Connector
from ...cli.identity import applications_of
from ...cluster.ids import tid_text
from ...commands.base.connection import Connection
from ...configuration.conf_syntax import UsageError
from ...copying.patience import GaveUp
from ...history.errors import MigrationError, reason
from ...protocol.limits import MAX_NAME
from ..catalog import Point, title
from ..copier import Copier
from ..overview import listing
from ..procedure import Consent, Method, Plan, Unchanged, Undoing, execute, plan
from ..resolve import Offer
from . import cluster_checks
from .cluster import ReplacedCluster
from .point import Chooser, check_not_future
from .site_backup import SiteBackup
from .target import InPlaceTarget

FIXED_EARLIER = ('an earlier run of this command has chosen the point. The backup now ends later,'
                 ' at %s: for another point, use --at')
NOT_THE_TIME = ('the backup does not have the requested time, and cannot tell what was committed'
                ' after its last transaction')
EARLIER = ('The backup of the lost cluster is in %s, where nothing expires any more. The summary'
           ' says how to remove it')
WAITING = 'the restore is verified: stop the applications now (%s). Waiting for that'


@dataclass(frozen=True)
class Site:
    """`backup` is where its continuous backup goes, which `pause_backup()` stops.
    `claim_backup()` is called before a restored cluster takes the place of an earlier one in that
    backup.  `check_files()` raises if the cluster's files are to be replaced instead of erased."""
    backup: Location
    admin: Connection
    connect: Connector
    has_other_site: bool = False
    pause_backup: Callable[[], None] = lambda: None
    claim_backup: Callable[[], None] = lambda: None
    check_files: Callable[[], None] = lambda: None
    has_lost_backup: bool = False


def check_source(location: Location, copier: Copier, cluster: str) -> None:
    """Raise UsageError unless this cluster can be restored from there."""
    is_relative = isinstance(location, InDirectory) and not os.path.isabs(location.path)
    if is_relative or len(str(location).encode()) > MAX_NAME:
        raise UsageError('%s is not an absolute path or a URL of up to %d bytes'
                         % (location, MAX_NAME))
    file = copier.backups.directory(location).any_file
    if file and file.cluster != cluster:
        raise UsageError('%s is a backup of cluster %s, and this is cluster %s'
                         % (location, file.cluster, cluster))


class InPlaceRestore:
    """`point` is one that the caller has already chosen.

    `begun` is the plan, from the time when the cluster may have been changed."""

    _cluster: ReplacedCluster           # all of these exist once `_open` has returned
    _chooser: Chooser
    _target: InPlaceTarget

    def __init__(self, site: Site, copier: Copier, point: Point | None = None) -> None:
        self.begun: Plan | None = None
        self._point = point
        self._site = site
        self._copier = copier
        self._source = copier.request.source
        self._wait = copier.request.wait
        self._say = copier.console.inform
        self._site_backup = SiteBackup(site.backup, copier, site.admin, site.connect,
                                       site.has_lost_backup)
        self._opened = ExitStack()
        self._first_lines: list[str] = []       # of the question

    def preview(self) -> None:
        with self._opened:
            self._open_cluster()
            self._open_source()
            for line in listing(self._copier.backups, self._chooser.location, time.time(), True):
                self._say(line)
            chosen = self._chooser.choose()
            if isinstance(chosen, Offer):
                self._say('that time is after the last backup: the restore would first back up, and'
                          ' then look for it')
                return
            self._say('would restore ' + title(chosen.name))
            if not self._copier.options.history:
                self._say('the cluster would be erased, and get only that state, without history')
            if self._cluster.has_data:
                self._say(self._target.removal(chosen))

    def run(self, consent: Consent) -> None:
        with self._opened:
            self._open_cluster()
            if not self._wait:
                cluster_checks.wait_for_applications(self._site.admin, 0)
            was_set_aside = self._finish_setting_aside()
            self._open_source()
            chosen = self._fix_point()
            if was_set_aside and self._is_fresh_copy(chosen):
                earlier = self._cluster.plan
                self._conclude(Undoing(earlier.undo) if earlier and earlier.undo else None)
                return
            final = self._final_plan(chosen)
            self._site.check_files()    # the backup or the comparison may have met damage
            self._carry_out(final, consent)

    # -- opening ----------------------------------------------------------------------------------
    def _open_cluster(self) -> None:
        site = self._site
        description = site.admin.describe()
        cluster_checks.active_table(description)
        for warning in cluster_checks.second_site_warnings(site.admin, description,
                                                           site.has_other_site):
            self._say('warning: ' + warning)
            self._first_lines.append(warning)
        entries = site.connect(read_only=False)
        self._opened.enter_context(closing(entries.storage))
        if upstream := entries.drill_upstream():
            raise UsageError('this cluster is a standby in a drill: restore cluster %s' % upstream)
        self._cluster = ReplacedCluster(entries, self._copier.console.unavailable)

    def _open_source(self) -> None:
        cluster = self._cluster
        copier = self._copier
        location = self._location_to_read()
        check_source(location, copier, cluster.entries.name)
        if self._point is None:
            check_not_future(copier.wanted, cluster.state.last)
        site = self._site
        self._chooser = Chooser(location, copier, cluster,
                                partial(cluster_checks.time_of_last_backup, site.admin))
        self._target = InPlaceTarget(copier, site.connect, site.admin, cluster, self._chooser,
                                     self._site_backup)

    def _location_to_read(self) -> Location:
        if self._point is not None:
            return self._point.backup.location
        if self._source is not None:
            return self._source
        unfinished = self._cluster.plan if self._cluster.is_unfinished else None
        if unfinished is None:
            return self._site_backup.latest()
        request = self._copier.wanted
        for point in unfinished.point, unfinished.undo:
            if point and request == ((point.tid, point.tid), point.branch):
                return parse_location(point.location)
        location = parse_location(unfinished.point.location)
        # The site's latest backup leads to those of its earlier clusters, but not the reverse.
        if self._site_backup.contains(location):
            if request.may_need_earlier_clusters:
                return self._site_backup.latest()
        return location

    # -- before the question ----------------------------------------------------------------------
    def _fix_point(self) -> Point | Offer:
        if self._point is not None:
            return self._chooser.again(self._point)
        chosen = self._chooser.choose()
        if isinstance(chosen, Point):
            self._say('the point to restore is ' + title(chosen.name))
            if end := self._chooser.later_end(chosen):
                self._first_lines.append(FIXED_EARLIER % tid_text(end))
        return chosen

    def _is_fresh_copy(self, chosen: Point | Offer) -> bool:
        if not isinstance(chosen, Point):
            return False
        return self._cluster.is_fresh_copy(record_of(chosen.branch, chosen.tid))

    def _final_plan(self, chosen: Point | Offer) -> Plan:
        site = self._site
        cluster = self._cluster
        applications = applications_of(site.admin.describe())
        if cluster.has_data:
            self._chooser.remember_default(chosen)
        if applications:
            self._save(is_paused=False)
            cluster.refresh()           # that backup may have later commits than were known
            chosen = self._after_backup(chosen)
            early = plan(_point_of(chosen), self._target)
            cluster.refresh()
            if early.method is Method.NOTHING and early.kept == cluster.state.last:
                return early
            self._say(WAITING % ', '.join(applications))
            cluster_checks.wait_for_applications(site.admin, self._wait)
        site.pause_backup()
        cluster.refresh()
        if applications:
            self._chooser.note_own_backup()     # the last commits belong to it too
        self._save(is_paused=True)
        chosen = self._after_backup(chosen)
        if isinstance(chosen, Offer):
            self._first_lines.append(NOT_THE_TIME)
        return plan(_point_of(chosen), self._target)

    def _save(self, is_paused: bool) -> None:
        """Bring the backup of the present data up to date, unless the continuous one does that."""
        if not self._cluster.has_data:
            return
        self._cluster.hold_packs()
        location = self._site_backup.place_for(self._cluster.state.cluster_id)
        is_saved = True
        if is_paused:
            self._say('backing up the present data, so that the restore can be undone')
            is_saved = self._site_backup.save(location)
        self._target.saved_in = location if is_saved else None
        self._copier.backups.refresh(location)
        self._chooser.note_own_backup()

    def _after_backup(self, chosen: Point | Offer) -> Point | Offer:
        if isinstance(chosen, Point):
            return self._chooser.again(chosen)
        # That may have been the first backup of a new cluster.
        self._chooser.location = self._location_to_read()
        return self._chooser.choose()

    # -- the change -------------------------------------------------------------------------------
    def _carry_out(self, final: Plan, consent: Consent) -> None:
        if final.risks:
            final = replace(final, risks=(*self._first_lines, *final.risks))

        def accept(accepted: Plan) -> None:
            consent(accepted)
            self._cluster.check_unchanged()
            self.begun = accepted
            # The command may not live to see the end.
            self._say_how_to_undo(accepted.undoing)

        try:
            report = execute(final, accept)
        except GaveUp:                  # the cluster may have begun to truncate
            raise
        except (MigrationError, POSError, TransientError, OSError, Unchanged) as error:
            if final.method is not Method.COPY and not self._cluster.was_truncated:
                self.begun = None
                raise
            if not final.copies:
                raise
            self._copier.console.notify(reason(error))
            raise UsageError('the restore has not finished, and applications cannot connect. Repeat'
                             ' this command: it takes --at, --branch, --lost-blobs and'
                             ' --lost-store too') from error
        self._say(report.result)
        is_undecided = bool(self._copier.backups.directory(self._chooser.location).undecided)
        if final.copies or final.point.backup.cluster_id != self._cluster.state.cluster_id:
            self._set_aside(final.point)
        self._conclude(final.undoing, is_undecided)

    def _set_aside(self, point: Point) -> None:
        self._copier.backups.close()
        self._site.claim_backup()
        cluster_id = self._cluster.state.cluster_id
        if earlier := self._site_backup.set_aside(cluster_id):
            self._say(EARLIER % earlier)
        elif isinstance(point.backup.location, InBucket) and point.backup.cluster_id != cluster_id:
            self._say(EARLIER % point.backup.location)

    def _finish_setting_aside(self) -> bool:
        """Complete the last step of a restore into a new cluster.  Return whether it was due."""
        cluster = self._cluster
        was_restored = cluster.plan and cluster.state.restored_from and not cluster.state.incomplete
        if not (was_restored or self._site_backup.is_being_set_aside()):
            return False
        if was_restored:
            self._site.claim_backup()
        earlier = self._site_backup.set_aside(cluster.state.cluster_id)
        if earlier:
            self._say(EARLIER % earlier)
        return bool(earlier)

    def _say_how_to_undo(self, undoing: Undoing | None) -> None:
        if undoing:
            command = self._copier.adviser.commands.restoring(*undoing.point, undoing.state_only)
            self._say('To undo the restore, run ' + command)

    def _conclude(self, undoing: Undoing | None, is_undecided: bool = False) -> None:
        self._say_how_to_undo(undoing)
        if is_undecided:
            self._say('The backup has diverged: see docs/emergencies.md for how to choose its'
                      ' branch')
        self._say('Next, start the applications, and check the site. Then run `neoctl resume`')


def _point_of(chosen: Point | Offer) -> Point:
    return chosen.point if isinstance(chosen, Offer) else chosen
