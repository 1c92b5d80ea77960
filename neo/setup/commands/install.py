"""`neoctl install` and `uninstall`."""
import shlex
from pathlib import Path
from typing import TYPE_CHECKING

from ...commands.base.arguments import argument, flag
from ...configuration.conf_syntax import UsageError
from .base import NO_ANCESTRY, SetupCommand, removed_option, timeout_option

if TYPE_CHECKING:
    from ..bundle import Bundle


class Install(SetupCommand):
    name = 'install'
    help = ('set this machine up from its bundle, and start its server. Can be repeated, and'
            ' overwrites no data')
    details = """Run it as root. It creates the user `neo`, installs the bundle's release, writes
        the site's files into `/etc/neo`, and starts the service `neoserver`. A bundle that lies in
        the site's directory is first written again.

        It refuses the bundle of another site or machine, a data or backup directory that has
        disappeared, a machine with a `neo.conf`, and a Python that the user `neo` cannot run.

        `application.tar` gives an application the addresses and the client's secret, in
        `/etc/neo/clients`. `--zope` keeps the previous file as `zope.conf.before-neo`. It is
        refused if the site has a database and the cluster is empty: migrate first."""
    destroys = 'variables that the machine has, but the bundle lacks'
    dry_run_help = 'only run the checks, and show what would be done'

    timeout: float | None = timeout_option()
    bundle: str = argument(metavar='BUNDLE', help='a file written by `neoctl init`')
    restart: bool = flag('--restart', help='allow a running server to restart, if its programs or'
                         ' files differ. Give it on one machine at a time')
    old_copy: None = removed_option('--old-copy', NO_ANCESTRY)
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
        from .. import site
        from ..bundle import read_bundle
        from ..system import changing_machine
        with changing_machine():
            directory = Path(self.bundle).parent
            has_site = site.has_site(directory)
            if has_site:
                site.check_credentials(directory)
                site.write_bundles(directory)
            bundle = read_bundle(self.bundle)
            if bundle.host is None:
                self._install_for_applications(bundle)
                return
            self._install_server(bundle)
            if has_site and not self.dry_run:
                site.note_used_backup(directory, bundle.variables)

    def _install_for_applications(self, bundle: 'Bundle') -> None:
        if self.restart:
            raise UsageError('%s is for applications: install it with `neoctl install %s`, without'
                             ' --restart' % (self.bundle, shlex.quote(self.bundle)))
        from ..install import application
        application.install(bundle, self)

    def _install_server(self, bundle: 'Bundle') -> None:
        if self.zope or self.user or self.python:
            raise UsageError('--zope, --user and --python are for application.tar, and %s is for'
                             ' the machine %s' % (self.bundle, bundle.host))
        from ..install import readiness
        from ..install.machine import Machine, Request
        request = Request(restart=self.restart, timeout=self.timeout, yes=self.yes,
                          dry_run=self.dry_run)
        Machine(bundle, request).install()
        if self.dry_run:
            return
        if len(bundle.variables.hosts) == 1:    # otherwise, the next machine may be missing
            readiness.await_up_to_date(bundle.variables, self.timeout)
        print('neoserver is running. For the status, run `neoctl print summary`')


class Uninstall(SetupCommand):
    name = 'uninstall'
    help = ("remove NEO's service and programs from this machine. Keeps the data, the backup and"
            ' the settings')
    details = """Run it as root. Refused unless the cluster confirms that this machine's storage and
        master were dropped."""
    destroys = 'with --force, nodes that the cluster needs'
    dry_run_help = 'only show what would be done'

    force: bool = flag('--force', help='even if the cluster needs this machine')

    def check(self) -> None:
        self.require_linux()
        super().check()

    def act(self) -> None:
        from ..install.uninstall import uninstall
        from ..system import changing_machine
        with changing_machine():
            uninstall(self, self.force)
