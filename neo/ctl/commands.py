"""The commands of neoctl: what may be typed, and what is asked of the admin node for it."""
import argparse
import re
from collections.abc import Collection
from configparser import ConfigParser

from ..cluster.durations import period_text
from ..cluster.ids import LETTERS
from ..cluster.monitoring import health, summary
from ..cluster.monitoring.may_stop import why_not_stop
from ..cluster.nodes.roles import NODES
from ..protocol.limits import MAINTENANCE, MAX_NAME, TOP_ROWS
from ..protocol.packets import (AddStorages, Check, DescribeCluster, Drill, DropStorage, Finalize,
                                ForceStart, ForgetAdmin, KillNode, ReleaseHold, Retire,
                                SetClusterState, SetMaintenance, SetPackGc, SetPackMetadata,
                                SetPolicy, SetPrimary, SetReplicas, Shrink, Switchover, Takeover,
                                Truncate, Tweak)
from ..protocol.types import ClusterState, MAX_TID, NodeKind
from . import awaited, blob_deletion, blobs, policies, show
from .effects import HARMLESS, declare
from .tids import tid, tid_to_keep

DIGITS = 9                      # of a number: of a row, or of copies
MOST_DAYS = 10000               # with which the time of a pack is one at all
CERTIFICATES = 'certificates'   # the folder of `neoctl cert`
AUTHORITY_LIFETIME, LIFETIME, MOST_LIFETIME = 20 * 365, 2 * 365, 36500   # days of a certificate
STATES = 'RUNNING|STOPPING'     # that can be set; only the details name those of a standby
BOOLEANS = ConfigParser.BOOLEAN_STATES
KINDS = [kind.name.lower() for kind in LETTERS]
# That a command may name; all others are about storages.
KINDS_NAMED = {'kill': tuple(LETTERS), 'may-stop': tuple(LETTERS), 'primary': [NodeKind.MASTER],
               'drain': [NodeKind.STORAGE, NodeKind.MASTER]}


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


def lifetime(text):
    if not 0 < number(text) <= MOST_LIFETIME:
        raise argparse.ArgumentTypeError(
            '%r is not a number of days from 1 to %d' % (text, MOST_LIFETIME))
    return int(text)


def limit(text):
    if not 0 < number(text) <= TOP_ROWS:
        raise argparse.ArgumentTypeError('%r is not a number from 1 to %d' % (text, TOP_ROWS))
    return int(text)


def node(text):
    """An id, or a name, which `named` replaces."""
    if not 0 < len(text) <= MAX_NAME:
        raise argparse.ArgumentTypeError('%r is neither the id nor the name of a node' % text)
    return text


def kinds_named(command: str) -> Collection[NodeKind]:
    """The kinds of nodes that a command may name."""
    return KINDS_NAMED.get(command, [NodeKind.STORAGE])


def named(options, description):
    """Replace the names of nodes in what was typed by their ids; raises summary.Nothing."""
    # An admin node may be called like the storage beside it, and `kill` is about both.
    kinds = kinds_named(getattr(options, 'what', None) or options.command)

    def id_of(text):
        return summary.id_of(text, description, kinds)
    if getattr(options, 'node', None) is not None:
        options.node = id_of(options.node)
    if hasattr(options, 'nodes'):
        options.nodes = [text if options.command == 'add' and text == 'all' else id_of(text)
                         for text in options.nodes]
    if hasattr(options, 'arguments'):
        options.arguments = [
            (it[0], it[1] and id_of(it[1])) if isinstance(it, tuple) else it
            for it in options.arguments]


def names_nodes(options):
    """Were nodes given that may be names?"""
    return bool(getattr(options, 'node', None) or getattr(options, 'nodes', None) or any(
        isinstance(it, tuple) and it[1] for it in getattr(options, 'arguments', ())))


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


def order(state):
    return message(SetClusterState(state))


def description(lines, data, *arguments):
    def of(function):
        def described(answer):
            if answer.primary is None:
                raise summary.Nothing(answer.reason)
            return function(answer, *arguments)
        return described
    return Command(DescribeCluster(), of(lines), of(data))


def _start(options):
    if not options.force and (options.dry_run or options.yes):
        raise Misused('start: -n and -y are for --force')
    return message(ForceStart()) if options.force else order(ClusterState.RUNNING)


