"""Runs an entry of neoctl's table, and applies -n, -y, --json, the identity check and the guard."""
from argparse import Namespace
from collections.abc import Callable, Collection, Iterable
from functools import cache
from pkgutil import resolve_name
from typing import Any, Literal

from ..cluster.formatting import printable
from ..configuration.client_options import print_hints
from ..configuration.option_sources import CREDENTIALS
from ..ctl.arguments import Argument
from ..ctl.commands import Command, named
from ..ctl.details import DETAILS
from ..ctl.effects import HARMLESS, SHOWS
from ..protocol.limits import WAIT_TIMEOUT
from ..protocol.types import NodeKind
from ..runtime.ask import TIMEOUT
from ..runtime.system.output import declare_result, print_json
from .actions import MasterRequest, change_masters, send
from .admin_connection import (Admins, admin_addresses, admin_protection, cluster_names,
                               required_masters, tls_files)
from .call import Call, Result, Risk
from .consent import confirm, confirm_minutes

Output = Result | str | None    # a string is a message
Action = Callable[[Call], Output]


def lazy(name: str, package: str = 'neo.procedures') -> Callable[[Call], Any]:
    """Import a `module:function` of the package on use: most commands need no client."""
    return lambda call: resolve_name('%s.%s' % (package, name))(call)


class Entry:
    """A command.  `make` gives its request and output, and `action` carries it out.

    If it `destroys` data, `survey` yields each risk, and continues once the guard has passed it.
    With -n, whose help is `shows`, the loss or the `preview` replaces the action.  The arguments
    name nodes of these `kinds`, unless `for_master` finds that they ask to change the masters.
    Unless it is `read_only`, the cluster must be the one that the configuration file describes.
    If it `only_prints`, it fails when its output is lost.  Its own --help adds the `details`.
    """

    def __init__(self, name: str, help: str, *arguments: Argument,
                 needs: Literal['cluster', 'settings', 'nothing'] = 'cluster',
                 kinds: Collection[NodeKind] = (NodeKind.STORAGE,),
                 for_master: MasterRequest | None = None,
                 make: Callable[[Namespace], Command] | None = None,
                 read_only: bool = False, only_prints: bool = False, details: str = '',
                 destroys: str = HARMLESS, shows: str = SHOWS,
                 survey: Callable[[Call], Iterable[Risk]] | None = None,
                 preview: Action | None = None, action: Action = send) -> None:
        if needs == 'cluster' and bool(destroys) != bool(survey):
            raise TypeError('%s needs both `destroys` and `survey`, or neither' % name)
        self.name, self.help, self.arguments = name, help, arguments
        self.needs, self.kinds, self.for_master = needs, kinds, for_master
        self.read_only = read_only
        self.only_prints = only_prints
        self.details = details or DETAILS.get(name, '')
        self.destroys, self.shows = destroys, shows
        self.make, self.survey, self.preview, self.action = make, survey, preview, action


def run(options: Namespace, admins: Callable[..., Admins] = Admins) -> int:
    """Return the exit status.  `admins` makes the callable that sends requests."""
    entry: Entry = options.entry
    call = Call(options)
    if _only_prints(entry, options):
        declare_result()
    if entry.needs != 'nothing':
        print_hints('neoctl', ['admin', *CREDENTIALS])
    if entry.needs == 'cluster':
        masters = None if entry.read_only else required_masters(options)
        call.tls = tls_files(options)
        call.ask = admins(admin_addresses(options), options.timeout, admin_protection(options),
                          *cluster_names(options), masters, bool(entry.destroys))
        options.wait_timeout = options.timeout or WAIT_TIMEOUT
        options.timeout = options.timeout or TIMEOUT
    with call.cleanup:
        output = _carry_out(entry, call)
    return _show(output, call.is_json)


def _only_prints(entry: Entry, options: Namespace) -> bool:
    """Return whether the output is all that this run is for.  A check answers by its status."""
    if getattr(options, 'dry_run', False):
        return True
    return entry.only_prints and not getattr(options, 'check', False)


def _carry_out(entry: Entry, call: Call) -> Output:
    options = call.options
    describe = cache(call.describe)
    if entry.for_master and (result := change_masters(call, entry.for_master, describe())):
        return result
    named(options, describe)
    if entry.make:
        call.command = entry.make(options)
    confirm_minutes(options)
    if entry.survey:
        risks = iter(entry.survey(call))
        if options.dry_run and not entry.preview:
            risk = next(risks, None)
            return risk and risk.loss(call.describe()) or 'nothing would be lost'
        for risk in risks:
            call.is_confirmed = confirm(options, call.ask, *risk)
        if options.dry_run:
            assert entry.preview
            return entry.preview(call)
    return entry.action(call)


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
