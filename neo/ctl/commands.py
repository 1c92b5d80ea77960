"""The commands of neoctl: what may be typed, and what is asked of the admin node for it."""
import argparse
import re
from configparser import ConfigParser

from ..cluster.ids import LETTERS
from ..cluster.monitoring import health, summary
from ..cluster.monitoring.may_stop import why_not_stop
from ..protocol.limits import MAX_NAME
from ..protocol.packets import (AddStorages, Check, DescribeCluster, DropStorage, ForceStart,
                                ForgetAdmin, Retire, SetClusterState, SetPolicy, SetPrimary,
                                Truncate, Tweak)
from ..protocol.types import ClusterState, MAX_TID, NodeKind
from . import awaited, show
from .tids import tid, tid_to_keep

DIGITS = 9                      # of a number: of a row, or of copies
MOST_DAYS = 10000               # with which the time of a pack is one at all
CERTIFICATES = 'certificates'   # the folder of `neoctl cert`
AUTHORITY_LIFETIME, LIFETIME, MOST_LIFETIME = 20 * 365, 2 * 365, 36500   # days of a certificate
STATES = 'RUNNING|STOPPING'     # that can be set; only the details name those of a standby
BOOLEANS = ConfigParser.BOOLEAN_STATES
KINDS = [kind.name.lower() for kind in LETTERS]


# -- arguments --------------------------------------------------------------------------------
def number(text):
    if not text.isdecimal():
        raise argparse.ArgumentTypeError('%r is not a number' % text)
    if len(text) > DIGITS:
        raise argparse.ArgumentTypeError('%s is too large' % text)
    return int(text)


def days(text):
    try:
        result = float(text)
    except ValueError:
        result = -1
    if not 0 <= result <= MOST_DAYS:
        raise argparse.ArgumentTypeError(
            '%r is not a number of days from 0 to %d' % (text, MOST_DAYS))
    return result


def up_to(most, noun, text):
    if not 0 < number(text) <= most:
        raise argparse.ArgumentTypeError('%r is not a %s from 1 to %d' % (text, noun, most))
    return int(text)


def node(text):
    """An id, or a name, which `named` replaces."""
    if not 0 < len(text) <= MAX_NAME:
        raise argparse.ArgumentTypeError('%r is neither the id nor the name of a node' % text)
    return text


def named(options, describe):
    """Replace the names of nodes in what was typed by their ids; raises summary.Nothing."""
    def id_of(text):
        return summary.id_of(text, describe(), options.entry.kinds)
    if getattr(options, 'node', None) is not None:
        options.node = id_of(options.node)
    if hasattr(options, 'nodes'):
        options.nodes = [text if options.command == 'add' and text == 'all' else id_of(text)
                         for text in options.nodes]
    if hasattr(options, 'arguments'):
        options.arguments = [
            (it[0], it[1] and id_of(it[1])) if isinstance(it, tuple) else it
            for it in options.arguments]


def reference(text):
    """`[ROW]:[NODE]`"""
    partition, colon, storage = text.partition(':')
    if not colon:
        raise argparse.ArgumentTypeError('%r is not [PARTITION]:[NODE]: `:` means all partitions,'
                                         ' and `:S1` all those on S1' % text)
    return number(partition) if partition else None, node(storage) if storage else None


def boolean(text):
    if text.lower() not in BOOLEANS:
        raise argparse.ArgumentTypeError('%r is neither true nor false' % text)
    return BOOLEANS[text.lower()]


def cluster_state(text):
    try:
        return ClusterState[text.upper()]
    except KeyError:
        raise argparse.ArgumentTypeError('%r is not one of %s' % (text, STATES.replace('|', ', ')))


# -- what is done ---------------------------------------------------------------------------
class Command:
    """`request` is what to ask; `show(answer)` gives lines, `data(answer)` what --json prints, and
    `status(answer)` with what to exit.  `awaited` is an Awaited, or None: it is done when it is
    answered."""

    def __init__(self, request, show, data, status=lambda answer: 0, awaited=None):
        self.request, self.show, self.data, self.status = request, show, data, status
        self.awaited = awaited


def message(request, awaited=None):
    return Command(request, lambda answer: [answer.message],
                   lambda answer: {'message': answer.message}, awaited=awaited)


