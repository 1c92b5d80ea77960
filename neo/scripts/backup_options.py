"""The command line of neobackup: its jobs, and the options of each."""
import argparse
import os
import re
import shlex
import sys
from functools import partial

from ..backup.backup import BUCKET_INTERVAL
from ..backup.location import InBucket, parse_location
from ..backup.source.connector import Connector
from ..backup.store.branches import OrLatest, Span, Time
from ..backup.store.keys import read_key_file
from ..cli import tids
from ..cli.effects import HARMLESS, declare
from ..cluster.durations import period_words
from ..cluster.formatting import printable
from ..cluster.table.blob_settings import overlap, parse_endpoint, parse_url
from ..configuration.client_options import (ENVIRONMENT, Converters, add_client_options,
                                            check_config, complete_client,
                                            complete_from_environment, compression, credentials,
                                            print_hints)
from ..configuration.command_line import did_you_mean
from ..configuration.option_sources import (CREDENTIALS, SERVER_VARIABLES, Settings, check_quotes,
                                            host_of)
from ..configuration.option_values import boolean, integer, path
from ..configuration.option_values import time_to_keep as time_to_keep
from ..configuration.options import Parser, UsageError, typed
from ..copying.plan import Plan
from ..local import control
from ..protocol.types import MAX_OID, Bucket
from .neomigrate import REFRESH_HELP, REFRESHED, add_state_options, check_state_options

EXAMPLE = """\
  neobackup /backup/test -f /etc/neo/neo.conf --keep 90d
  neobackup s3://backups/test --endpoint https://s3.example.com -f /etc/neo/neo.conf
  neobackup --list /backup/test
  neobackup --restore /backup/test -m 127.0.0.1:10000 -c test --at '2026-12-19 22:00 UTC'

A backup in a bucket uses the AWS profile `neobackup` if there is one, and otherwise the
default AWS credentials. To resume an interrupted backup or restore, run the same command again."""
CLUSTER = 'masters', 'cluster', 'ca', 'cert', 'key', 'secret_file'
COMPARE, EXPIRE_WITH_CLUSTER = '--check with a cluster', '--expire with a cluster'
DECISION = '--make-default with --branch'
NEEDS_KEEP = '--trust-clock is an option of --keep'
LOCATION = 'blob_store', 'blob_endpoint'        # of referenced blobs
LIKE_URL = re.compile(r's3:|s3//|[a-z][a-z0-9]*://', re.IGNORECASE)
# The options that people type as commands.  Others, such as `full`, are likely directory names.
JOB_WORDS = 'list', 'check', 'restore', 'expire', 'remove', 'refresh', 'help', 'version'
# `tids` cannot replace this.  As for repozo, the minute is optional here, which is too ambiguous
# for `truncate`, and such a date means the latest state if the whole backup is older.
REPOZO_DATE = re.compile(r'(\d{4}-\d\d-\d\d)-(\d\d)(?:-(\d\d))?(?:-(\d\d))?( +\S+|Z)?')
# The options of each job, in addition to the common ones.
TAKES = {
    'a backup': (*CLUSTER, 'follow', 'interval', 'keep', 'trust_clock', 'dry_run', 'full',
                 'background_share', 'reference_blobs', 'include_blobs', 'lost_blobs',
                 'make_default'),
    '--expire': ('expire', 'keep', 'trust_clock', 'dry_run', 'lost_blobs'),
    EXPIRE_WITH_CLUSTER: (*CLUSTER, 'expire', 'keep', 'trust_clock', 'dry_run', 'lost_blobs'),
    DECISION: ('make_default', 'branch'),
    '--remove': ('remove', 'dry_run'),
    '--list': ('list',),
    '--check': ('check', *LOCATION),
    COMPARE: (*CLUSTER, 'check', 'branch', 'background_share', *LOCATION),
    '--restore': (*CLUSTER, 'restore', 'at', 'branch', 'compress', 'no_history', 'no_blobs',
                  'lost_blobs', 'lost_store', *LOCATION),
    '--refresh': (*CLUSTER, 'restore', 'refresh', 'dry_run', 'at', 'branch', 'compress',
                  'no_history', 'no_blobs', 'lost_blobs', 'lost_store', *LOCATION),
    '--standby': (*CLUSTER, 'restore', 'standby', 'at', 'branch'),
    '--to-filestorage': ('restore', 'to_filestorage', 'blob_dir', 'at', 'branch', 'no_history',
                         'no_blobs', 'lost_blobs', 'lost_store', *LOCATION),
    '--object': (*CLUSTER, 'restore', 'object', 'dry_run', 'at', 'branch', 'compress',
                 'lost_blobs', 'lost_store', *LOCATION)}
