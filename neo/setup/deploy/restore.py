"""`neoctl restore`: has the backup's machine restore the backup from its bucket."""
from argparse import Namespace
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path

from ...configuration.conf_syntax import UsageError
from ...procedures.confirmation import guard
from ..bundles import sites, writing
from ..bundles.layout import ADMIN
from ..changes import changing_machine, read_json
from ..grammar import OUT
from ..install import bucket_backup
from ..install.configuration import options_of
from ..install.machine import RECORD
from ..own_machine import own_host, own_record
from .ssh import Connection


def restore(options: Namespace) -> None:
    if options.file or options.address:
        raise UsageError('restore takes no -f or -a: choose the cluster with --dir')
    out = Path(options.directory or OUT)
    if (out / sites.LAYOUT).exists():
        _over_ssh(out, options)
    elif options.directory is None and read_json(RECORD).get(bucket_backup.COMMAND):
        with changing_machine():
            _with_consent(partial(bucket_backup.restore, read_json(RECORD)), options,
                          options_of(ADMIN).cluster)
    else:
        raise UsageError('%s has no cluster: give the directory of the bundles with --dir, or run'
                         " this command on the backup's machine" % out)


def _over_ssh(out: Path, options: Namespace) -> None:
    layout = sites.read_site(out).layout
    if not layout.backs_up_to_bucket or layout.backup_host is None:
        raise UsageError(bucket_backup.NO_BUCKET % out)
    is_here = layout.backup_host == own_host(layout, own_record())
    with closing(Connection(layout.backup_host, writing.installer(), is_here)) as machine:
        facts = machine.ask('facts')
        if facts['id'] != layout.id or facts['serial'] < layout.serial:
            raise UsageError('%s does not have its current bundle: first run `%s`'
                             % (machine.host, writing.deploy_command(out)))
        _with_consent(partial(machine.ask, 'restore'), options, layout.name)


def _with_consent(attempt: Callable[[list[str]], str | None], options: Namespace,
                  cluster: str) -> None:
    """The job goes ahead only if the risk is still the one that was accepted."""
    values = {'--at': options.at, '--branch': options.branch, '--from': options.source}
    flags = {'--dry-run': options.dry_run, '--lost-blobs': options.lost_blobs}
    arguments = [*['%s=%s' % item for item in values.items() if item[1] is not None],
                 *['--lost-store=' + url for url in options.lost_store or ()],
                 *[flag for flag, is_given in flags.items() if is_given]]
    risk = attempt(arguments)
    if risk is None:
        return
    guard(options, cluster, risk, 'Restore?', unasked='refuse')
    if attempt([*arguments, '--accepted=' + risk]):
        raise UsageError('the cluster has changed meanwhile: stop the applications, and repeat this'
                         ' command')
