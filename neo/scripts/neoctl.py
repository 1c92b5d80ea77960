"""The command neoctl."""
import argparse
import io
import os
import sys
from contextlib import redirect_stderr
from difflib import get_close_matches
from functools import cache, partial

from .. import __version__
from ..cluster.formatting import json_text, printable
from ..cluster.monitoring.summary import Nothing
from ..cluster.table.policies import KEEP_HISTORY
from ..configuration.client_options import CTL_FILE, check_config, print_hints
from ..configuration.option_sources import CHECK_CONFIG, CREDENTIALS
from ..configuration.options import (ADMIN, ADMIN_PORT, BIND, Parser, UsageError, seconds,
                                     tls_options, typed)
from ..ctl import completion, losses, masters, top
from ..ctl.commands import Command, Misused, NotAvailable, add_commands, named, names_nodes
from ..ctl.help import arrange_help
from ..procedures import holds, keep_history, sites
from ..procedures.admin_connection import (Admins, admin_addresses, admin_protection, cluster_names,
                                           settings_of, tls_files)
from ..procedures.confirmation import Declined
from ..procedures.consent import confirm, confirm_minutes, confirm_plan
from ..procedures.masters import change
from ..procedures.waiting import answer_when_ready, wait
from ..protocol.limits import WAIT_TIMEOUT
from ..protocol.packets import DescribeCluster, Finalize, ForceStart, PlanFollowing, PlanForcedStart
from ..protocol.types import ClusterState, Policies
from ..runtime.ask import TIMEOUT, NoAnswer
from ..runtime.security.protection import ProtectionError
from ..setup.grammar import COMMANDS as SETUP_COMMANDS
from ..setup.grammar import add_setup_commands


UNKNOWN = 3                     # status of `--check`, as monitoring plug-ins have it
BLOB_COMMANDS = ('set', 'blob-store'), ('print', 'blobs'), ('blobs', 'move'), ('blobs', 'check')


# -- command line -----------------------------------------------------------------------------
def parser():
    result = Parser(prog='neoctl', allow_abbrev=False,
                    description='Inspect and administer a NEO cluster.',
                    epilog='Each command has its own `--help`. Give a node by id (S3) or by name'
                    ' (storage3); an id takes precedence. Changes need a running cluster, except'
                    ' `start`, `stop`, and `kill` of an admin node.')
    add_general(result)
    result.set_defaults(address=None, file=None, section=None, timeout=None, ca=None, cert=None,
                        key=None, secret_file=None, hostname=None)
    result.add_argument('--check-config', action='store_true', help=CHECK_CONFIG)
    result.add_argument('--completion', choices=completion.SHELLS,
                        help='print the completion script for this shell, to be sourced in its'
                        ' startup file')
    result.add_argument('--version', action='version', version='%(prog)s ' + __version__,
                        help='print the version')
    behind = argparse.ArgumentParser(add_help=False)
    add_general(behind, hidden=True)
    add_setup_commands(add_commands(result, behind))
    arrange_help(result)
    return result


shared_parser = cache(parser)           # for a process that runs many commands


def add_general(parser, hidden=False):
    """What is accepted before a command, and behind it too."""
    def add(*flags, help, **more):
        parser.add_argument(*flags, default=argparse.SUPPRESS, help=help, **more)

    def shown(text):
        return argparse.SUPPRESS if hidden else text
    add('--json', action='store_true', help='print JSON')
    add('-a', '--address', metavar='HOST:PORT[,…]',
        help=shown('address of an admin node; given several, neoctl uses one that responds'
                   ' (default: 127.0.0.1:%d)' % ADMIN_PORT))
    add('-f', '--file', metavar='FILE',
        help=shown('configuration file: use its `admin` key, or else the `bind` address of its'
                   ' admin section (default: %s)' % CTL_FILE))
    add('-s', '--section', metavar='NAME', help=shown('section of that file (default: admin)'))
    add('--hostname', metavar='NAME',
        help=shown('host name for that file (default: the short host name)'))
    add('-t', '--timeout', metavar='SECONDS', type=typed(seconds),
        help=shown('total time limit (default: %g for each response, and no limit for `drain` and'
                   ' `drop`). A last request may take 2 s more. `pack` and `top` always run to'
                   ' completion' % TIMEOUT))
    for option in tls_options('neoctl'):
        add('--' + option.key, metavar=option.metavar, help=shown(option.help))


def pack(options, answers, tls):
    # Most commands need no client.
    from ..procedures import packing
    print_result(options, *packing.pack(options, answers, tls))


def show_top(options, answers, tls):
    from ..procedures.top import survey
    found = survey(options, answers, tls)
    if getattr(options, 'json', False):
        print(json_text(found, indent=2))
    else:
        print('\n'.join(map(printable, top.lines(found, options.limit))))


