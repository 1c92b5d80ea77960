"""neobackup: back up a NEO cluster into a directory or a bucket, and restore any point in time."""
import sys
from contextlib import closing
from functools import partial
from pathlib import Path

from ..backup.location import Location
from ..backup.store.errors import BackupError
from ..cli.confirmation import guard, is_terminal
from ..cluster.formatting import printable
from ..cluster.ids import tid_text
from ..configuration.conf_syntax import UsageError
from ..local import control
from ..restoring.advice import offer_text
from ..restoring.backups import Backups
from ..restoring.catalog import Point
from ..restoring.copier import Copier
from ..restoring.generations import LatestInDoubt
from ..restoring.one_object import restore_object
from ..restoring.places import place_at
from ..restoring.procedure import Target, execute, plan
from ..restoring.recovery import NO_CLUSTER
from ..restoring.request import RestoreRequest
from ..restoring.resolve import Offer, Request
from ..restoring.targets import ClusterTarget, FileTarget
from ..runtime.system.output import program
from ..server.backups import removing
from .backup_options import RestoreCommands, copy_options, oid, parse, parser, time_to_keep
from .backup_program import BackupProgram

__all__ = ['Command', 'main', 'oid', 'parse', 'parser', 'time_to_keep']


class Command(BackupProgram):

    def run(self, job: str) -> int:
        if self.options.restore:
            return self.restore()
        if self.options.remove:
            return self.remove()
        return self.run_job(job, self.options.location)

    def remove(self) -> int:
        options = self.options
        confirm = partial(guard, options, question='Delete it?', unasked='refuse')
        try:
            removing.remove(options.location, control.directory_of(options.file), self.access,
                            self.console, None if options.dry_run else confirm)
        except NO_CLUSTER as error:
            raise BackupError(str(error)) from error
        return 0

    def restore(self) -> int:
        options = self.options
        request = RestoreRequest(Request(options.at, options.branch), copy_options(options),
                                 tuple(options.lost_store or ()))
        with closing(Backups(self.access, self.console, self.moved, self.connect.state)) as backups:
            copier = Copier(request, backups, RestoreCommands(options), self.console)
            point = self.point_to_restore(copier)
            if options.object is not None:
                print(restore_object(copier, point, options.object, self.connect))
                return 0
            target: Target = ClusterTarget(copier, self.connect)
            if options.to_filestorage is not None:
                target = FileTarget(copier, options.to_filestorage, options.blob_dir)
            # These targets have no risk to accept.  A refresh has the guard of the copy job.
            print(execute(plan(point, target), consent=lambda _: None).result)
        if options.standby:
            print('it is now a read-only standby of cluster %s. `neoctl print summary` shows how it'
                  ' catches up' % printable(point.branch.files[-1].cluster))
        if options.no_blobs and options.blob_dir and not options.dry_run:
            print('its blob directory is %s' % printable(options.blob_dir))
        return 0

    def backup_to_restore(self, request: Request) -> Location:
        """The command line may name the place of the site, instead of one of its backups."""
        location: Location = self.options.location
        place = place_at(location, self.access)
        # A time is looked up in the earlier clusters even while the first backup is incomplete.
        is_time_in_directory = request.at and not place.is_bucket
        if not is_time_in_directory and place.newest() is None:
            return location
        try:
            return place.latest(self.inform, request.may_need_earlier_clusters)
        except LatestInDoubt as doubt:
            raise BackupError(doubt.why + ': give the URL of one') from doubt
        except UsageError as error:
            raise BackupError(str(error)) from error

    def point_to_restore(self, copier: Copier) -> Point:
        options = self.options
        location = self.backup_to_restore(copier.wanted)
        chosen = copier.choose(location)
        if isinstance(chosen, Offer):
            # For a script, the refusal may be the only sign that the backup is stale.
            if options.yes or options.dry_run or not is_terminal():
                raise BackupError(offer_text(chosen))
            guard(options, chosen.point.branch.files[-1].cluster, offer_text(chosen),
                  'Restore that transaction instead?')
            return chosen.point
        named = location if options.bucket else options.location
        if Path(str(chosen.backup.location)) != Path(str(named)):
            self.inform('that state is in the backup of an earlier cluster, %s'
                        % chosen.backup.location)
        if options.at and chosen.tid < options.at[0]:
            self.inform('the site had no commit between %s and the requested time'
                        % tid_text(chosen.tid))
        return chosen


@program('neobackup')
def main(arguments: list[str] | None = None) -> int:
    job, options = parse(arguments)
    command = Command(options)
    return command.exit_status(job, partial(command.run, job))


if __name__ == '__main__':
    sys.exit(main())
