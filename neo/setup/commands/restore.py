"""`neoctl restore`."""
import json

from ...cli.confirmation import guard, is_terminal
from ...commands.base.admins import settings_of
from ...commands.base.arguments import argument, flag
from ...configuration.command_line import typed
from ...configuration.conf_syntax import UsageError
from ...configuration.option_values import seconds
from ...local import control
from .base import SetupCommand, removed_option

UNTIL_STOPPED = '--wait=inf'    # what a restore does by default on a terminal
NO_SERVER = ('this command restores a neoserver, and runs on its machine or in its container. For'
             ' separate daemons, see "Restore by hand" in docs/advanced-backups.md')


class Restore(SetupCommand):
    name = 'restore'
    help = "restore a neoserver's backup, in place of the cluster's data"
    details = """Run it on the machine or in the container of any server. To resume, repeat the same
        options. Without a terminal, a question needs `-y`.

        It backs up once more, verifies the point in time and the disk space while the site runs,
        and then waits for the applications to stop. Without a terminal or `--wait`, it is refused
        while they are connected. It is also refused on a standby."""
    destroys = 'all commits after the restored point'
    dry_run_help = 'only list the backups, and show the plan'

    in_place: bool = flag('--in-place', help='changes nothing: every restore is in place')
    at: str | None = argument(
        '--at', metavar='TID|TIME', help='restore this point in time; a time needs its zone, as in'
        ' "2026-12-31 14:30 +01:00" (default: the latest)')
    branch: str | None = argument('--branch', metavar='N',
                                  help='restore this branch (default: the one of that time)')
    source: str | None = argument(
        '--from', metavar='URL', help='restore another backup, such as that of an earlier cluster,'
        ' as listed by -n (default: that of the latest)')
    no_history: bool = flag('--no-history', help='erase the cluster, and restore'
                            ' only that state, which needs less space')
    wait: float | None = argument(
        '--wait', metavar='SECONDS', type=typed(seconds), help='how long to wait'
        ' for the applications to stop (default: no limit on a terminal, otherwise not at all)')
    lost_blobs: bool = flag('--lost-blobs', help='restore all the rest if blobs are lost')
    lost_stores: list[str] = argument(
        '--lost-store', metavar='URL', action='append', default=[], help='with --lost-blobs:'
        ' restore without this s3://BUCKET/PREFIX of blobs if it refuses access; can be repeated')
    directory: None = removed_option('--dir', 'run this command on one of the servers')

    def check(self) -> None:
        self.refuse_json()

    def act(self) -> None:
        """Setting the server's files aside is a question of its own."""
        directory = control.directory_of(self.general_options.file)
        if directory is None or self.general_options.address:
            from .. import previous_release
            from ..paths import ETC
            previous_release.refuse_installed(ETC)
            raise UsageError(NO_SERVER)
        from ..install.job_process import JobProcess
        cluster = settings_of(self.general_options).value('cluster', str)
        job = JobProcess(directory, self.job_arguments())
        while (line := job.follow()) is not None:
            if question := json.loads(line):
                loss, about = question
                guard(self, cluster, loss, 'Restore?', unasked='refuse', about=about)
            job.consent()

    def job_arguments(self) -> list[str]:
        values = {'--at': self.at, '--branch': self.branch, '--from': self.source,
                  '--wait': self.wait}
        arguments = ['%s=%s' % (option, value) for option, value in values.items()
                     if value is not None]
        arguments += ['--lost-store=' + url for url in self.lost_stores]
        if self.wait is None and is_terminal():
            arguments.append(UNTIL_STOPPED)
        if self.dry_run:
            arguments.append('--dry-run')
        if self.no_history:
            arguments.append('--no-history')
        if self.lost_blobs:
            arguments.append('--lost-blobs')
        return arguments
