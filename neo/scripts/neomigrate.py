"""neomigrate: copy a database into a NEO cluster, or out of it, with its whole history."""
import argparse
import logging
import os
import re
import signal
import sys
import tempfile
import time
from contextlib import ExitStack, contextmanager
from functools import partial

from transaction.interfaces import TransientError
from zc.lockfile import LockError
from ZODB.POSException import POSError

from ..backup.restoring.without_history import ClusterHistory
from ..backup.verifying.report import suspensions
from ..client.Storage import Storage
from ..client.tool_storages import BackupStorage, WorkerStorage
from ..cluster.formatting import printable
from ..cluster.table.blob_settings import copy_notice
from ..cluster.table.incomplete import incomplete_text, is_partial
from ..cluster.table.policies import KEEP_HISTORY, PLACEHOLDERS, POLICIES
from ..configuration.client_options import (add_client_options, check_config, complete_client,
                                            complete_from_environment, compression, credentials,
                                            print_hints)
from ..configuration.option_sources import CREDENTIALS
from ..configuration.option_values import boolean, path
from ..configuration.options import Parser, UsageError
from ..copying.cluster import NEOSide
from ..copying.facts import ClusterFacts
from ..copying.filestorage import FileSide, NewFileSide
from ..copying.migration import Differ, Interrupted, Migration, survey
from ..copying.progress import Progress
from ..copying.sides import MigrationError, reason
from ..copying.without_history import StateCopy, check_has_history
from ..ctl.effects import declare
from ..disk import precreate_as_owner
from ..migrate.following import Following
from ..migrate.histories import SideHistory
from ..migrate.history_free import HistoryFreeExport
from ..migrate.locations import check_masters, is_cluster, is_uri
from ..migrate.uris import URISide
from ..procedures.confirmation import Declined
from ..runtime.system.output import declare_result, program
from .arguments import hide, keep_private
from .refresh import Refresh, check_direction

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
                        ' missing, or corrupt in a bucket (default: copy nothing)')
    result.add_argument('--future', action='store_true', help='copy transactions that are more than'
                        ' a year ahead of the clock, or have oids above 2^40 (default: refuse'
                        ' them). With TLS, this requires an operator certificate')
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
        options.masters = next(filter(is_cluster, (options.source, options.destination)), None)
    try:
        options.settings = complete_client(
            options, writes=options.source is not None and options.destination is None)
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


# -- the sides ------------------------------------------------------------------------------
def open_cluster(masters, options, unavailable, read_only):
    # An import writes in place of the application.
    open_storage = BackupStorage if read_only else Storage
    if options.refresh:                 # applications are refused until it has finished
        open_storage = WorkerStorage
    storage = open_storage(master_nodes=masters, name=options.cluster, read_only=read_only,
                           compress=options.compress, **credentials(options))
    return NEOSide('cluster %s' % options.cluster, storage, unavailable, options.future)


def open_source(options, unavailable):
    side = options.source
    if is_cluster(side):
        return open_cluster(side, options, unavailable, read_only=True)
    return URISide(side, read_only=True) if is_uri(side) else FileSide(side, options.blob_dir)


def as_cluster(source, unavailable):
    """Return the cluster behind a URI, which has facts and holds; any other source as it is."""
    storage = getattr(source, 'storage', None)
    return NEOSide(source.name, storage, unavailable) if isinstance(storage, Storage) else source


def cluster_id_of(source):
    """Return the id of the source's cluster, also behind a wrapper, or None."""
    cluster = getattr(getattr(source, 'storage', None), 'internals', None)
    return cluster and cluster.access.ready().core.cluster_id


def open_destination(options, unavailable):
    side = options.destination
    if is_cluster(side):
        return open_cluster(side, options, unavailable, read_only=False)
    if is_uri(side):
        return URISide(side, read_only=False).to_write()
    return NewFileSide(side, options.blob_dir)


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


# -- the work -------------------------------------------------------------------------------
class Stop:
    """The first SIGINT or SIGTERM asks for an end between two batches; the second one ends."""

    def __init__(self):
        self.asked = False

    def __call__(self):
        return self.asked

    def listen(self):
        for signum in signal.SIGINT, signal.SIGTERM:
            signal.signal(signum, self.handle)

    def handle(self, signum, frame):
        self.asked = True
        signal.signal(signum, signal.SIG_DFL)


def notify(progress, text):
    progress.clear()
    print('neomigrate: %s' % printable(text), file=sys.stderr)


def migrate(options, progress, stop):
    refresh = Refresh(options, progress, stop, partial(notify, progress))
    refresh.run(partial(copy_database, options, progress, stop, refresh))


