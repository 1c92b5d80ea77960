"""Runs a command, and applies -n, -y, --json, the identity check and the guard."""
from collections.abc import Callable
from contextlib import ExitStack

from ...cluster.formatting import printable
from ...configuration.client_options import print_hints
from ...configuration.option_sources import CREDENTIALS
from ...runtime.system.output import declare_result, print_json
from .admins import (Admins, admin_addresses, admin_protection, cluster_names, required_masters,
                     tls_files)
from .command import ClusterCommand, Command, Output, Result
from .connection import Connection
from .consent import confirm


def run(command: Command, admins: Callable[..., Admins] = Admins) -> int:
    """Return the exit status.  `admins` makes the callable that sends requests."""
    if command.only_prints():
        declare_result()
    if command.reads_settings:
        print_hints('neoctl', ['admin', *CREDENTIALS])
    if isinstance(command, ClusterCommand):
        command.cluster = _connect(command, admins)
        with ExitStack() as command.cleanup:
            output = _carry_out(command)
    else:
        output = command.run()
    return _show(output, command.is_json)


def _connect(command: ClusterCommand, admins: Callable[..., Admins]) -> Connection:
    """Return a connection that refuses another cluster than the one that the options name."""
    options = command.general_options
    masters = None
    if not command.read_only:
        masters = required_masters(options)     # first, because the file is read only once
    tls = tls_files(options)
    sender = admins(admin_addresses(options), options.timeout, admin_protection(options),
                    *cluster_names(options), masters, bool(command.destroys))
    return Connection(sender, options.timeout, tls)


def _carry_out(command: ClusterCommand) -> Output:
    command.prepare()
    if command.dry_run:
        return command.preview()
    for risk in command.risks():
        command.was_guarded = confirm(command, risk)
    return command.run()


def _show(output: Output, is_json: bool) -> int:
    if output is None:
        return 0
    if isinstance(output, str):
        output = Result({'message': output}, [output])
    if is_json:
        print_json(output.data, output.indent)
    else:
        for line in output.lines:
            print(printable(line))
    return output.status