def use_buckets(options, answers, tls):
    from ..procedures.blobs import blob_commands, blob_store
    if options.what == 'blob-store':
        return print_message(options, blob_store.change(options, answers, tls))
    command = {'blobs': blob_commands.describe, 'move': blob_commands.move,
               'check': blob_commands.check}[options.what]
    return report(options, *command(options, answers(DescribeCluster()), tls))


def check_all(options, request, answers, tls):
    """Start the comparison of the copies, and check the buckets meanwhile."""
    description = answers(DescribeCluster())
    text = answers(request).message
    if description.table is None or not Policies.of(description.table.policies).blobs.buckets:
        return print_message(options, text)
    if options.arguments != [(None, None)]:
        return report(options, {'message': text, 'blobs': None},
                      [text, 'the buckets were not checked: run `neoctl blobs check`'], 0)
    from ..procedures.blobs import blob_commands
    if not getattr(options, 'json', False):
        print(printable(text), flush=True)
    found, lines, status = blob_commands.check(options, description, tls)
    return report(options, {'message': text, 'blobs': found}, lines, status)


def print_result(options, data, lines, indent=None):
    if getattr(options, 'json', False):
        print(json_text(data, indent=indent))
    else:
        for line in lines:
            print(printable(line))


def print_message(options, text):
    print_result(options, {'message': text}, [text], indent=2)


def report(options, data, lines, status):
    print_result(options, data, lines, indent=2)
    return status


def certify(options):
    """What needs no cluster, but a package that nothing else needs."""
    try:
        from ..procedures import certificates
    except ImportError:
        raise UsageError('`neoctl cert` needs cryptography 42 or later: pip install cryptography')
    lines, data = certificates.run(options)
    print_result(options, data, lines, indent=2)


def set_up(options):
    from ..setup import commands
    commands.run(options)


def truncate(options, command, answers, tls):
    from ..procedures import truncation
    tid = command.request.tid
    if not options.dry_run:
        return show(options, command, truncation.truncate(options, answers, tid, tls))
    found = truncation.Survey(answers(DescribeCluster()), tid, options.timeout, tls)
    print_result(options, found.data(), found.lines())


# -- destructive commands: each function returns whether to continue, or raises Declined ----------
def forces(options, answers):
    def survey(description):
        return loss
    loss = answers(PlanForcedStart()).message
    if options.dry_run:
        print_message(options, loss)
    elif options.yes:
        print('neoctl: ' + printable(loss), file=sys.stderr)
    # Nodes may come and go during the wait.  The operator must have seen the latest loss.
    while confirm(options, answers, survey, 'Start without the missing nodes?'):
        if answers(DescribeCluster()).state == ClusterState.RUNNING:
            print_message(options, 'the cluster is running: it has started without force')
            return False
        shown = loss
        loss = answers(PlanForcedStart()).message
        if loss == shown:
            break
    return not options.dry_run


def follows(options, answers):
    def survey(description):
        plan = answers(request)
        return plan.message if plan.removes else ''
    request = PlanFollowing(refuses_drill=options.command == 'standby')
    if options.dry_run:
        print_message(options, answers(request).message)
    confirm(options, answers, survey, 'Remove the transactions that only this cluster has?')
    return not options.dry_run


def accepts_loss(options, answers):
    survey = partial(losses.loss_of, options)
    if options.dry_run:
        print_message(options, survey(answers(DescribeCluster())) or 'nothing would be lost')
    confirm(options, answers, survey)
    return not options.dry_run


# -- running a command ----------------------------------------------------------------------------
def changes_masters(options, description, answers):
    """Carry out `add` or `drop` if it is about a master, and return whether it is."""
    try:
        request = masters.request(options, description)
    except ValueError as error:
        raise Misused('%s: %s' % (options.command, error)) from None
    if request is not None:
        show(options, Command(request, lambda answer: [answer.message], lambda answer: {
            'message': answer.message, 'warnings': answer.warnings}),
            change(answers, request, answers.until))
    return request is not None


def show(options, command, answer):
    if getattr(options, 'json', False):
        print(json_text(command.data(answer), indent=2))
    else:
        for line in command.show(answer):
            print(printable(line))