def copy_database(options, progress, stop, refresh):
    def unavailable(error):
        if stop():
            raise MigrationError('interrupted while waiting for the cluster: %s' % error)
        notify(progress, 'trying again: %s' % reason(error))

    check_sides(options)
    began = time.monotonic()
    with ExitStack() as sides:
        source = open_source(options, unavailable)
        sides.callback(source.close)
        if options.refresh:
            source = as_cluster(source, unavailable)
        source.may_lack_files = source.may_lack_objects = options.lost_blobs
        source.may_not_have_blobs = options.blob_dir is None and not (
            options.refresh or is_uri(options.destination))
        is_incomplete = warn_if_incomplete(source, options)
        warn_if_empty(source)
        if options.no_history:
            return copy_state(source, options, sides, progress, stop, unavailable, refresh)
        warning = survey(source, progress, time.time(), options.future)
        if warning:
            print('neomigrate: %s' % printable(warning), file=sys.stderr)
        sides.enter_context(writing(options.destination))
        destination = open_destination(options, unavailable)
        sides.callback(destination.close)
        if options.refresh and not refresh.prepare(source, cluster_id_of(source), destination):
            return
        if is_cluster(options.destination) and not options.refresh and cluster_id_of(source):
            timeline = source.storage.internals.access.core.history
            check_direction(timeline, ClusterFacts(source.storage).read(), destination)
        check_has_history(source, destination, lambda tid: next(source.transactions(tid), None))
        source.position = 0
        policies = destination.facts().policies
        if policies and not options.refresh and POLICIES[KEEP_HISTORY].active(policies) is not None:
            print('neomigrate: keep-history is set in %s, which will pack this copy a minute after'
                  ' this command ends. A later run may then be unable to continue it: run `neoctl'
                  ' set keep-history all` until the migration is complete' % destination.name,
                  file=sys.stderr)
        if notice := copy_notice(source.facts().policies, policies, destination.name):
            print('neomigrate: %s' % notice, file=sys.stderr)
        stop.listen()           # before this, there is nothing to be ended in good order
        is_import = is_cluster(options.destination)
        migration = (Migration if destination.keeps_history else HistoryFreeExport)(
            source, destination, progress, stop, to_check=not (options.no_check or options.verify),
            on_copy=partial(destination.report_migration, finished=False) if is_import else None)
        migration.carry_facts()
        run(migration, options, unavailable)
        migration.finish()
        if is_import:
            destination.report_migration(finished=True)
        is_incomplete = is_incomplete or warn_if_incomplete(source, options)
        if options.refresh:
            destination.mark_restore(False)
            for text in suspensions(destination.facts()):
                notify(progress, text)
        if isinstance(destination, NewFileSide) and not is_incomplete:
            from ..copying.cluster import report_backup
            warning = report_backup(source.storage, migration.last, time.monotonic() - began)
            if warning:
                print('neomigrate: %s' % printable(warning), file=sys.stderr)
        report(migration)


def warn_if_empty(source):
    if not (any(source.tids()) if isinstance(source, FileSide) else source.last_tid()):
        print('neomigrate: %s has no transactions, so it is probably the wrong source'
              % printable(source.name), file=sys.stderr)


def warn_if_incomplete(source, options):
    """Return whether the source is a cluster with incomplete data."""
    if not isinstance(source, NEOSide):
        return False
    incomplete = source.incomplete()
    if not is_partial(incomplete):
        return False
    if options.refresh:
        raise MigrationError('in %s, %s' % (source.name, incomplete_text(incomplete)))
    print('neomigrate: %s. So is this export, which does not count as a backup'
          % incomplete_text(incomplete), file=sys.stderr)
    source.name = 'the incomplete ' + source.name
    return True


def copy_state(source, options, sides, progress, stop, unavailable, refresh):
    """Copy without history.  The result is not reported to the cluster as a backup."""
    warn = partial(notify, progress)
    spool = sides.enter_context(tempfile.TemporaryDirectory(prefix='neomigrate-'))
    if isinstance(source, NEOSide):
        source.check_blob_dir()
        history = ClusterHistory(source, options.cluster, spool, not options.no_blobs)
    else:
        source.asks_for_all = options.verify
        history = SideHistory(source, not options.no_blobs, options.future, warn)
    sides.enter_context(writing(options.destination))
    destination = open_destination(options, unavailable)
    sides.callback(destination.close)
    if options.refresh and not refresh.prepare(history, cluster_id_of(source), destination):
        return
    stop.listen()
    copy = StateCopy(history, spool, destination, progress, stop,
                     to_check=not (options.no_check or options.verify))
    try:
        copy.restore(options.verify)
    except Interrupted:
        raise MigrationError('interrupted: %s is incomplete. To resume, run the same command'
                             % destination.name)
    if not copy.last:
        print('%s is empty: nothing to copy' % printable(source.name))
        return
    print(printable('%s has %s%s' % (destination.name, copy.description(), unseen(copy))))
    if options.no_blobs and is_cluster(options.source):
        print('its blob directory is %s' % printable(options.blob_dir))
    for text in suspensions(destination.facts()):
        warn(text)
    report_losses(source, destination, copy.dropped)
    report_counts(copy)


