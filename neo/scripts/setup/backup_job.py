"""Runs neobackup on the right generation of a site's backup in a bucket, or restores the site.

    python -m neo.scripts.setup.backup_job URL -f FILE [OPTION…]    with any options of neobackup
    python -m neo.scripts.setup.backup_job URL -f FILE --probe      for `deploy` and `install`
    python -m neo.scripts.setup.backup_job URL -f FILE --restore    for `neoctl restore`
    python -m neo.scripts.setup.backup_job URL -f FILE --in-place   … --in-place; also a directory

The key of a bucket is beside FILE.
"""
import gc
import sys
from argparse import ArgumentParser, Namespace
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import NoReturn

from transaction.interfaces import TransientError
from ZODB.POSException import POSError

from ...backup.access import Access
from ...backup.jobs.comparing import ComparisonRequest
from ...backup.location import InBucket, Location, parse_location
from ...bucket.prefix import BucketClient
from ...cli.job_pipe import NEEDS_OPERATOR, RESULT, NeedsOperator, ask
from ...client.exception import ClusterUnavailable, NEOStorageError
from ...cluster.formatting import printable
from ...cluster.table.blob_settings import bucket_of
from ...commands.base.arguments import add_arguments
from ...commands.base.connection import connection_by_file
from ...configuration.command_line import typed
from ...configuration.conf_syntax import UsageError
from ...history.errors import MigrationError, reason
from ...jobs.bucket_deletion import ownership
from ...protocol.packets import DescribeHolds
from ...protocol.types import BlobSettings
from ...restoring import generations
from ...restoring.generations import Generations
from ...restoring.installation import InstallationRestore
from ...restoring.places import place_at
from ...restoring.recovery import NO_CLUSTER, Recovery
from ...runtime.security.protection import ProtectionError
from ...runtime.system.output import declare_result, program
from ...setup.paths import BACKUP_KEY
from ..arguments import keep_private
from ..backup_options import COMPARE, parse
from ..backup_program import BackupProgram
from ..neomigrate import INTERRUPTED
from ..restore_command import Restore


class Job:

    def __init__(self, options: Namespace) -> None:
        self._options = options
        self._key = _key_beside(options.file)
        self._place = place_at(options.url, Access(self._key))

    def _check_key(self) -> None:
        """Another site that names this prefix must not make the latest backup in it."""
        self._place.latest_cluster()

    def _own_url(self) -> Location:
        own = self._place.own_backup(connection_by_file(self._options.file))
        if own.awaited:
            raise UsageError(own.awaited)
        if not own.is_begun:
            self._check_key()
        return own.location

    def run(self, arguments: list[str]) -> int:
        """`arguments` are this program's command line, which is one of neobackup too."""
        job, options = parse(arguments, default_key=self._key)
        backup = BackupProgram(options)
        try:
            url = self._own_url()
        except (*NO_CLUSTER, ClusterUnavailable):
            raise                       # that says nothing about the backup
        except Exception:
            if job == COMPARE:
                with suppress(*NO_CLUSTER):
                    self._report_failed_check(backup)
            raise
        return backup.exit_status(job, partial(backup.run_job, job, url))

    def _report_failed_check(self, backup: BackupProgram) -> None:
        """Raise the alert that the next good check ends.  The cluster knows its generation, unless
        it has never been backed up there."""
        for holder in connection_by_file(self._options.file).ask(DescribeHolds()).holders:
            if holder.name.rpartition('/')[0] == str(self._options.url):
                request = ComparisonRequest(parse_location(holder.name), backup.access,
                                            backup.connect)
                request.report_failure(backup.console)

    def probe(self) -> int:
        url = self._options.url
        for note in generations.probe(url):
            print('note: ' + note)
        self._check_key()
        with suppress(*NO_CLUSTER):             # other machines may not be installed yet
            recovery = Recovery(connection_by_file(self._options.file), Generations(url))
            if awaited := recovery.awaited():
                raise NeedsOperator(awaited)
            url = recovery.own.url
            _probe_blob_store(recovery.table.policies.blobs)
        print('the bucket is writable: encrypted backups go to %s' % url)
        return 0


def _key_beside(file: str) -> str:
    return str(Path(file).with_name(BACKUP_KEY))


def _probe_blob_store(blobs: BlobSettings) -> None:
    """Warn unless the job can read the cluster's blobs, for which it has other credentials."""
    bucket = bucket_of(blobs, blobs.current)
    if bucket is None:
        return
    try:
        with closing(BucketClient(bucket)) as client:
            ownership.read(client)
    except NEOStorageError as error:
        print('warning: backups will fail until this machine can read the blobs: '
              + printable(reason(error)))


def _restore(options: Namespace) -> int:
    keep_private()
    request = Restore(options).request()
    key_file = options.encryption_key
    if isinstance(options.url, InBucket) and key_file is None:
        key_file = _key_beside(options.file)
    with closing(InstallationRestore(request, options.file, options.url,
                                     Access(key_file), _ask)) as restore:
        restore.run(options.accepted)
    return 0


def _ask(loss: str, about: str) -> None:
    ask([loss, about])


class JobParser(ArgumentParser):

    def error(self, message: str) -> NoReturn:
        """The operator has typed a command of neoctl, so this program's usage would not help."""
        self.exit(2, RESULT + printable(message) + '\n')


def _parse(arguments: list[str]) -> Namespace:
    """Return the job's own options."""
    parser = JobParser(description=__doc__, allow_abbrev=False, conflict_handler='resolve')
    parser.add_argument('url', type=typed(lambda text: parse_location(text.rstrip('/'))))
    parser.add_argument('-f', dest='file', required=True)
    for flag in '--probe', '--restore', '--in-place', '--dry-run':
        parser.add_argument(flag, action='store_true')
    # The installer looks for options in the help.
    if {'--restore', '--in-place', '--help'}.isdisjoint(arguments):
        options, _ = parser.parse_known_args(arguments)
        return options
    add_arguments(parser, Restore.arguments)
    parser.add_argument('--wait', type=float, default=0)        # neoctl also passes `inf`
    parser.add_argument('--encryption-key')
    parser.add_argument('--accepted')
    return parser.parse_args(arguments)


@program('backup job')
def main(arguments: list[str] | None = None) -> int:
    if arguments is None:
        arguments = sys.argv[1:]
    options = _parse(arguments)
    if options.dry_run:
        declare_result()
    try:
        if options.restore or options.in_place:
            return _restore(options)
        job = Job(options)
        if options.probe:
            return job.probe()
        return job.run(arguments)
    except (NeedsOperator, *NO_CLUSTER, *ProtectionError, MigrationError, POSError, TransientError,
            OSError) as error:
        text = reason(error) if isinstance(error, (POSError, OSError)) else str(error)
        print(RESULT + printable(text), file=sys.stderr)
        return NEEDS_OPERATOR if isinstance(error, NeedsOperator) else 1
    except KeyboardInterrupt:
        return INTERRUPTED


if __name__ == '__main__':
    gc.freeze()                         # a restore's site waits for the exit, too
    sys.exit(main(sys.argv[1:]))
