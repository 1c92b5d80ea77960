"""What the commands that write bundles or change machines have in common."""
import sys
from argparse import SUPPRESS, Action, ArgumentParser, Namespace
from typing import Any

from ...commands.base.arguments import argument
from ...commands.base.command import Command, Output
from ...configuration.command_line import typed
from ...configuration.conf_syntax import UsageError
from ...configuration.option_values import seconds
from ...platforms import IS_LINUX, NEEDS_LINUX

NO_CERTIFICATES = ('a site now has secrets, which do not expire. For an installation of NEO 2.9,'
                   ' see "Keep the daemons of an installation" in the file UPGRADE')
NO_RECOVERY = 'see "If neo-cluster is lost or stolen" in docs/security.md'
NO_ANCESTRY = 'an old copy of the directory needs no option. -n shows what it would change'


def timeout_option() -> Any:
    """Declare -t.  As the field `timeout`, it is also accepted before the command, so a default
    here would overwrite it.  Each wait has its own default."""
    return argument('-t', '--timeout', metavar='SECONDS', type=typed(seconds), default=SUPPRESS,
                    help='time limit of each wait for a server (default: an hour)')


class RemovedOption(Action):
    """Its `const` says what replaces it."""

    def __call__(self, parser: ArgumentParser, namespace: Namespace, values: object,
                 option_string: str | None = None) -> None:
        parser.exit(2, '%s: %s was removed: %s\n' % (parser.prog, option_string, self.const))


def removed_option(flag: str, replacement: str) -> Any:
    """Declare an option of NEO 2.9, which is refused with what replaces it."""
    return argument(flag, action=RemovedOption, const=replacement, nargs='*', help=SUPPRESS)


class SetupCommand(Command):
    """A command that can be repeated after an interruption.  Only the work itself can tell what
    would be lost, so it applies -n and calls the guard."""

    def run(self) -> Output:
        from ..system import os_error_text
        self.check()
        try:
            self.act()
        except KeyboardInterrupt as error:      # the guard has its own message
            raise KeyboardInterrupt(str(error) or 'interrupted: repeat the command to complete it')
        except OSError as error:
            raise UsageError(os_error_text(error))
        return None

    def check(self) -> None:
        """Refuse what cannot work, before anything is read."""
        self.refuse_json()
        self.warn_if_cluster_is_named()

    def act(self) -> None:
        raise NotImplementedError

    def require_linux(self) -> None:
        if not IS_LINUX:
            raise UsageError(NEEDS_LINUX % self.name)

    def refuse_json(self) -> None:
        if self.is_json:
            raise UsageError('%s has no JSON output: its exit status says whether it succeeded'
                             % self.name)

    def is_cluster_named(self) -> bool:
        return bool(self.general_options.file or self.general_options.address)

    def warn_if_cluster_is_named(self) -> None:
        if self.is_cluster_named():
            print('neoctl: warning: -f and -a do not choose the cluster for %s, and are ignored'
                  % self.name, file=sys.stderr)