def _set_cluster(options):
    if options.state != ClusterState.STARTING_BACKUP and (options.dry_run or options.yes):
        raise Misused('set cluster: -n and -y are only for becoming a standby')
    if options.command == 'standby':
        return message(SetClusterState(options.state, refuses_drill=True))
    return order(options.state)


def _print_node(options):
    kind = NodeKind[options.type.upper()] if options.type else None
    return description(show.node_lines, summary.nodes, kind)


def _print_pt(options):
    return description(show.pt_lines, summary.pt, options.min, options.max, options.node)


def _print(name):
    return lambda options: description(getattr(show, name + '_lines'), getattr(summary, name))


def _print_summary(options):
    if not options.check:
        return _print('summary')(options)
    return Command(DescribeCluster(), lambda answer: ['%s: %s' % verdict(answer)],
                   lambda answer: dict(zip(('status', 'reason'), verdict(answer))),
                   lambda answer: health.check(answer)[0])


def verdict(answer):
    status, reason = health.check(answer)
    return health.NAMES[status], reason


def _may_stop(options):
    def why_not(answer):
        return why_not_stop(answer, options.node)
    return Command(DescribeCluster(),
                   lambda answer: [why_not(answer) or '%s can be stopped' % options.node],
                   lambda answer: {'may_stop': why_not(answer) is None, 'reason': why_not(answer)},
                   lambda answer: int(why_not(answer) is not None))


def _set_primary(options):
    if options.node[0] != LETTERS[NodeKind.MASTER]:
        raise summary.Nothing('%s is not a master' % options.node)
    return message(SetPrimary(options.node, True), awaited.Primary(options.node))


def _set_replicas(options):
    return message(SetReplicas(options.replicas))


def _set_pack_gc(options):
    return message(SetPackGc(options.collects))


def _set_policy(options):
    return message(SetPolicy(options.what, options.seconds))


def _set_pack_metadata(options):
    return message(SetPackMetadata(options.prunes))


def _add(options):
    return message(AddStorages(() if 'all' in options.nodes else tuple(options.nodes)))


def _tweak(options):
    return Command(Tweak(tuple(options.nodes), options.dry_run), show.tweak_lines, show.tweak)


def _drop(options):
    if options.node[0] == LETTERS[NodeKind.ADMIN] and not options.cancel:
        return message(ForgetAdmin(options.node))
    if options.node[0] != LETTERS[NodeKind.STORAGE]:
        raise summary.Nothing('%s is not a storage' % options.node)
    if options.now:
        return message(DropStorage(options.node))
    return message(Retire((options.node,), options.cancel),
                   None if options.cancel else awaited.Dropped(options.node))


def _drain(options):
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


def _maintenance(options):
    return message(SetMaintenance(options.target, 0 if options.end else options.seconds))


def _release(options):
    return message(ReleaseHold(options.holder))


def _kill(options):
    return message(KillNode(options.node))


def _truncate(options):
    try:
        return message(Truncate(tid_to_keep(' '.join(options.tid))))
    except argparse.ArgumentTypeError as error:
        raise Misused('truncate: %s' % error)


def _shrink(options):
    return message(Shrink())


def _check(options):
    rows = tuple([it for it in options.arguments if isinstance(it, tuple)])
    tids = [it for it in options.arguments if not isinstance(it, tuple)]
    if not rows or len(tids) > 2 or options.arguments != [*rows, *tids]:
        raise Misused('check: give [PARTITION]:[NODE]… [MIN_TID [MAX_TID]], in this order; `:`'
                      ' means all partitions')
    first, last = (tids + [0, MAX_TID][len(tids):])
    return message(Check(rows, first, last))


class Misused(Exception):
    """What was typed makes no sense."""


def _flush_log(options):
    raise NotAvailable('flush_log is not available in this version')


class NotAvailable(Exception):
    """The command is known, and not built yet."""


