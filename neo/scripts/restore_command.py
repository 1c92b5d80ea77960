"""`neoctl restore`.  It is among the programs, because only they may import `neo/server`."""
import gc
import math
from argparse import ArgumentTypeError
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from ..cli.confirmation import guard, is_terminal
from ..cluster.table.blob_settings import parse_url
from ..commands.base.admins import settings_of
from ..commands.base.arguments import argument, flag
from ..configuration.command_line import typed
from ..configuration.conf_syntax import UsageError
from ..configuration.option_values import seconds
from ..local import control
from ..setup.commands.base import SetupCommand, removed_option
from .arguments import keep_private

if TYPE_CHECKING:
    from ..restoring.request import RestoreRequest

NO_SERVER = ('this command restores a neoserver, and runs on its machine or in its container. For'
             ' separate daemons, see "Restore by hand" in docs/advanced-backups.md')


class Restore(SetupCommand):
    name = 'restore'
    help = "restore a neoserver's backup, in place of the cluster's data"
    details = """Run it on the machine or in the container of any server. To resume, repeat the same
        options. Without a terminal, a question needs `-y`.

        It backs up once more, verifies the point in time and the disk space while the site runs,
        and then waits for the applications to stop. Without a terminal or `--wait`, it is refused
        while they are connected. It is also refused on a standby.

        On a server with `NEO_STAGING_FROM`, it replaces the staging copy from that backup instead.
        That cannot be undone."""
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
        from ..server.restores.waiting import wait_for_own_server
        if directory := self._expected_directory():
            wait_for_own_server(directory, partial(print, flush=True))
        directory = control.directory_of(self.general_options.file)
        if directory is None or self.general_options.address:
            from ..setup import previous_release
            from ..setup.paths import ETC
            previous_release.refuse_installed(ETC)
            raise UsageError(NO_SERVER)
        self._restore_server(directory)

    def _expected_directory(self) -> str | None:
        """In a container that has just started, the server has not written its file yet."""
        options = self.general_options
        if options.address:
            return None
        directory = control.directory_of(options.file)
        if directory is None and options.file is None and control.is_container():
            return control.default_directory()
        return directory

    def request(self) -> 'RestoreRequest':
        """Raises UsageError.  The parser leaves these values alone, because they need ZODB."""
        from ..backup.location import parse_location
        from ..copying.plan import Plan
        from ..restoring.request import RestoreRequest
        from ..restoring.resolve import Request
        from .backup_options import points
        at = None if self.at is None else _parsed('--at', points, self.at)
        branch = None if self.branch is None else _parsed('--branch', _number, self.branch)
        source = None
        if self.source is not None:
            source = _parsed('--from', parse_location, self.source.rstrip('/'))
        lost_stores = tuple(_parsed('--lost-store', parse_url, url) for url in self.lost_stores)
        if lost_stores and not self.lost_blobs:
            raise UsageError('--lost-store is an option of --lost-blobs')
        wait = self.wait
        if wait is None:
            wait = math.inf if is_terminal() else 0
        return RestoreRequest(
            Request(at, branch), Plan(history=not self.no_history, lost_blobs=self.lost_blobs),
            lost_stores, at_text=self.at, source=source, wait=wait, is_preview=self.dry_run)

    def _restore_server(self, directory: str) -> None:
        """Setting its files aside is a question of its own."""
        from ..server.restores import command
        cluster = settings_of(self.general_options).value('cluster', str)

        def confirm(loss: str, about: str) -> None:
            guard(self, cluster, loss, 'Restore?', unasked='refuse', about=about)

        request = self.request()
        keep_private()
        gc.freeze()                     # the site waits for the exit, too
        command.run(request, directory, confirm)


def _parsed[T](option: str, parse: Callable[[str], T], text: str) -> T:
    try:
        return parse(text)
    except (ArgumentTypeError, ValueError) as error:
        raise UsageError('argument %s: %s' % (option, error)) from None


def _number(text: str) -> int:
    try:
        return int(text)
    except ValueError:
        raise ValueError('invalid int value: %r' % text) from None
