"""`neoctl install` and `uninstall`."""
import os
import shlex
from pathlib import Path
from typing import TYPE_CHECKING

from ...commands.base.arguments import argument, flag
from ...configuration.conf_syntax import UsageError
from ...disk import exists
from .base import SetupCommand, timeout_option

if TYPE_CHECKING:
    from ..bundles.bundle import Bundle


class Install(SetupCommand):
    name = 'install'
    help = ('set this machine up from its bundle, and start its nodes. Can be repeated, and'
            ' overwrites no data and no edited file')
    details = """Run it as root, and with `--restart` on one machine at a time. A new node joins the
        cluster; a dropped one stays out. New versions of files that you edited go to
        `/etc/neo/proposed`, but `--restart` and `deploy` replace `neo.conf`, and move its edits to
        `local.conf`. Supervisor restarts the nodes of a machine that gets a master.

        It refuses a damaged, foreign or outdated bundle, an unknown host, a port in use, another
        CA, an expired certificate, a clock that is 5 minutes off, a missing data or backup
        directory, another cluster's files, a handwritten `neo.conf`, and a Python that the user
        `neo` cannot run.

        `--zope` keeps the previous file as `zope.conf.before-neo`. It is refused if the site has a
        database and the cluster is empty: migrate first."""
    destroys = 'alerts and site files that the bundle lacks; with --old-copy, all later changes'
    dry_run_help = 'only run the checks, and show what would be done'

    timeout: float | None = timeout_option()
    bundle: str = argument(metavar='BUNDLE', help='a file written by `neoctl init`')
    restart: bool = flag(
        '--restart', help="switch to the bundle's release, and restart the nodes whose programs or"
        ' settings differ, once they may stop')
    old_copy: bool = flag(
        '--old-copy', help='accept a bundle that does not descend from the installed one, which'
        ' undoes the changes and revocations that it lacks')
    python: str | None = argument(
        '--python', metavar='FILE', help="for application.tar: install the bundle's NEO into the"
        ' environment of this interpreter, now and with later bundles')
    zope: str | None = argument(
        '--zope', metavar='FILE',
        help='for application.tar: switch the main database of this zope.conf to the cluster')
    user: str | None = argument(
        '--user', metavar='NAME', help='for application.tar: the user that runs the application'
        " (default: the owner of Zope's var directory)")

    def check(self) -> None:
        self.require_linux()
        super().check()

    def act(self) -> None:
        from ..bundles.bundle import read_bundle
        from ..changes import changing_machine
        with changing_machine() as scratch:
            bundle = read_bundle(self.bundle)._replace(is_forced=self.old_copy)
            if bundle.host is None:
                self._install_for_applications(bundle, scratch)
            else:
                self._install_nodes(bundle, scratch)

    def _install_for_applications(self, bundle: 'Bundle', scratch: str) -> None:
        if self.restart or _is_alone():
            raise UsageError('%s is for applications: install it with `neoctl install %s`, without'
                             ' --restart' % (self.bundle, shlex.quote(self.bundle)))
        from ..install import application
        application.install(bundle, self, scratch)

    def _install_nodes(self, bundle: 'Bundle', scratch: str) -> None:
        if self.zope or self.user or self.python:
            raise UsageError('--zope, --user and --python are for application.tar, and %s is for'
                             ' the machine %s' % (self.bundle, bundle.host))
        from ..bundles import ancestry, used_backup
        from ..install import machine
        out = Path(self.bundle).parent
        mode = machine.Mode(self.restart or _is_alone(), self.restart, timeout=self.timeout,
                            has_used_backup=used_backup.is_recorded(out, bundle.layout))
        machine.install(bundle, mode, self, scratch)
        is_in_directory = exists(out / ancestry.FILE)           # and not copied alone
        if bundle.host == bundle.layout.backup_host and is_in_directory and not self.dry_run:
            used_backup.record(out, bundle.layout)


def _is_alone() -> bool:
    """Return whether this is install.pyz, which brings no programs for the nodes."""
    return not os.path.exists(__file__)


class Uninstall(SetupCommand):
    name = 'uninstall'
    help = ("remove NEO's services and programs from this machine. Keeps the data, the backups and"
            ' the configuration')
    details = """Run it as root. Refused unless the cluster confirms that this machine's storage and
        master were dropped."""
    destroys = 'with --force, nodes that the cluster needs'
    dry_run_help = 'only show what would be done'

    force: bool = flag('--force', help='even if the cluster needs this machine')

    def check(self) -> None:
        self.require_linux()
        super().check()

    def act(self) -> None:
        from ..changes import changing_machine
        from ..install.uninstall import uninstall
        with changing_machine():
            uninstall(self, self.force)
