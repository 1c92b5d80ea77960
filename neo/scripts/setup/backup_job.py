"""Runs neobackup on the right generation of a site's backup in a bucket.

    python -m neo.scripts.setup.backup_job URL -f FILE [OPTION…]    with any options of neobackup
    python -m neo.scripts.setup.backup_job URL -f FILE --probe      for `deploy` and `install`
    python -m neo.scripts.setup.backup_job URL -f FILE --restore    for `neoctl restore`
    python -m neo.scripts.setup.backup_job URL -f FILE --in-place   … --in-place; also a directory

The key of a bucket is beside FILE.
"""
import sys
from argparse import ArgumentParser, Namespace
from contextlib import closing, suppress
from functools import cached_property
from pathlib import Path

from transaction.interfaces import TransientError
from ZODB.POSException import POSError

from ...backup.medium.bucket import BucketMedium
from ...backup.store.directory import Directory
from ...backup.store.errors import AfterLastCommit, BackupError
from ...client.blobs.bucket.prefix import BucketClient
from ...client.exception import ClusterUnavailable, NEOStorageError
from ...cluster.formatting import printable
from ...cluster.ids import tid_text
from ...cluster.table.blob_settings import bucket_of
from ...configuration import options as node_options
from ...configuration.conf_syntax import UsageError
from ...copying.backup.choice import Undecided, choose_point
from ...copying.backup.facts import facts_at
from ...history.errors import MigrationError, reason
from ...jobs.bucket_deletion import ownership
from ...protocol.packets import DescribeHolds
from ...protocol.types import NO_POLICIES, BlobSettings
from ...runtime.security.protection import ProtectionError
from ...runtime.system.output import declare_result, program
from ...setup.backups import generations
from ...setup.backups.generations import Generations
from ...setup.backups.recovery import Recovery, to_restore
from ...setup.bundles.backup_secrets import KEY
from ...setup.install.bucket_backup import restore_advice
from ...setup.install.job_process import NEEDS_OPERATOR, RESULT
from .. import neobackup, neoctl
from ..backup_forks import question
from ..backup_options import with_options
from ..neomigrate import INTERRUPTED
from . import blob_prefix
from .in_place.steps import InPlaceRestore
from .own_cluster import NO_CLUSTER, ask, run_neoctl


class NeedsOperator(Exception):
    pass


