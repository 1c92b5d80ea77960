"""`neoctl deploy`."""
from pathlib import Path

from ...commands.base.arguments import argument, flag
from ..paths import OUT
from .base import NO_ANCESTRY, NO_RECOVERY, SetupCommand, removed_option, timeout_option


class Deploy(SetupCommand):
    name = 'deploy'
    help = 'run `install` on the machines, over SSH: to install, change settings or upgrade'
    details = """It uses `ssh`, and `sudo` unless it logs in as root. It first checks all machines.
        Then it changes one at a time, and waits until each server is up to date. It restarts only
        servers whose programs or files differ. With fewer than three machines, or while one is
        down, applications wait during a restart.

        If a server does not start, that machine gets its previous programs and files back, and the
        command stops. It also fails if a server cannot write the backup. After Ctrl-C, repeat the
        command to do the rest."""
    destroys = 'variables that the machines have, but the directory lacks'
    dry_run_help = 'only run the checks, and show the plan'

    timeout: float | None = timeout_option()
    hosts: list[str] = argument(nargs='*', metavar='HOST',
                                help='change only these machines (default: all)')
    downgrade: bool = flag(
        '--downgrade',
        help='install the release that the machines ran before, or that of an older neoctl')
    directory: Path = argument('--dir', metavar='DIR', type=Path, default=OUT,
                               help='directory that `neoctl init` wrote (default: ./%s)' % OUT)
    old_copy: None = removed_option('--old-copy', NO_ANCESTRY)
    withdraw_ca: None = removed_option('--withdraw-ca', NO_RECOVERY)

    def act(self) -> None:
        from ..deploy import deploy
        from ..install.machine import Request
        request = Request(restart=True, downgrade=self.downgrade, timeout=self.timeout,
                          yes=self.yes, dry_run=self.dry_run)
        deploy(self.directory, self.hosts, request)
