"""neomigrate: copy a database into a NEO cluster, or out of it, with its whole history."""
import argparse
import logging
import os
import re
import sys
from contextlib import closing
from functools import partial

from transaction.interfaces import TransientError
from zc.lockfile import LockError
from ZODB.POSException import POSError

from ..cli.confirmation import Declined, guard
from ..cli.console import Console, Stop
from ..cli.effects import declare
from ..cli.progress import Progress
from ..client.Storage import Storage
from ..client.tool_storages import BackupStorage, ImportStorage, WorkerStorage
from ..cluster.addresses import USUAL_CLUSTER
from ..cluster.formatting import printable
from ..configuration.client_options import (add_client_options, check_config, complete_client,
                                            complete_from_environment, compression, credentials,
                                            print_hints)
from ..configuration.option_sources import CREDENTIALS, Setting
from ..configuration.option_values import boolean, path
from ..configuration.options import Parser, UsageError
from ..copying.cluster.target import ClusterTarget
from ..copying.endpoints import Destination, Source, Target
from ..copying.errors import retry_notice
from ..copying.filestorage.source import FileSource
from ..copying.filestorage.target import FileTarget
from ..copying.job import Job
from ..copying.kinds import cluster_source, source_at, target_at
from ..copying.locations import check_masters, is_cluster, is_uri, with_ports
from ..copying.patience import SEE_LOGS, GaveUp, Patience
from ..copying.plan import Plan, Verification
from ..copying.report import Preview
from ..copying.room import blob_cache_size, lacks_room, room_advice
from ..copying.zodb.uris import OpenStorage, backend_settings
from ..copying.zodb.zope_file import ZopeFile
from ..disk import precreate_as_owner
from ..history.errors import MigrationError, reason
from ..runtime.system.logs import configure_command
from ..runtime.system.output import declare_result, program
from .arguments import hide, keep_private
from .migration_report import print_report

INTERRUPTED = 130       # exit status, as of a program that SIGINT has ended
# The options that have a variable, in addition to those of the connection.
VARIABLES = {'compress': compression, 'logfile': path, 'verbose': boolean}
REFRESHED = 'with --refresh, all data of a staging copy'
REFRESH_HELP = ('replace all data of a cluster that is marked as a staging copy; the first refresh'
                ' marks an empty cluster')
EXAMPLE = """\
One side is a FileStorage path or a URI (zconfig:…, or any other scheme if zodburi is installed).
The other side lists the masters of a NEO cluster, or is omitted with -f:

  neomigrate -s Data.fs --blob-dir blobs -d 127.0.0.1:10000 -c test
  neomigrate -s 127.0.0.1:10000 -d Copy.fs -c test
  neomigrate -s Data.fs -f /etc/neo/neo.conf

In a backend of Plone's image, NEO_MASTERS names the cluster:

  neomigrate -s zconfig:/app/etc/relstorage.conf

After an interruption, run the same command again: it verifies what was copied, and resumes.
The exit status is 0 only if the destination has everything that the source has."""


def parser():
    result = Parser(prog='neomigrate', description='Copy a database into a NEO cluster, or out of'
                    ' it, with its full history or without.',
                    epilog=EXAMPLE, formatter_class=argparse.RawDescriptionHelpFormatter,
                    allow_abbrev=False)
    result.add_argument('-s', '--source', help='a FileStorage, a URI, or the masters of a cluster'
                        ' (default: those of -f); it is never modified')
    result.add_argument('-d', '--destination', help='specified like the source; must be empty, or'
                        ' hold the result of an earlier run')
    result.add_argument('-c', '--cluster', metavar='NAME', help='cluster name (default: from -f)')
    result.add_argument('--quick', action='store_true', help='compare only the last transactions'
                        ' of a destination that is not empty (default: all)')
    result.add_argument('--follow', action='store_true', help='keep copying new transactions into'
                        ' the cluster, even after the source is packed. Ctrl-C copies the rest and'
                        ' exits')
    how = result.add_mutually_exclusive_group()
    how.add_argument('--verify', action='store_true', help='compare everything at the end (default:'
                     ' read back what was copied, and compare checksums)')
    how.add_argument('--no-check', action='store_true', help='compare nothing at the end')
    add_state_options(result)
    result.add_argument('--refresh', action='store_true', help=REFRESH_HELP)
    declare(result, REFRESHED, 'change nothing: show what --refresh would do')
    result.add_argument('-b', '--blob-dir', metavar='DIR', help='blob directory of the FileStorage')
    result.add_argument('--lost-blobs', action='store_true', help='copy objects whose blob file is'
                        ' missing, or corrupt in a bucket; omit damaged objects of a FileStorage'
                        ' with --no-history (default: copy nothing)')
    result.add_argument('--future', action='store_true', help='copy transactions that are more than'
                        ' a year ahead of the clock, or have oids above 2^40 (default: refuse'
                        ' them). A client\'s certificate or secret does not allow this')
    result.add_argument('--compress', metavar='HOW', help='compress data in the'
                        ' cluster: yes, no, zlib[=LEVEL] or zstd[=LEVEL] (default: no)')
    add_client_options(result, 'neomigrate')
    return result