def description(lines, data, *arguments):
    def of(function):
        def described(answer):
            if answer.primary is None:
                raise summary.Nothing(answer.reason)
            return function(answer, *arguments)
        return described
    return Command(DescribeCluster(), of(lines), of(data))


def start(options):
    if not options.force and (options.dry_run or options.yes):
        raise Misused('start: -n and -y are for --force')
    return message(ForceStart() if options.force else SetClusterState(ClusterState.RUNNING))


def set_cluster(options):
    if options.state != ClusterState.STARTING_BACKUP and (options.dry_run or options.yes):
        raise Misused('set cluster: -n and -y are only for becoming a standby')
    return message(SetClusterState(options.state))


def print_node(options):
    kind = NodeKind[options.type.upper()] if options.type else None
    return description(show.node_lines, summary.nodes, kind)


def print_pt(options):
    return description(show.pt_lines, summary.pt, options.min, options.max, options.node)


def printing(name):
    return lambda options: description(getattr(show, name + '_lines'), getattr(summary, name))


def print_summary(options):
    if not options.check:
        return printing('summary')(options)
    return Command(DescribeCluster(), lambda answer: ['%(status)s: %(reason)s' % verdict(answer)],
                   verdict, lambda answer: health.check(answer)[0])


def verdict(answer):
    status, reason = health.check(answer)
    return {'status': health.NAMES[status], 'reason': reason}


def may_stop(options):
    def why_not(answer):
        return why_not_stop(answer, options.node)
    return Command(DescribeCluster(),
                   lambda answer: [why_not(answer) or '%s can be stopped' % options.node],
                   lambda answer: {'may_stop': why_not(answer) is None, 'reason': why_not(answer)},
                   lambda answer: int(why_not(answer) is not None))


def set_primary(options):
    if options.node[0] != LETTERS[NodeKind.MASTER]:
        raise summary.Nothing('%s is not a master' % options.node)
    return message(SetPrimary(options.node, True), awaited.Primary(options.node))


def set_policy(options):
    return message(SetPolicy(options.what, options.seconds))


def add(options):
    return message(AddStorages(() if 'all' in options.nodes else tuple(options.nodes)))


def tweak(options):
    return Command(Tweak(tuple(options.nodes), options.dry_run), show.tweak_lines, show.tweak)


def drop(options):
    if options.node[0] == LETTERS[NodeKind.ADMIN] and not options.cancel:
        return message(ForgetAdmin(options.node))
    if options.node[0] != LETTERS[NodeKind.STORAGE]:
        raise summary.Nothing('%s is not a storage' % options.node)
    if options.now:
        return message(DropStorage(options.node))
    return message(Retire((options.node,), options.cancel),
                   None if options.cancel else awaited.Dropped(options.node))


def drain(options):
    id = options.node
    if id[0] == LETTERS[NodeKind.STORAGE]:
        return message(Retire((id,), options.cancel, True),
                       None if options.cancel else awaited.Drained(id))
    if id[0] != LETTERS[NodeKind.MASTER]:
        raise summary.Nothing('%s is neither a master nor a storage: it can be stopped at any time'
                              % id)
    if options.cancel:
        raise Misused('drain: --cancel is for storages: a running master can always become the'
                      ' primary')
    return message(SetPrimary(id, False), awaited.FreeToStop(id))


def truncate(options):
    try:
        return message(Truncate(tid_to_keep(' '.join(options.tid))))
    except argparse.ArgumentTypeError as error:
        raise Misused('truncate: %s' % error)


def check(options):
    rows = tuple([it for it in options.arguments if isinstance(it, tuple)])
    tids = [it for it in options.arguments if not isinstance(it, tuple)]
    if not rows or len(tids) > 2 or options.arguments != [*rows, *tids]:
        raise Misused('check: give [PARTITION]:[NODE]… [MIN_TID [MAX_TID]], in this order; `:`'
                      ' means all partitions')
    first, last = (tids + [0, MAX_TID][len(tids):])
    return message(Check(rows, first, last))


class Misused(Exception):
    """What was typed makes no sense."""


def flush_log(options):
    raise summary.Nothing('flush_log is not available in this version')


def check_argument(text):
    is_tid = re.match(r'tid:|\d{4}-|\d[^:]*$', text)
    is_partition = re.fullmatch(r'[1-9]\d{0,2}', text)      # without its colon
    return tid(text) if is_tid and not is_partition else reference(text)