# -- the grammar ------------------------------------------------------------------------------
def add_commands(parser, parent):
    """Add the commands to an argparse parser; `options.make(options)` gives a Command.  `parent`
    has the options that are accepted after a command as well.  Return the subparsers."""
    commands = parser.add_subparsers(metavar='COMMAND', dest='command')

    def add(to, name, make, help, destroys=None):
        listed = {'help': help} if help else {}     # else it is known, and not shown
        sub = to.add_parser(name, description=help, parents=[parent], allow_abbrev=False,
                            **listed)
        sub.set_defaults(make=make)
        if destroys is not None:
            declare(sub, destroys)
        return sub

    def group(name, help):
        sub = commands.add_parser(name, help=help, description=help, allow_abbrev=False)
        return sub.add_subparsers(metavar='WHAT', dest='what', required=True)

    sub = add(commands, 'start', _start, 'create a new cluster from the connected storages')
    sub.add_argument('--force', action='store_true', help='start an existing cluster without the'
                     ' nodes that it is waiting for. Data that only they hold is lost, and they can'
                     ' rejoin only with empty databases')
    declare(sub, 'with --force, what only the missing nodes have',
            'only show what would be lost by --force')
    prints = group('print', 'show the state of the cluster')
    _add_print(prints, add)
    add(commands, 'watch', None, 'show a live view of the summary and the nodes until Ctrl-C',
        HARMLESS)
    _add_top(commands, add)
    sets = group('set', 'change the cluster')
    _add_set(sets, add)
    parser.elsewhere = {'status': 'print summary', **{name: 'set ' + name for name in sets.choices},
                        **{name: 'print ' + name for name in prints.choices}}
    _add_changes(commands, add)
    _add_holds(commands, add)
    _add_pack(commands, add)
    _add_sites(commands, add)
    buckets = group('blobs', 'move, check and delete blobs in S3 buckets')
    blobs.add_commands(buckets, add, number)
    blob_deletion.add_commands(buckets, add, message)
    _add_cert(group('cert', 'create, revoke and list TLS certificates. Needs no cluster'))
    add(commands, 'flush_log', _flush_log, None,
        HARMLESS)      # known, so that the refusal says why
    add(commands, 'stop', lambda options: order(ClusterState.STOPPING),
        'finish running commits, then stop all nodes', HARMLESS)
    sub = add(commands, 'may-stop', _may_stop, 'exit with 0 if this node can safely be stopped now,'
              ' otherwise with 1 and the reason', HARMLESS)
    sub.add_argument('node', type=node, metavar='NODE')
    return commands


def _add_print(what, add):
    add(what, 'cluster', _print('cluster'), 'the state of the cluster', HARMLESS)
    sub = add(what, 'node', _print_node,
              'one line per node: id | kind | address | state | name | topology | database |'
              ' condition', HARMLESS)
    sub.add_argument('type', nargs='?', metavar='TYPE', type=str.lower, choices=KINDS,
                     help=' or '.join(KINDS))
    sub = add(what, 'pt', _print_pt, 'the partition table, one line per storage: U up to date, O'
              ' out of date, F feeding, C corrupted', HARMLESS)
    sub.add_argument('min', nargs='?', type=number, metavar='MIN', default=0, help='first'
                     ' partition')
    sub.add_argument('max', nargs='?', type=number, metavar='MAX', help='last partition')
    sub.add_argument('node', nargs='?', type=node, metavar='NODE', help='this storage only')
    add(what, 'pack', _print('pack'), 'the time up to which the history was packed, and the'
        ' progress of each storage', HARMLESS)
    add(what, 'blobs', None, 'where new blobs go, the owner and the pins of each bucket, and the'
        ' state of deletion', HARMLESS)
    add(what, 'holds', None, 'each standby and backup, what it keeps from being removed, and until'
        ' when', HARMLESS)
    add(what, 'ids', _print('ids'), 'the last oid and the last tid', HARMLESS)
    add(what, 'primary', _print('primary'), 'the id of the primary master', HARMLESS)
    sub = add(what, 'rescued', None, 'the transactions that were saved on this machine before the'
              ' cluster became a standby. Needs no cluster', HARMLESS)
    sub.add_argument('directory', nargs='?', metavar='DIR', help='default: the `rescue-dir` of the'
                     ' configuration')
    sub = add(what, 'summary', _print_summary, 'the cluster state, fault tolerance and problems',
              HARMLESS)
    sub.add_argument('--check', action='store_true', help='print one line for monitoring, and exit'
                     ' with 0 if the cluster is healthy, 1 if it needs attention, 2 if it is not'
                     ' serving, 3 if no admin node responds or the command line is wrong')