def add_state_options(parser: Parser) -> None:
    parser.add_argument('--no-history', action='store_true', help='copy one state: only the latest'
                        ' revision of each object (default: all revisions)')
    parser.add_argument('--no-blobs', action='store_true', help='with --no-history: make all blobs'
                        ' empty placeholders, and mark the copy as such. The blob directory of a'
                        ' new FileStorage then defaults to PATH.blobs')


def check_state_options(parser: Parser, options: argparse.Namespace, *excluded: str) -> None:
    if options.no_blobs and not options.no_history:
        parser.error('--no-blobs requires --no-history')
    for name in excluded:
        if options.no_history and getattr(options, name):
            parser.error('--no-history cannot be combined with --%s' % name)


def complete_cluster(options: argparse.Namespace) -> None:
    """Set the connection options.  NEO_MASTERS means what it does to
    `<NEOStorageFromEnvironment/>`, so that the command works in an application's container."""
    writes = options.source is not None and options.destination is None
    settings = options.settings = complete_client(options, writes)
    if options.cluster is None and 'masters' in settings and settings['masters'].is_variable:
        options.cluster = USUAL_CLUSTER
        settings['cluster'] = Setting(USUAL_CLUSTER, 'default', '')


def parse(arguments):
    """Return the options.  The omitted side is the configured cluster."""
    reader = parser()
    options = reader.parse_args(arguments, argparse.Namespace(masters=None))
    check_state_options(reader, options, 'follow', 'quick')
    if options.dry_run and not options.refresh:
        reader.error('-n is an option of --refresh')
    if options.refresh and (options.follow or options.quick):
        reader.error('--refresh cannot be combined with --follow or --quick')
    print_hints('neomigrate', ['cluster', 'masters', *CREDENTIALS, *VARIABLES])
    if options.source is not None and options.destination is not None:
        options.source, options.destination = with_ports(options.source, options.destination)
        options.masters = next(filter(is_cluster, (options.source, options.destination)), None)
    try:
        complete_cluster(options)
        complete_from_environment(options, options.settings, VARIABLES)
    except UsageError as error:
        reader.error(str(error))
    options.compress = options.compress or 'no'
    if options.check_config and options.cluster is not None and options.masters is not None:
        return options
    if options.source is not None and options.destination is None:
        options.destination = options.masters
    elif options.source is None and options.destination is not None:
        options.source = options.masters
    elif options.source is None and options.masters is not None:
        reader.error('specify either -s/--source, to copy into the cluster, or -d/--destination, to'
                     ' copy out of it')
    missing = ['-%s/--%s' % (name[0], name) for name in ('source', 'destination', 'cluster')
               if getattr(options, name) is None]
    if missing:
        reader.error('the following arguments are required: ' + ', '.join(missing))
    if options.no_blobs and not is_cluster(options.source):
        if options.blob_dir and not os.path.isdir(options.blob_dir):
            options.blob_dir = None     # that of the source is needed only for encrypted records
    elif options.no_blobs and options.blob_dir is None:
        options.blob_dir = options.destination + '.blobs'
    return options


def check_sides(options):
    clusters = is_cluster(options.source) + is_cluster(options.destination)
    check_masters(options.source)
    if not clusters:                    # else it is a new file, which may have any name
        check_masters(options.destination)
    if clusters != 1:
        raise MigrationError(
            'both sides are clusters: one must be a FileStorage or a URI' if clusters
            else 'neither %s nor %s is a list of masters (HOST:PORT …)' % (
                options.source, options.destination))
    if options.follow and is_cluster(options.source):
        raise MigrationError('--follow copies into a cluster, not out of one')
    if options.refresh and is_cluster(options.source):
        raise MigrationError('--refresh copies into a cluster, not out of one')
    if options.no_history and is_uri(options.destination):
        raise MigrationError('--no-history copies into a cluster or a FileStorage, not into a URI')
    if options.follow and options.verify:
        raise MigrationError('--verify needs a source that does not change: run it after --follow')


def hands_over(options: argparse.Namespace) -> bool:
    """Return whether a site's backends switch to the destination next."""
    if options.refresh or options.no_history:       # those make copies for other uses
        return False
    if backend_settings(options.source):
        return True
    # An export into any other Zope file may be a regular copy of a cluster that stays online.
    destination = backend_settings(options.destination)
    return destination is not None and (destination.names_variable or destination.is_read_only)


