"""What neobackup asks about a fork, and `--make-default --branch`, which answers it."""
import shlex
import time
from argparse import Namespace
from collections.abc import Callable, Iterator

from ..backup.store.branches import choose
from ..backup.store.directory import Directory
from ..backup.store.errors import BackupError
from ..backup.verifying import report
from ..cluster.formatting import printable
from .neomigrate import writing


def question(directory: Directory, options: Namespace,
             advice: Callable[[int], str]) -> Iterator[str]:
    """Yield the branches between which a restore cannot choose.  `advice(number)` returns the
    sentence that tells how to restore one."""
    for branch in directory.branches:
        if branch.is_rejected or report.has_expired(branch):
            continue
        yield report.title(directory, branch, time.time())
        yield from report.provenance(directory, branch)
        try:
            choose(directory.branches, options.at, branch.number)
        except BackupError:
            yield '  This branch lacks the requested point in time: see --list'
        else:
            yield '  ' + advice(branch.number)
        if branch.complete:
            yield '  To decide for it, run `neobackup --make-default --branch %d %s`' % (
                branch.number, _place(options))


def _place(options: Namespace) -> str:
    """Return the arguments that open this backup."""
    words = [options.directory]
    if options.bucket and options.endpoint:
        words += ['--endpoint', options.endpoint]
    if options.encryption_key:
        words += ['--encryption-key', options.encryption_key]
    return shlex.join(words)


def decide(directory: Directory, number: int) -> int:
    with writing(directory.path), directory.expiring():
        branch = next((it for it in directory.branches if it.number == number), None)
        if branch is None or report.has_expired(branch):
            raise BackupError('there is no branch %d: see --list' % number)
        if not branch.complete:
            raise BackupError('no backup was completed in branch %d, so it cannot be the default'
                              % number)
        lines = list(report.provenance(directory, branch))
        is_new = directory.decide(branch)
        print(printable('branch %d is the default in %s' % (number, directory.path)))
        print(*map(printable, lines), sep='\n')
        if is_new:
            print('%s. Monitoring learns of this from the next backup'
                  % report.rejection(directory))
    return 0