def _add_top(commands, add):
    sub = add(commands, 'top', None, 'show which classes and transactions use the most space, and'
              ' which objects conflict most. Reads all records at background priority', HARMLESS)
    sub.add_argument('topic', nargs='?', choices=('classes', 'transactions', 'conflicts'),
                     help='show only these (default: all three). `conflicts` reads no records')
    either = sub.add_mutually_exclusive_group()
    either.add_argument('--since', type=tid, metavar='TIME', help='show the growth of classes since'
                        ' then, and only later transactions and conflicts: "2026-12-31 14:30"'
                        ' (UTC), a UNIX timestamp or a tid')
    either.add_argument('--days', type=days, metavar='N', help='the same for the last N days')
    sub.add_argument('--limit', type=limit, metavar='N', default=10,
                     help='lines in each table (default: 10)')


def _add_set(what, add):
    sub = add(what, 'cluster', _set_cluster, 'start (RUNNING) or stop (STOPPING) the cluster')
    sub.add_argument('state', type=cluster_state, metavar=STATES)
    declare(sub, 'with STARTING_BACKUP, the same as `standby`',
            'only show what becoming a standby would remove')
    sub = add(what, 'primary', _set_primary, 'make this master the primary. No commit fails',
              HARMLESS)
    sub.add_argument('node', type=node, metavar='NODE')
    sub = add(what, 'replicas', _set_replicas, 'the number of extra copies of each partition; run'
              ' `tweak` afterwards to create or remove copies')
    sub.add_argument('replicas', type=number, metavar='N')
    declare(sub, 'copies, if the number is lowered')
    sub = add(what, 'pack-gc', _set_pack_gc, 'whether packs remove unreferenced objects. Set'
              ' `false` if other databases refer to objects of this one')
    sub.add_argument('collects', type=boolean, metavar='true|false')
    declare(sub, 'unreferenced objects, if it is turned on')
    sub = add(what, 'pack-metadata', _set_pack_metadata, 'whether packs remove the metadata (user,'
              ' description) of transactions that have no record left')
    sub.add_argument('prunes', type=boolean, metavar='true|false')
    declare(sub, 'transaction metadata, if it is turned on')
    for name, help in policies.HELP.items():
        sub = add(what, name, _set_policy, help, policies.DESTROYS[name])
        policies.add_value(sub, name)
    blobs.add_set(what, add)
    blob_deletion.add_set(what, add, message)