def plan_of(options: argparse.Namespace) -> Plan:
    verification = Verification.READ_BACK
    if options.verify or options.no_check:
        verification = Verification.FULL if options.verify else Verification.NONE
    return Plan(history=not options.no_history, blobs=not options.no_blobs,
                verification=verification, quick=options.quick, follow=options.follow,
                refresh=options.refresh, dry_run=options.dry_run, lost_blobs=options.lost_blobs,
                future=options.future, hands_over=hands_over(options))


def connect(options: argparse.Namespace, masters: str, read_only: bool) -> Storage:
    open_storage: type[Storage] = BackupStorage if read_only else ImportStorage
    if options.refresh:                 # applications are refused until it has finished
        open_storage = WorkerStorage
    storage = open_storage(master_nodes=masters, name=options.cluster, read_only=read_only,
                           compress=options.compress, **credentials(options))
    storage.internals.blobs.folder.keep_within(blob_cache_size())
    return storage


def open_cluster(options: argparse.Namespace, masters: str, read_only: bool) -> OpenStorage:
    return OpenStorage('cluster ' + options.cluster, connect(options, masters, read_only))


def open_source(options: argparse.Namespace, plan: Plan, console: Console) -> Source:
    place = options.source
    if is_cluster(place):
        return cluster_source(open_cluster(options, place, read_only=True), plan, console)
    if is_uri(place):
        return source_at(place, plan, console)
    return FileSource(place, options.blob_dir, plan, console)


def destination_of(options: argparse.Namespace, plan: Plan, console: Console) -> Destination:
    place = options.destination

    def open_cluster_target(spool: str) -> Target:
        opened = open_cluster(options, place, read_only=False)
        return ClusterTarget(opened, console, place, plan.future)

    if is_cluster(place):
        return Destination(open_cluster_target, place, is_cluster=True)
    if is_uri(place):
        return Destination(lambda spool: target_at(place, plan, console), place)
    return Destination(lambda spool: FileTarget(place, options.blob_dir, console), place,
                       takes_blobs=options.blob_dir is not None)


def migrate(options: argparse.Namespace, progress: Progress, stop: Stop) -> None:
    patience = Patience(progress)

    def notify(text: str) -> None:
        progress.clear()
        print('neomigrate: %s' % printable(text), file=sys.stderr)

    def unavailable(error: Exception) -> None:
        if stop():
            raise MigrationError('interrupted while waiting for the cluster: %s' % error)
        if not options.follow:
            patience.check(error)
        notify(retry_notice(error))

    check_sides(options)
    plan = plan_of(options)
    console = Console('neomigrate', progress, stop, notify, notify, unavailable,
                      partial(guard, options))
    if zope_file := ZopeFile.at(options.source):
        for name in zope_file.other_databases:
            notify('the database %s is not copied: see "Several databases in one transaction" in'
                   ' docs/applications.md' % name)
    with closing(open_source(options, plan, console)) as source:
        outcome = Job(source, destination_of(options, plan, console), console).run()
    if isinstance(outcome, Preview):
        print(printable(outcome.text))
    else:
        is_new_directory = options.no_blobs and is_cluster(options.source)
        print_report(outcome, options.blob_dir if is_new_directory else None)


def failure_text(options: argparse.Namespace, error: Exception) -> str:
    text = options.settings.explained(reason(error))
    if isinstance(error, LockError):
        return 'the destination is in use: ' + text
    if isinstance(error, GaveUp):
        return 'the copy has not finished: %s. %s' % (text, SEE_LOGS)
    # Another destination may be full itself.
    if is_cluster(options.destination) and lacks_room(error):
        return '%s. %s' % (text, room_advice())
    return text


@program('neomigrate')
def main(given=None):
    options = parse(given)
    if options.dry_run:
        declare_result()
    if options.check_config:
        return check_config('neomigrate', options.settings, credentials(options), {
            'cluster': 'none', 'masters': 'none', 'compress': 'no', 'logfile': 'stderr',
            'verbose': 'no'})
    keep_private()
    for side in options.source, options.destination:
        for password in re.findall('//[^/@:]*:([^/@]+)@', side):
            hide(password)
    precreate_as_owner(options.logfile)
    handler = (logging.FileHandler(options.logfile, errors='backslashreplace')
               if options.logfile else logging.StreamHandler())
    configure_command(handler, logging.INFO if options.verbose else logging.WARNING)
    progress, stop = Progress(sys.stderr), Stop()
    try:
        migrate(options, progress, stop)
        return 0
    except (MigrationError, POSError, TransientError, LockError, OSError, ValueError,
            Declined) as e:
        progress.clear()
        print('neomigrate: ' + failure_text(options, e), file=sys.stderr)
        return INTERRUPTED if stop.asked else 1
    except KeyboardInterrupt:
        return INTERRUPTED


if __name__ == '__main__':
    sys.exit(main())