# The headings of --help.  All other options come first, as general ones.
GROUPS = {
    'make a backup': ('follow', 'interval', 'full', 'background_share', 'reference_blobs',
                      'include_blobs', 'make_default'),
    'expire old points in time': ('keep', 'expire', 'trust_clock', 'remove'),
    'list or check a backup': ('list', 'check'),
    'restore': ('restore', 'at', 'branch', 'no_history', 'no_blobs', 'compress', 'refresh',
                'standby', 'object', 'to_filestorage', 'blob_dir'),
    'lost or moved data': ('lost_blobs', 'lost_store', *LOCATION),
    'open the backup': ('endpoint', 'encryption_key'),
    'connect to the cluster': ('file', 'section', 'hostname', *CLUSTER)}
EXPIRED = 'with --keep, old points in time'
DESTROYS = {'a backup': EXPIRED, '--expire': EXPIRED, EXPIRE_WITH_CLUSTER: EXPIRED,
            '--list': HARMLESS, '--check': HARMLESS, COMPARE: HARMLESS, DECISION: HARMLESS,
            '--restore': HARMLESS, '--standby': HARMLESS, '--to-filestorage': HARMLESS,
            '--remove': 'with --remove, an old backup',
            '--refresh': REFRESHED, '--object': "with --object, the object's current state"}


def points(text: str) -> Span:
    """Parse a point in time.  Whole seconds stand for any point within that second."""
    if found := REPOZO_DATE.fullmatch(text):
        day, hour, minute, second, zone = found.groups()
        time = '%s %s:%s' % (day, hour, minute or '00')
        if second:
            time += ':' + second
        return OrLatest(*points(time + (zone or '')))
    span = tids.tid(text), tids.tid_to_keep(text)
    return span if tids.is_id(text) else Time(*span)


def oid(text: str) -> int:
    """Parse an oid.  `0x` is required: bare digits are ambiguous, and might name another object."""
    try:
        found = int(text, 16) if text.lower().startswith('0x') else -1
    except ValueError:
        found = -1
    if not 0 <= found <= MAX_OID:
        raise ValueError('%r is not an oid: use hexadecimal, such as 0x1a2b' % text)
    return found


def directory(reader: Parser, text: str) -> str:
    """Refuse a word that was meant as a command: `neobackup pack` would back up into ./pack."""
    meant = reader.meant_by(text)
    is_command = meant is not None and (text in JOB_WORDS or meant != '--' + text)
    if is_command and not os.path.lexists(text):
        raise ValueError('there is no command %s%s For a new directory of that name, write ./%s'
                         % (text, did_you_mean(meant), text))
    return text


def key_file(text: str) -> str:
    """Check the path of a key without showing it: the text may be the key itself."""
    if not os.path.exists(text):
        raise ValueError('there is no such file. Give the path of the key file, not the key')
    return text


# The options that have a variable, in addition to those of the connection.
VARIABLES: Converters = {'keep': time_to_keep, 'background-share': integer(1, 100),
                         'compress': compression, 'encryption-key': key_file, 'logfile': path,
                         'verbose': boolean}