def _add_changes(commands, add):
    sub = add(commands, 'add', _add, 'add PENDING storages to the cluster. They are empty until'
              ' `tweak` assigns them partitions. `add master HOST[:PORT]` adds a running master',
              HARMLESS)
    sub.add_argument('nodes', nargs='+', type=node, metavar='NODE',
                     help='id or name of a storage, or: all, or: master HOST[:PORT]')
    sub.add_argument('--replace', type=node, metavar='MASTER',
                     help='drop this master once the new one has joined')
    sub.add_argument('-n', '--dry-run', action='store_true', help='only check the new master')
    sub = add(commands, 'tweak', _tweak, 'rebalance the partitions over the running storages, and'
              ' create missing copies. Storages that are down keep their partitions', HARMLESS)
    sub.add_argument('-n', '--dry-run', action='store_true', help='only show what would change')
    # As scripts of the former release empty a storage: the next tweak may give it rows again.
    sub.add_argument('nodes', nargs='*', type=node, metavar='NODE', help=argparse.SUPPRESS)
    sub = add(commands, 'drain', _drain, 'prepare a node for stopping, and wait until it is ready.'
              ' A storage moves its partitions to other storages and stays in the cluster. A'
              ' primary master hands over to another master', HARMLESS)
    sub.add_argument('node', type=node, metavar='NODE')
    sub.add_argument('--cancel', action='store_true', help='allow this storage to hold partitions'
                     ' again')
    sub = add(commands, 'maintenance', _maintenance, 'announce work on a storage, master, machine'
              ' or zone: meanwhile its copies are not rebuilt, and it raises no alerts', HARMLESS)
    sub.add_argument('target', type=node, metavar='NODE|MACHINE',
                     help='id or name of a node, a `topology` label or its zone, or a host')
    either = sub.add_mutually_exclusive_group()
    either.add_argument('--for', type=policies.maintenance_period, dest='seconds',
                        metavar='DURATION', default=MAINTENANCE, help='when the maintenance'
                        ' expires, such as 30m (default: %s)' % period_text(MAINTENANCE))
    either.add_argument('--end', action='store_true', help='end the maintenance now')
    sub = add(commands, 'drop', _drop, 'remove a storage or a master from the cluster: drain it,'
              ' then stop it. The command waits; after Ctrl-C, the drop of a storage continues in'
              ' the background. An admin node that is down is no longer listed')
    sub.add_argument('node', type=node, metavar='NODE')
    either = sub.add_mutually_exclusive_group()
    either.add_argument('--now', action='store_true', help='do not replicate first. Partitions lack'
                        ' copies until you run `tweak`')
    either.add_argument('--cancel', action='store_true', help='stop dropping this storage, and'
                        ' keep it')
    declare(sub, "a storage's copies, with --now or if it is down",
            'only show what would be lost, or whether a master can be dropped')
    sub = add(commands, 'check', _check, 'compare the copies of partitions in the background, and'
              ' repair those that differ from the copy on NODE, or else from the majority. All'
              ' transactions are compared, or those from MIN_TID to MAX_TID. `check :` also runs'
              ' `blobs check`')
    sub.add_argument('arguments', nargs='*', type=_check_argument, metavar='PARTITIONS',
                     default=[(None, None)], help='[PARTITION]:[NODE]… [MIN_TID [MAX_TID]]; `:`'
                     ' means all partitions, and is the default')
    declare(sub, 'with NODE, the records that differ from its copy')
    sub = add(commands, 'truncate', _truncate, 'roll the cluster back to a tid, permanently'
              ' removing all later transactions')
    declare(sub, 'all later transactions', 'only show how many transactions would be removed')
    sub.add_argument('tid', nargs='+', metavar='TID', help='0x…, tid:N, a UNIX timestamp or a date:'
                     ' "2026-12-31 14:30" (UTC), "2026-12-31 14:30 +01:00"; 0x0 removes everything')
    sub = add(commands, 'release', _release, 'let automatic packs pass a backup or a standby that'
              ' is no longer used')
    sub.add_argument('holder', type=node, metavar='backup|KEY',
                     help='`backup`, or the id of a backup directory or a standby in `print holds`')
    declare(sub, 'history that the holder has not copied')
    sub = add(commands, 'finalize', lambda options: message(Finalize(options.dry_run)),
              'end an upgrade: enable the newest formats, and refuse the releases that lack them')
    declare(sub, 'the ability to downgrade to a release without those formats',
            'only check that it is possible, and show what it enables')
    add(commands, 'shrink', _shrink, 'return unused space of the databases to the file systems,'
        ' in the background. Useful after a pack', HARMLESS)
    sub = add(commands, 'kill', _kill, 'stop a storage or an admin node, or disconnect a client to'
              ' release its locks', HARMLESS)
    sub.add_argument('node', type=node, metavar='NODE')


def _add_sites(commands, add):
    sub = add(commands, 'standby', _set_cluster, 'make this cluster a read-only standby of the'
              ' other site')
    sub.set_defaults(state=ClusterState.STARTING_BACKUP)
    declare(sub, 'transactions that only this site has', 'only show what would be removed')
    sub = add(commands, 'drill', lambda options: message(Drill(options.end, options.dry_run)),
              'let this standby accept writes for a trial, while the other site stays active')
    sub.add_argument('--end', action='store_true', help="save the drill's commits in `rescue-dir`,"
                     ' remove them, and replicate again')
    declare(sub, "with --end, the drill's commits", 'only show what would happen')
    sub = add(commands, 'switchover', lambda options: message(Switchover(options.dry_run, None)),
              'swap the roles of the active site and its standby, on either of them. Nothing is'
              ' lost, and writes pause for a few seconds')
    declare(sub, "the active site's role, but no data", 'only check that a switchover is possible')
    sub = add(commands, 'takeover', lambda options: message(Takeover(options.dry_run)),
              'make this cluster the active site because the other one is lost, and fence that one')
    sub.add_argument('--force', action='store_true',
                     help='take over even if the data is incomplete, or if'
                     ' transactions that must be removed cannot be saved quickly')
    declare(sub, 'transactions that were not replicated',
            'only show what this cluster has and lacks')


