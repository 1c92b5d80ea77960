"""`neoctl restore`."""
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from ...cli.confirmation import guard
from ...commands.base.arguments import argument, flag
from ...configuration.conf_syntax import UsageError
from ..grammar import OUT
from .base import SetupCommand

if TYPE_CHECKING:
    from ..deploy.restore import Ask


class Restore(SetupCommand):
    name = 'restore'
    help = ("restore the installation's backup: with --in-place, in place of the cluster's data;"
            ' otherwise from a bucket into the new cluster, after all machines were lost')
    details = """The backup's machine does the work, and then starts the next backup. To resume,
        repeat the same options. Without a terminal, a question needs `-y`.

        Refused while applications are connected, and on a standby. Without `--in-place`, it is also
        refused if the cluster already has the site's data, or 50 transactions of its own."""
    destroys = "the new cluster's commits; with --in-place, all commits after the restored point"
    dry_run_help = 'only list the backups, and show the plan'

    in_place: bool = flag(
        '--in-place', help='back up once more, verify the point in time and the disk space, ask,'
        " and replace the cluster's data. The backup may be in a directory or a bucket")
    at: str | None = argument('--at', metavar='TID|TIME',
                              help='restore this point in time (default: the latest)')
    branch: str | None = argument('--branch', metavar='N',
                                  help='restore this timeline (default: the newest)')
    source: str | None = argument(
        '--from', metavar='URL', help='restore the backup of an earlier cluster, as listed by -n'
        ' (default: that of the latest); with --in-place, also a directory')
    lost_blobs: bool = flag('--lost-blobs', help='restore all the rest if blobs are lost')
    lost_stores: list[str] = argument(
        '--lost-store', metavar='URL', action='append', default=[], help='with --lost-blobs:'
        ' restore without this s3://BUCKET/PREFIX of blobs if it refuses access; can be repeated')
    directory: str | None = argument(
        '--dir', '--out', metavar='DIR',
        help="directory of the bundles (default: ./%s; the backup's machine needs none)" % OUT)

    def check(self) -> None:
        self.refuse_json()
        if self.is_cluster_named():
            raise UsageError('restore takes no -f or -a: choose the cluster with --dir')

    def act(self) -> None:
        from ..deploy.restore import backup_machine
        with backup_machine(self.directory, self.in_place) as (ask, cluster):
            if self.in_place:
                self.replace_with_consent(ask, cluster)
            else:
                self.restore_with_consent(partial(ask, 'restore'), cluster)

    def replace_with_consent(self, ask: 'Ask', cluster: str) -> None:
        """The job waits for the answer, so that it need not verify the backup again."""
        question = ask('begin_in_place', self._job_arguments())
        if question is None:
            return
        loss, about = question
        guard(self, cluster, loss, 'Restore?', unasked='refuse', about=about)
        ask('accept_in_place')

    def restore_with_consent(self, attempt: Callable[[list[str]], str | None],
                             cluster: str) -> None:
        """The job goes ahead only if the risk is still the one that was accepted."""
        arguments = self._job_arguments()
        risk = attempt(arguments)
        if risk is None:
            return
        guard(self, cluster, risk, 'Restore?', unasked='refuse')
        if attempt([*arguments, '--accepted=' + risk]):
            raise UsageError('the cluster has changed meanwhile: stop the applications, and repeat'
                             ' this command')

    def _job_arguments(self) -> list[str]:
        values = {'--at': self.at, '--branch': self.branch, '--from': self.source}
        arguments = ['%s=%s' % (option, value) for option, value in values.items()
                     if value is not None]
        arguments += ['--lost-store=' + url for url in self.lost_stores]
        if self.dry_run:
            arguments.append('--dry-run')
        if self.lost_blobs:
            arguments.append('--lost-blobs')
        return arguments