def parser() -> Parser:
    result = Parser(prog='neobackup', description='Make online backups of a NEO cluster, and'
                    ' restore any point in time.', epilog=EXAMPLE, allow_abbrev=False,
                    formatter_class=argparse.RawDescriptionHelpFormatter)
    add = result.add_argument
    add('directory', metavar='DIRECTORY', type=typed(partial(directory, result)),
        help='backup of one cluster: a directory, which is created if needed, or'
        ' `s3://BUCKET/PREFIX`; also the value of `NEO_BACKUP`')
    add('--endpoint', metavar='URL', type=typed(parse_endpoint), help='address of the store of each'
        ' `s3://` in this command (default: that of the AWS configuration)')
    add('-m', '--masters', metavar='"HOST:PORT …"', help='addresses of the masters, by default with'
        ' port 10000')
    add('-c', '--cluster', metavar='NAME', help='cluster name')
    add('--follow', action='store_true', help='keep running, and back up each commit within a'
        ' second; into a bucket, within a minute')
    add('--interval', metavar='SECONDS', type=typed(integer(0, 3600)), help='least time between two'
        ' files of --follow (default: %d in a bucket, otherwise 0)' % BUCKET_INTERVAL)
    add('--keep', metavar='TIME', type=typed(time_to_keep), help='retention period, in hours, days'
        ' or weeks, such as `26h`, `90d` or `8w`: any point in it stays restorable, and older ones'
        ' expire (default: keep all)')
    add('--trust-clock', action='store_true', help='expire although more than half of the retention'
        ' period seems to have passed between two backups')
    add('--background-share', metavar='PERCENT', type=typed(integer(1, 100)), help='share of the'
        ' time that the backup runs while applications are committing (default: as much as costs'
        ' a tenth of their commits)')
    add('--full', action='store_true', help='read all records from the cluster again, into a new'
        ' full backup')
    add('--make-default', action='store_true', help='decide a fork: for this cluster, or for'
        ' --branch, which needs no cluster')
    choose_one = result.add_mutually_exclusive_group().add_argument
    choose_one('--reference-blobs', action='store_true', help='leave the blobs that are in a bucket'
               ' there, and pin them; later backups into this directory do so too')
    choose_one('--include-blobs', action='store_true', help='end --reference-blobs: download new'
               ' blobs, and with --full all of them')
    add('--lost-blobs', action='store_true', help='back up or restore all the rest if blobs,'
        ' records or transactions are missing or corrupt, and list them; with --expire, let'
        ' the only backup expire that has the blobs which a restore has left out (default: fail)')
    add('--lost-store', metavar='URL', type=typed(parse_url), action='append', help='with'
        ' --lost-blobs: restore without this `s3://BUCKET/PREFIX` if it refuses access, as a closed'
        ' account does; can be repeated')
    add('--expire', action='store_true', help='only apply --keep, and make no backup; this needs no'
        ' cluster')
    add('--remove', action='store_true', help='delete this old backup, which a restore has left'
        ' behind and the summary names; run it beside a neoserver of the site')
    add('--list', action='store_true', help='show which points in time can be restored')
    add('--check', action='store_true', help='read all files, and report any damage; with -f, -m or'
        ' -c, also compare the backup with that cluster')
    add('--restore', action='store_true', help='restore into an empty cluster; see also'
        ' --to-filestorage and --object')
    add('--refresh', action='store_true', help=REFRESH_HELP)
    add('--standby', action='store_true', help='make the restored cluster a standby of the cluster'
        ' that was backed up')
    add('--to-filestorage', metavar='PATH', help='restore into this new FileStorage')
    add('-b', '--blob-dir', metavar='DIR', help='blob directory of that FileStorage')
    add_state_options(result)
    add('--object', metavar='OID', type=typed(oid), help='restore only this object, and any deleted'
        ' objects that it refers to, in a new transaction; requires --at')
    declare(result, '; '.join(sorted({*DESTROYS.values()} - {HARMLESS})),
            'change nothing: show what --keep or --remove would delete, or what --object or'
            ' --refresh would do')
    add('--at', metavar='WHEN', type=points, help='point in time to restore: a tid, or a time with'
        ' its zone, such as "2026-12-31 14:30 +01:00"; also `yyyy-mm-dd-hh[-mm[-ss]] UTC`, as for'
        ' repozo (default: the latest)')
    add('--branch', metavar='N', type=int, help='restore, compare or decide for this branch, as'
        ' shown by --list (default: the one that the site was on at that time)')
    add('--compress', metavar='HOW', help='compress restored data in the cluster: yes, no,'
        ' zlib[=LEVEL] or zstd[=LEVEL] (default: as it was stored)')
    add('--blob-store', metavar='URL', type=typed(parse_url), help='`s3://BUCKET/PREFIX` to which'
        ' referenced blobs have moved (default: where the cluster or the backup says)')
    add('--blob-endpoint', metavar='URL', type=typed(parse_endpoint), help='address of that store,'
        ' if the backup is in another one (default: --endpoint)')
    add('--encryption-key', metavar='FILE', help='key that encrypts the backup (default: none)')
    add_client_options(result, 'neobackup; a read-only one is enough for backups', '-s')
    group_options(result)
    return result


