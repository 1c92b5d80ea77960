"""Tab completion for neoctl.  At each tab, the shell runs neoctl, and argcomplete answers.

Only completion imports argcomplete, so that other commands do not start more slowly."""
import os
from argparse import Action, ArgumentParser, Namespace
from collections.abc import Collection

from ...configuration.conf_syntax import UsageError
from ...protocol.packets import DescribeCluster
from ...runtime.ask import NoAnswer
from ...runtime.security.protection import ProtectionError
from .admins import Admins, admin_addresses, admin_protection
from .arguments import NODE

SHELLS = 'bash', 'zsh', 'fish'
TIMEOUT = 2                     # seconds that a tab waits for the cluster
# Files are offered for the arguments with these metavars.
PATHS = 'FILE', 'DIR', 'DIRECTORY', 'BUNDLE', 'PLACE'
ZSH_SETUP = '(( $+functions[compdef] )) || { autoload -U compinit && compinit }\n'


def script(shell: str) -> str:
    """Return the code that makes this shell ask neoctl for completions."""
    from argcomplete.shell_integration import shellcode
    # With its defaults, the shell would offer files wherever neoctl offers nothing.
    code = shellcode(['neoctl'], shell=shell, use_defaults=False)
    if shell == 'zsh':
        return ZSH_SETUP + code
    return code


def answer_shell(parser: ArgumentParser) -> None:
    """If a shell has run this process for a tab, send it the completions, and exit."""
    if '_ARGCOMPLETE' in os.environ:
        from argcomplete import autocomplete
        # Any callable may be a completer, although the annotation names a class.
        autocomplete(parser, always_complete_options=False,
                     default_completer=_values)  # type: ignore[arg-type]


def _values(prefix: str, action: Action, parser: ArgumentParser, parsed_args: Namespace
            ) -> list[str]:
    """Return what may be typed for an argument that has no `choices`."""
    from argcomplete.completers import FilesCompleter
    if action.metavar == NODE:
        return _node_ids(parsed_args, parser.get_default('command_class').node_kinds)
    if action.metavar in PATHS:
        return list(FilesCompleter()(prefix))
    if '|' in str(action.metavar):      # as in true|false
        return str(action.metavar).split('|')
    return []


def _node_ids(options: Namespace, kinds: Collection[int]) -> list[str]:
    """Ask the cluster that the options before the command select."""
    try:
        admins = Admins(admin_addresses(options), TIMEOUT, admin_protection(options))
        nodes = admins(DescribeCluster()).nodes
    except (UsageError, NoAnswer, *ProtectionError):
        return []
    return [node.id for node in nodes if node.kind in kinds]