def run(options, admins=Admins):
    """Give the exit status; None is 0."""
    if options.command == 'watch' and getattr(options, 'json', False):
        raise Misused('watch: --json is not supported; use `print summary --json`')
    print_hints('neoctl', ['admin', *CREDENTIALS])
    if options.command == 'print' and options.what == 'rescued':
        from ..procedures import rescued
        return rescued.run(options)
    tls = tls_files(options)
    if options.check_config:
        admin_addresses(options)
        return check_config('neoctl', settings_of(options), tls, {'admin': BIND[ADMIN]})
    answers = admins(admin_addresses(options), options.timeout, admin_protection(options),
                     *cluster_names(options))
    options.wait_timeout = options.timeout or WAIT_TIMEOUT
    options.timeout = options.timeout or TIMEOUT
    if options.command == 'pack':
        return pack(options, answers, tls)
    if options.command == 'top':
        return show_top(options, answers, tls)
    if (options.command, getattr(options, 'what', None)) in BLOB_COMMANDS:
        return use_buckets(options, answers, tls)
    if options.command == 'blobs' and options.what in ('unpin', 'resume'):
        from ..procedures.blobs import resuming, unpinning
        if not accepts_loss(options, answers):
            return 0
        text = {'unpin': unpinning.unpin, 'resume': resuming.resume}[options.what](options, answers)
        return print_message(options, text)
    if options.command == 'blobs' and options.what == 'forget':
        from ..procedures.blobs.forgetting import forget
        return report(options, *forget(options, answers, tls))
    if options.command in ('retire', 'resume') or getattr(options, 'what', None) == 'holds':
        return report(options, *holds.run(options, answers))
    if options.command == 'watch':
        from ..procedures import watching
        return watching.watch(answers, answers.until)
    if names_nodes(options):
        description = answers(DescribeCluster())
        if options.command in ('add', 'drop') and changes_masters(options, description, answers):
            return 0
        named(options, description)
    command = options.make(options)
    confirm_minutes(options)
    if losses.name_of(options) in losses.COMMANDS and not accepts_loss(options, answers):
        return 0
    if options.command in ('drill', 'switchover', 'takeover'):
        return show(options, command, sites.run(options, answers))
    if options.command == 'finalize':
        confirm_plan(options, answers, Finalize(True), 'Finalize?')
        return show(options, command, answer_when_ready(answers, command.request))
    if options.command == 'check':
        return check_all(options, command.request, answers, tls)
    if options.command == 'truncate':
        return truncate(options, command, answers, tls)
    if type(command.request) is ForceStart and not forces(options, answers):
        return 0
    if getattr(options, 'state', None) == ClusterState.STARTING_BACKUP and not follows(
            options, answers):
        return 0
    if getattr(options, 'state', None) == ClusterState.STOPPING_BACKUP:
        return show(options, command,
                    sites.after_rescue(lambda: answers(command.request), answers.until))
    if getattr(options, 'what', None) == KEEP_HISTORY and not keep_history.is_meant(
            options, answers, tls):
        return 0
    answer = answers(command.request)
    awaited = command.awaited
    if awaited is not None and awaited.is_due(answer):
        wait(answers, awaited, answers.until)
        answer.message = awaited.done
    show(options, command, answer)
    return command.status(answer)


def not_known(options, why):
    """What `--check` says without an answer: monitoring reads what is printed, and no errors."""
    if getattr(options, 'json', False):
        print(json_text({'status': 'UNKNOWN', 'reason': why}, indent=2))
    else:
        print('UNKNOWN: %s' % printable(why))
    return UNKNOWN


def means_check(arguments):
    """Return whether `--check` is among these arguments, possibly misspelled."""
    options = [it.lstrip('-').partition('=')[0].lower() for it in arguments if it.startswith('-')]
    return bool(get_close_matches('check', options, cutoff=.75))


def main(arguments=None):
    arguments = sys.argv[1:] if arguments is None else arguments
    if not means_check(arguments):
        return execute(arguments)
    # To monitoring, the usual status of a wrong command line would mean CRITICAL.
    errors = io.StringIO()
    try:
        with redirect_stderr(errors):
            status = execute(arguments)
    except SystemExit as leaving:
        if not leaving.code:
            raise
        return not_known(argparse.Namespace(json='--json' in arguments), errors.getvalue().strip())
    sys.stderr.write(errors.getvalue())
    return status


def execute(arguments, admins=Admins):
    """Return the exit status.  `admins` makes the callable that sends requests."""
    grammar = shared_parser()
    options = grammar.parse_args(arguments)
    if options.completion is not None:
        print(completion.script(options.completion, grammar), end='')
        return 0
    if options.command is None and not options.check_config:
        grammar.print_help()
        return 2
    if options.check_config:
        options.command = None          # it is not run
    try:
        status = {'cert': certify, **dict.fromkeys(SETUP_COMMANDS, set_up)}.get(
            options.command, partial(run, admins=admins))(options)
        sys.stdout.flush()
        return status or 0
    except (NotAvailable, UsageError, *ProtectionError, Nothing, NoAnswer, Declined) as e:
        why = options.settings.explained(str(e)) if 'settings' in options else str(e)
        if getattr(options, 'check', False):
            return not_known(options, why)
        print('neoctl: %s' % printable(why), file=sys.stderr)
        return 1
    except Misused as e:
        Parser(prog='neoctl ' + options.command).error(str(e))      # its --help says more
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
    except KeyboardInterrupt as e:
        if str(e):
            print('neoctl: %s' % printable(str(e)), file=sys.stderr)
        return 130


if __name__ == '__main__':
    sys.exit(main())
