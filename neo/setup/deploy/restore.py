"""Reaches the backup's machine, which restores the backup from its bucket."""
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

from ...configuration.conf_syntax import UsageError
from ..bundles import sites, writing
from ..bundles.layout import ADMIN
from ..changes import changing_machine, read_json
from ..grammar import OUT
from ..install import bucket_backup
from ..install.configuration import options_of
from ..install.machine import RECORD
from ..own_machine import own_host, own_record
from .ssh import Connection

# Runs the job with these arguments.  Returns the risk if that needs the operator's consent first.
Attempt = Callable[[list[str]], str | None]


@contextmanager
def backup_machine(directory: str | None) -> Iterator[tuple[Attempt, str]]:
    """Lock the machine, and yield the function that restores there, and the cluster's name."""
    out = Path(directory or OUT)
    if (out / sites.LAYOUT).exists():
        yield from _over_ssh(out)
    elif directory is None and read_json(RECORD).get(bucket_backup.COMMAND):
        with changing_machine():
            yield partial(bucket_backup.restore, read_json(RECORD)), options_of(ADMIN).cluster
    else:
        raise UsageError('%s has no cluster: give the directory of the bundles with --dir, or run'
                         " this command on the backup's machine" % out)


def _over_ssh(out: Path) -> Iterator[tuple[Attempt, str]]:
    layout = sites.read_site(out).layout
    if not layout.backs_up_to_bucket or layout.backup_host is None:
        raise UsageError(bucket_backup.NO_BUCKET % out)
    is_here = layout.backup_host == own_host(layout, own_record())
    with closing(Connection(layout.backup_host, writing.installer(), is_here)) as machine:
        facts = machine.ask('facts')
        if facts['id'] != layout.id or facts['serial'] < layout.serial:
            raise UsageError('%s does not have its current bundle: first run `%s`'
                             % (machine.host, writing.deploy_command(out)))
        yield partial(machine.ask, 'restore'), layout.name