def group_options(reader: Parser) -> None:
    """Move options under the headings of GROUPS, including those that shared functions add.  The
    actions of a group are only displayed: parsing uses those of the parser."""
    general = reader._optionals._group_actions
    actions = {action.dest: action for action in general}
    for title, names in GROUPS.items():
        reader.add_argument_group(title)._group_actions.extend(actions.pop(name) for name in names)
    general[:] = actions.values()


def parse(arguments: list[str] | None) -> tuple[str, argparse.Namespace]:
    """Return the job (a key of TAKES) and the options.  Refuse options of other jobs."""
    reader = parser()
    options = reader.parse_args(arguments)
    given = {name for name, value in vars(options).items()
             if value is not None and value is not False}
    job = next((job for job in reversed(TAKES) if job[2:].replace('-', '_') in given), 'a backup')
    if job == 'a backup' and given >= {'make_default', 'branch'}:
        job = DECISION
        given -= {*CLUSTER}             # it has to work while the cluster is lost
    if given & {'file', 'masters', 'cluster'}:          # never by a default
        job = {'--check': COMPARE, '--expire': EXPIRE_WITH_CLUSTER}.get(job, job)
    if options.expire and options.keep is None:         # NEO_KEEP may be meant for another backup
        reader.error('--expire needs a retention period: specify --keep')
    for name in sorted(given & set().union(*TAKES.values()) - {*TAKES[job]}):
        reader.error('--%s is not an option of %s' % (name.replace('_', '-'), job))
    try:
        options.settings = settings_of(job, options)
    except UsageError as error:
        reader.error(str(error))
    if 'masters' in TAKES[job] and (options.masters is None or options.cluster is None):
        if options.make_default:
            reader.error('--make-default needs a --branch from --list, or a cluster: -m and -c,'
                         ' or -f')
        reader.error('%s needs a cluster: specify -m and -c, or -f' % job)
    is_preview = (job == 'a backup' or options.expire) and options.dry_run
    has_blob_option = options.reference_blobs or options.include_blobs
    if not options.expire:
        has_blob_option |= options.lost_blobs
    if is_preview and (options.keep is None or options.follow or options.full or has_blob_option):
        reader.error('-n shows what --keep would remove: give --keep, without --follow, --full or'
                     ' an option for blobs')
    try:
        locate_buckets(options)
    except ValueError as error:
        reader.error(str(error))
    if options.lost_store and not options.lost_blobs:
        reader.error('--lost-store is an option of --lost-blobs')
    if options.make_default and (options.follow or options.dry_run):
        reader.error('--make-default is for a single backup: omit --follow and -n')
    # The backup of a neoserver has its retention period.
    if options.trust_clock and options.keep is None and not control.directory_of(options.file):
        reader.error(NEEDS_KEEP)
    if options.interval is None:
        options.interval = BUCKET_INTERVAL if options.bucket and options.follow else 0
    elif not options.follow:
        reader.error('--interval is an option of --follow')
    if 'restore' in TAKES[job] and not options.restore:
        reader.error('%s is an option of --restore' % job)
    if job == '--object' and options.at is None:
        reader.error('--object needs a point in time: specify --at')
    check_state_options(reader, options)
    if options.no_blobs and options.to_filestorage and options.blob_dir is None:
        options.blob_dir = options.to_filestorage + '.blobs'
    options.words = sys.argv[1:] if arguments is None else arguments
    return job, options