class Job:
    """`arguments` are passed on to neobackup."""

    def __init__(self, options: Namespace, arguments: list[str]) -> None:
        self._options, self._arguments = options, arguments
        self._key = str(Path(options.file).with_name(KEY))
        self._common = ['-f', options.file, '--encryption-key', self._key]

    @cached_property
    def _generations(self) -> Generations:
        return Generations(self._options.url)

    def _recovery(self) -> Recovery:
        return Recovery(neoctl.parser().parse_args(['-f', self._options.file]), self._generations)

    def _check_key(self) -> None:
        """Another site that names this prefix must not make the latest backup in it."""
        for generation in self._generations.written[-1:]:
            generation.check_key(self._key)

    def _own_url(self) -> str:
        recovery = self._recovery()
        if not recovery.own.last:
            if awaited := recovery.awaited():
                raise UsageError(restore_advice(awaited))
            self._check_key()
        return recovery.own.url

    def back_up(self) -> int:
        preview = ['--dry-run'] if self._options.dry_run else []
        return neobackup.main([self._own_url(), *self._common, *self._arguments, *preview])

    def check(self) -> int:
        try:
            url = self._own_url()
        except (*NO_CLUSTER, ClusterUnavailable):
            raise                       # that says nothing about the backup
        except Exception:
            with suppress(*NO_CLUSTER):
                self._report_failed_check()
            raise
        return neobackup.main([url, *self._common, *self._arguments])

    def _report_failed_check(self) -> None:
        """Raise the alert that the next good check ends.  The cluster knows its generation, unless
        it has never been backed up there."""
        for holder in ask(self._options.file, DescribeHolds()).holders:
            if holder.name.rpartition('/')[0] == self._options.url:
                _, options = neobackup.parse([holder.name, *self._common, '--check'])
                with closing(BucketMedium(options.bucket)) as medium:
                    neobackup.Command(options).report_check(Directory(medium), passed=False)

    def probe(self) -> int:
        url = self._options.url
        for note in generations.probe(url):
            print('note: ' + note)
        self._check_key()
        with suppress(*NO_CLUSTER):             # other machines may not be installed yet
            recovery = self._recovery()
            if awaited := recovery.awaited():
                raise NeedsOperator(awaited)
            url = recovery.own.url
            _probe_blob_store(recovery.table.policies.blobs)
        print('the bucket is writable: encrypted backups go to ' + url)
        return 0

    # -- restoring --------------------------------------------------------------------------------
    def restore(self) -> int:
        options = self._options
        for generation in self._generations.written if options.dry_run else ():
            print(generation.url + ':')
            neobackup.main(['--list', generation.url, *self._common])
        source = to_restore(self._generations, options.source, self._key)
        command = ['--restore', source.url, *self._common, *self._arguments]
        _, wanted = neobackup.parse(command)
        offers = []
        with source.reading(self._key) as directory:
            try:
                branch, point = choose_point(directory, wanted.at, wanted.branch)
            except AfterLastCommit as offer:
                branch, point = offer.branch, offer.point
                offers.append('This restores the last commit instead, because %s' % offer)
                command += ['--at=%#x' % point, '--branch=%d' % branch.number]
            except Undecided as error:
                for line in question(directory, wanted, self._advice_for):
                    print(printable(line))
                raise UsageError("%s: %s. Repeat any --dir, and decide on the backup's machine"
                                 % (source.url, error))
            except BackupError as error:
                raise UsageError('%s: %s' % (source.url, str(error).replace('--list', '--dry-run')))
            # All points have the latest policies, and this one needs no file that may be damaged.
            blobs = (facts_at(directory, branch, 0).policies or NO_POLICIES).blobs
        admin = node_options.read('neoadmin', '', ['-f', options.file, '-s', 'admin'])
        recovery = self._recovery()
        risks = offers + recovery.risks(has_other_site=bool(admin.upstream_cluster))
        if options.dry_run:
            print(*risks, 'would restore %s from %s' % (tid_text(point), source.url), sep='\n')
            return 0
        if risks and printable('. '.join(risks)) != options.accepted:
            for line in recovery.portrait.splitlines():    # it ages, so it is no part of the risk
                print(printable(line))
            raise NeedsOperator('. '.join(risks))
        if recovery.must_be_emptied:
            run_neoctl(options.file, 'truncate', '0x0', '--yes')
        if not recovery.table.policies.blobs.buckets:
            blob_prefix.take_over(options.file, blobs)
        if neobackup.main(command):
            raise UsageError('the restore of %s has not finished. Keep the applications stopped,'
                             ' and repeat this command instead of running neobackup: it takes --at,'
                             ' --branch, --lost-blobs and --lost-store too' % source.url)
        if source != recovery.own:
            print('Backups now go to %s. Nothing in %s expires any more: delete it once the new'
                  ' backup is complete, and you no longer need its points in time'
                  % (recovery.own.url, source.url))
        print('Next, start the applications')
        return 0

    def _advice_for(self, branch: int) -> str:
        chosen = {'--branch': str(branch)}
        if self._options.source:
            chosen['--from'] = self._options.source
        arguments = with_options(self._arguments, chosen)
        return 'To restore this branch, run `neoctl restore %s`' % arguments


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


@program('backup job')
def main(arguments: list[str] | None = None) -> int:
    parser = ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument('url')
    parser.add_argument('-f', dest='file', required=True)
    parser.add_argument('--from', dest='source')
    parser.add_argument('--accepted')
    for flag in '--probe', '--restore', '--in-place', '--dry-run':
        parser.add_argument(flag, action='store_true')
    options, others = parser.parse_known_args(arguments)
    if options.dry_run:
        declare_result()
    try:
        if options.in_place:
            return InPlaceRestore(options, others).run()
        job = Job(options, others)
        if options.probe:
            return job.probe()
        if options.restore:
            return job.restore()
        if '--check' in others and not options.dry_run:
            return job.check()
        return job.back_up()
    except (NeedsOperator, *NO_CLUSTER, *ProtectionError, MigrationError, POSError, TransientError,
            OSError) as error:
        text = reason(error) if isinstance(error, (POSError, OSError)) else str(error)
        print(RESULT + printable(text), file=sys.stderr)
        return NEEDS_OPERATOR if isinstance(error, NeedsOperator) else 1
    except KeyboardInterrupt:
        return INTERRUPTED


if __name__ == '__main__':
    sys.exit(main())