def _add_holds(commands, add):
    sub = add(commands, 'retire', None, 'end the holds and pins of a standby or backup that is no'
              ' longer used')
    sub.add_argument('holder', type=node, metavar='NAME', help='its name or id in `print holds`')
    sub.add_argument('--force', action='store_true', help='even if it was heard from recently')
    declare(sub, 'history and blobs that only the holder needs', 'only show what would end')
    sub = add(commands, 'resume', None, 'end the suspensions that a restore, a truncation or a'
              ' takeover began')
    sub.add_argument('--accept-data', action='store_true', help='also accept incomplete data as it'
                     ' is, after an unfinished restore or migration, or a forced takeover')
    declare(sub, 'what the suspended policies remove', 'only show what may then be deleted')


def _add_pack(commands, add):
    sub = add(commands, 'pack', None, 'remove old revisions and unreferenced objects while'
              ' applications keep running. If an application compresses or encrypts its objects'
              ' itself, pack from that application, or use --no-gc')
    sub.add_argument('--days', type=days, metavar='N', default=0,
                     help='keep changes of the last N days: they can still be undone (default: 0,'
                     ' which removes the whole history)')
    sub.add_argument('--no-gc', action='store_false', dest='gc',
                     help='remove old revisions only, which is much faster')
    declare(sub, 'history that a `keep-history` other than `all` keeps',
            'only show how far back undo would reach, and how many objects are unreferenced')


def _add_cert(what):
    """They ask no admin node, so that its address is refused."""
    def add(name, help):
        sub = what.add_parser(name, help=help, description=help, allow_abbrev=False)
        declare(sub, HARMLESS)          # any certificate can be issued again
        sub.add_argument('--json', action='store_true', default=argparse.SUPPRESS,
                         help='print JSON')
        sub.add_argument('--dir', dest='directory', metavar='DIR', default=CERTIFICATES,
                         help='certificate directory (default: ./%s)' % CERTIFICATES)
        return sub

    def add_maker(name, days, renewed, help):
        sub = add(name, help)
        sub.add_argument('--days', type=lifetime, metavar='N', default=days,
                         help='how long the certificate is valid (default: %d)' % days)
        sub.add_argument('--renew', action='store_true', help=renewed)
        return sub

    add_maker('init', AUTHORITY_LIFETIME, "extend the CA's validity. Certificates that it signed"
              ' remain valid',
              'create the certificate authority (CA) that signs all certificates of a cluster')
    again = 'replace the certificate and its key'
    sub = add_maker('node', LIFETIME, again + '. Without --host, the hosts are kept',
                    'create a certificate for a master, storage or admin node')
    sub.add_argument('name', metavar='NAME')
    sub.add_argument('--host', dest='hosts', action='append', metavar='HOST', default=[],
                     help='name or IP address by which others connect to it; can be repeated'
                     ' (default: localhost)')
    sub.add_argument('--role', choices=NODES[1:], help='the only kind of node that may use it'
                     ' (default: all three)')
    sub = add_maker('operator', LIFETIME, again, 'create a certificate for a neoctl user')
    sub.add_argument('name', metavar='NAME')
    sub = add_maker('monitor', LIFETIME, again, 'create a certificate with which neoctl can look at'
                    ' the state of the cluster, and do nothing else')
    sub.add_argument('name', metavar='NAME')
    sub = add_maker('client', LIFETIME, again, 'create a certificate for a client')
    sub.add_argument('name', metavar='NAME')
    sub.add_argument('--read-only', action='store_true', help='do not allow this client to write')
    sub = add('revoke', 'revoke a certificate whose key was lost or stolen')
    sub.add_argument('name', metavar='NAME')
    add('list', 'one line per certificate: name | kind | last day | days left | hosts | problems')


def _check_argument(text):
    is_tid = re.match(r'tid:|\d{4}-|\d[^:]*$', text)
    return tid(text) if is_tid else reference(text)
