"""Reaches the backup's machine, which does the work of a restore.

That machine may lack cryptography, so the modules that read `neo-cluster` are imported only where
that directory exists."""
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from ...configuration.conf_syntax import UsageError
from ...disk import exists
from ..bundles.layout import ADMIN
from ..changes import changing_machine, read_json
from ..grammar import OUT
from ..install import bucket_backup, in_place
from ..install.configuration import options_of
from ..install.machine import RECORD
from ..own_machine import own_host, own_record
from .agent import Agent
from .ssh import Connection

# Calls a method of that machine's agent.  Takes its name and its arguments.
Ask = Callable[..., Any]


@contextmanager
def backup_machine(directory: str | None, is_in_place: bool) -> Iterator[tuple[Ask, str]]:
    """Lock the machine, and yield the function that sends it requests, and the cluster's name."""
    out = Path(directory or OUT)
    if exists(out) and _has_cluster(out):
        yield from _over_ssh(out, is_in_place)
    elif directory is None and _has_backup(is_in_place):
        with changing_machine() as scratch:
            agent = Agent(scratch)

            def ask(request: str, *arguments: object) -> Any:
                return getattr(agent, request)(*arguments)
            yield ask, options_of(ADMIN).cluster
    elif directory is None and _has_backup(is_in_place=True):
        raise UsageError(bucket_backup.NO_BUCKET % 'this machine')
    else:
        raise UsageError('%s has no cluster: give the directory of the bundles with --dir, or run'
                         " this command on the backup's machine" % out)


def _has_cluster(out: Path) -> bool:
    from ..bundles import sites
    return exists(out / sites.LAYOUT)


def _has_backup(is_in_place: bool) -> bool:
    record = read_json(RECORD)
    if is_in_place:
        return bool(record) and in_place.nightly_command() is not None
    return bool(record.get(bucket_backup.COMMAND))


def _over_ssh(out: Path, is_in_place: bool) -> Iterator[tuple[Ask, str]]:
    from ..bundles import sites, writing
    layout = sites.read_site(out).layout
    if layout.backup_host is None:
        raise UsageError('%s has no backup. To restore one that was made by hand, see'
                         ' "Restore by hand" in docs/advanced-backups.md' % out)
    if not (is_in_place or layout.backs_up_to_bucket):
        raise UsageError(bucket_backup.NO_BUCKET % out)
    is_here = layout.backup_host == own_host(layout, own_record())
    with closing(Connection(layout.backup_host, writing.installer(), is_here)) as machine:
        facts = machine.ask('facts')
        if facts['id'] != layout.id or facts['serial'] < layout.serial:
            raise UsageError('%s does not have its current bundle: first run `%s`'
                             % (machine.host, writing.deploy_command(out)))
        yield machine.ask, layout.name