@contextmanager
def writing(name):
    """A full disk does not say which one it is, also when what is left is written at the end."""
    try:
        yield
    except OSError as error:
        if error.filename is not None:
            raise
        raise MigrationError('%s: %s' % (name, error.strerror or error))


def run(migration, options, unavailable):
    try:
        if options.follow:
            # It calls a file truncated whenever a transaction is being written.
            logging.getLogger('ZODB.FileStorage').setLevel(logging.ERROR)
            Following(migration, unavailable).run()
            migration.progress.clear()
            print('neomigrate: later commits are not copied. If an application still uses the'
                  ' source, stop it, and run the same command again', file=sys.stderr)
            return
        migration.run(options.quick)
        if options.verify:
            migration.verify()
        elif not options.no_check:
            migration.check()
    except Differ as error:
        if not is_cluster(options.destination):
            raise
        advice = '' if options.follow else (
            ' If the source was packed, or keeps no history, --follow continues the copy instead.')
        raise Differ('%s.%s If an application has used the cluster, see "If Zope was started too'
                     ' early" in docs/migration.md' % (error, advice)) from error
    except Interrupted:
        raise MigrationError(
            'interrupted. Everything up to transaction %#018x is in %s. To resume, run'
            ' the same command' % (migration.last, migration.destination.name) if migration.last
            else 'interrupted before anything was copied')


def report(migration):
    """Say what is there, and what was not looked at."""
    source, destination = migration.source, migration.destination
    origin, target = printable(source.name), printable(destination.name)
    if not migration.last:
        print('%s is empty: nothing to copy' % origin)
        return
    print('%s has all %d transactions of %s, up to %#018x%s' % (
        target, migration.total, origin, migration.last, unseen(migration)))
    if source.facts().placeholders:
        print('%s: %s' % (target, PLACEHOLDERS), file=sys.stderr)
    report_losses(source, destination, migration.dropped)
    report_counts(migration)


def report_counts(migration: Migration) -> None:
    ours, theirs = str(migration.source_counts), str(migration.destination_counts)
    if migration.copied and not migration.checked:
        theirs = 'not read back'
    elif not migration.destination.keeps_history:
        theirs += ' (it keeps no history)'
    elif theirs != ours:
        theirs += ' (with what the source has since removed)'
    sys.stdout.flush()
    if migration.skipped:
        print('counted without the first %d transactions:' % migration.skipped, file=sys.stderr)
    print('source:      %s\ndestination: %s' % (ours, theirs), file=sys.stderr)


def report_losses(source, destination, facts):
    """Say what the copy lacks: these facts, and parts of transactions."""
    origin, target = printable(source.name), printable(destination.name)
    for dropped in facts:
        print('%s does not keep %s' % (target, dropped), file=sys.stderr)
    for tid, lost in sorted(destination.shortened.items()):
        print('%s cannot keep all metadata of transaction %#018x: %s' % (
            target, tid, lost), file=sys.stderr)
    if source.superseded:
        tid, oid = min(source.superseded)
        print('%s has several versions of %d objects within one transaction (%#x in %#018x, for'
              ' example). Only the last version was copied, which is the one that applications'
              ' read' % (origin, len(source.superseded), oid, tid), file=sys.stderr)
    if source.lost:
        tid, oid = min(source.lost)
        print('%s has %d blob%s without a file (%#x in %#018x, for example). Their objects were'
              ' copied, but their data is lost' % (
                  origin, len(source.lost), 's' * (len(source.lost) > 1), oid, tid),
              file=sys.stderr)


def unseen(migration):
    """What was not compared."""
    parts = []
    if migration.skipped:
        parts.append('the first %d' % migration.skipped)
    if migration.copied and not migration.checked:
        parts.append('the last %d' % migration.copied)
    return parts and '. Not compared: %s' % ', '.join(parts) or ''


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
    logging.basicConfig(
        filename=options.logfile, level=logging.INFO if options.verbose else logging.WARNING,
        format='%(asctime)s %(levelname)s %(name)s: %(message)s')
    progress, stop = Progress(sys.stderr), Stop()
    try:
        migrate(options, progress, stop)
        return 0
    except (MigrationError, POSError, TransientError, LockError, OSError, ValueError,
            Declined) as e:
        progress.clear()
        used = 'the destination is in use: ' if isinstance(e, LockError) else ''
        print('neomigrate: %s%s' % (used, options.settings.explained(reason(e))), file=sys.stderr)
        return INTERRUPTED if stop.asked else 1
    except KeyboardInterrupt:
        return INTERRUPTED


if __name__ == '__main__':
    sys.exit(main())