def locate_buckets(options: argparse.Namespace) -> None:
    """Set the `location` of the backup.  Set `bucket` to that of the backup, and `blob_bucket` to
    that of --blob-store, or to None."""
    options.location = parse_location(options.directory)
    options.bucket = options.blob_bucket = None
    if isinstance(options.location, InBucket):
        options.bucket = options.location.in_store(options.endpoint or '')
    elif LIKE_URL.match(options.directory) and not os.path.isdir(options.directory):
        raise ValueError('a backup is in a directory, or in s3://BUCKET/PREFIX. Give the address of'
                         ' the store with --endpoint')
    if options.blob_store:
        name, prefix = options.blob_store
        endpoint = options.blob_endpoint or options.endpoint or ''
        options.blob_bucket = Bucket(bytes(8), name, prefix, endpoint)
        if options.bucket and overlap(options.bucket, options.blob_bucket):
            raise ValueError('--blob-store overlaps the backup: give the prefix of the blobs, or'
                             ' their store with --blob-endpoint')
    elif options.blob_endpoint:
        raise ValueError('--blob-endpoint is an option of --blob-store')
    elif options.endpoint and not options.bucket:
        raise ValueError('--endpoint is an option of --blob-store, or of a backup in a bucket')


def connector_of(options: argparse.Namespace) -> Connector:
    return Connector(options.cluster, options.masters,
                     {'compress': options.compress or False, **credentials(options)})


def copy_options(options: argparse.Namespace) -> Plan:
    return Plan(history=not options.no_history, blobs=not options.no_blobs, refresh=options.refresh,
                dry_run=options.dry_run, standby=options.standby, lost_blobs=options.lost_blobs,
                compress=options.compress)


class RestoreCommands:
    """The commands that the advice of `neobackup --restore` names."""

    listing = '--list'

    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options

    def show(self, line: str) -> None:
        print(printable(line), file=sys.stderr)

    def restoring(self, location: str, branch: int, tid: int | None = None,
                  state_only: bool = False) -> str:
        replaced = {'--branch': str(branch)}
        if tid is not None:
            replaced = {'--at': '%#018x' % tid, **replaced}
        words = self._options.words
        kept = [word for before, word in zip(['', *words], words)
                if before not in replaced and word.partition('=')[0] not in replaced]
        kept[kept.index(self._options.directory)] = location
        end = kept.index('--') if '--' in kept else len(kept)
        kept[end:end] = [word for option in replaced.items() for word in option]
        return '`neobackup %s`' % shlex.join(kept)

    def opening(self, location: str) -> str:
        words = [location]
        if self._options.bucket and self._options.endpoint:
            words += ['--endpoint', self._options.endpoint]
        if self._options.encryption_key:
            words += ['--encryption-key', self._options.encryption_key]
        return shlex.join(words)


def settings_of(job: str, options: argparse.Namespace) -> Settings:
    """Complete the options of this job from a configuration file and the environment."""
    print_hints('neobackup', ['cluster', 'masters', *CREDENTIALS, *VARIABLES])
    if 'masters' in TAKES[job]:
        settings = complete_client(options, writes=options.restore and not options.dry_run)
    else:
        check_quotes(*SERVER_VARIABLES)
        settings = Settings(host_of(options.hostname), {})
    others = set().union(*TAKES.values()) - {*TAKES[job]}
    if job == 'a backup' and options.keep is None and ENVIRONMENT in settings.foreign and (
            os.environ.get('NEO_KEEP')):
        others.add('keep')              # it would remove backups that it was not meant for
        print('neobackup: NEO_KEEP is ignored, because the environment describes another cluster:'
              ' give --keep', file=sys.stderr)
    complete_from_environment(options, settings, {
        key: VARIABLES[key] for key in VARIABLES if key.replace('-', '_') not in others})
    return settings


def show_config(options: argparse.Namespace) -> int:
    if options.encryption_key is not None:
        read_key_file(options.encryption_key)
    if options.keep is not None:
        options.settings['keep'] = options.settings['keep']._replace(
            text=period_words(options.keep))
    return check_config('neobackup', options.settings, credentials(options), {
        'cluster': 'none', 'masters': 'none', 'keep': 'all', 'background-share': 'adaptive',
        'compress': 'no', 'encryption-key': 'none', 'logfile': 'stderr', 'verbose': 'no'})
