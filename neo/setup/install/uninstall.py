"""`neoctl uninstall`: removes the services and programs of this machine, and keeps its data."""
import json
import os
import shutil
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any

from ...cli.confirmation import Flags, guard
from ...cli.identity import portrait
from ...cluster.table.partition_table import PartitionTable
from ...configuration.conf_syntax import UsageError
from ...protocol.types import NodeKind
from ...runtime.security.protection import ProtectionError
from ...runtime.security.tls import Certificates
from ..bundles.config_files import CURRENT, ETC, NEO_CONF, RELEASES, tls_paths
from ..bundles.layout import ADMIN, MASTER, STORAGE
from ..changes import read_json, write_file
from . import restarts
from .configuration import options_of
from .machine import LOGS, RECORD
from .peers import describe, installed_admins
from .release_switch import LINKS
from .services import JOBS, Manager, service_manager

EDITED = ETC + '/uninstalled'   # has the service files that were edited
FORCE = 'or add --force'

Steps = list[tuple[str, Callable[[], object]]]


def uninstall(options: Flags, force: bool) -> None:
    record = read_json(RECORD)
    if not record and os.path.lexists(NEO_CONF):
        raise UsageError('%s is not from a bundle: stop its nodes, and remove their services by'
                         ' hand' % NEO_CONF)
    steps: Steps = []
    if record.get('nodes'):
        manager = service_manager()
        if not force:
            _check_unneeded(_describe(), record['host'], manager.further_storages())
        elif not (options.yes or options.dry_run):
            _guard_if_needed(options, record['host'], manager)
        steps += _services(record, manager)
    steps += _programs()
    for description, action in steps:
        print(('would ' if options.dry_run else '') + description, flush=True)
        if not options.dry_run:
            action()
    if not steps:
        print('this machine has no services or programs of NEO')
    kept = [*zip(('the database', 'the backups'), record.get('disks', ())),
            ('the configuration and the keys', ETC), ('the logs', LOGS)]
    for what, path in kept:
        if os.path.exists(path):
            print('kept: %s in %s' % (what, path))


def _guard_if_needed(options: Flags, host: str, manager: Manager) -> None:
    cluster = 'of ' + host              # --force must work with a damaged configuration too
    found = None
    with suppress(UsageError, OSError, ValueError, *ProtectionError):
        cluster = options_of(STORAGE).cluster
        found = _describe()
        _check_unneeded(found, host, manager.further_storages())
        return
    guard(options, cluster, 'the nodes of %s would be removed, although the cluster may need them.'
          ' Their data stays on disk' % host, about=portrait(found) if found else '')


def _describe() -> restarts.Description | None:
    paths = tls_paths(ETC, 'node')
    return describe(installed_admins(), Certificates(paths['ca'], paths['cert'], paths['key']))


def _check_unneeded(found: restarts.Description | None, host: str,
                    further_storages: list[str]) -> None:
    if found is None or not restarts.serves(found):
        raise UsageError('the cluster cannot confirm that it no longer needs %s: it is down, or'
                         ' refuses this machine. Repeat this command when it answers, %s'
                         % (host, FORCE))
    table = PartitionTable.unpack(found.table)
    configured = map(options_of, [STORAGE, *further_storages])
    needed = [node.id for node in restarts.nodes_of(found, host, configured) if (
        table.rows_of(node.id) if node.kind == NodeKind.STORAGE else
        node.id in (found.primary, *table.voters()))]
    if needed:
        raise UsageError('the cluster still needs %s: %s' % (host, removal_advice(table, needed)))


def removal_advice(table: PartitionTable, nodes: list[str]) -> str:
    """Return the commands that take these nodes out of the cluster."""
    remaining = set(table.storages()) - set(nodes)
    if not remaining:
        return 'no other machine has the data. Add --force to shut the cluster down'
    return 'first run %s, %s' % (restarts.drop_commands(table, nodes), FORCE)


def _services(record: dict[str, Any], manager: Manager) -> Steps:
    further = manager.further_storages()
    added = {path: () for name in further for path in manager.files_of(name)}
    checksums = added | record['files']
    files = [path for path in checksums
             if not path.startswith(ETC + '/') and os.path.lexists(path)]
    services = [MASTER, STORAGE, *further, ADMIN, *JOBS]

    def remove(path: str) -> None:
        data = Path(path).read_bytes()
        if sha256(data).hexdigest() not in checksums[path]:
            write_file(EDITED + path, data, 0o600)
            print('kept: the edited file in ' + EDITED + path)
        os.unlink(path)
        directory = Path(path).parent
        if directory.name.endswith('.service.d') and not any(directory.iterdir()):
            directory.rmdir()

    def forget() -> None:
        manager.forget(services)
        # Nodes that are installed again count as new, so that they join.
        write_file(RECORD, json.dumps({**record, 'nodes': [], 'started': {}}, indent=2).encode(),
                   0o600)

    return [('stop all services of NEO, now and at boot', partial(manager.disable, services)),
            *[('remove ' + path, partial(remove, path)) for path in files],
            ('reload ' + manager.name, forget)]


def _programs() -> Steps:
    """Return the steps that remove the programs, and with them this command: they come last."""
    def remove(path: str) -> None:
        (os.unlink if os.path.islink(path) else shutil.rmtree)(path)

    links = [str(path) for path in sorted(Path(LINKS).glob('neo*'))
             if path.is_symlink() and os.readlink(path).startswith((CURRENT + '/', RELEASES + '/'))]
    is_environment = os.path.islink(CURRENT) or os.path.exists(CURRENT + '/pyvenv.cfg')
    directories = [*([CURRENT] if is_environment else []), *filter(os.path.isdir, [RELEASES])]
    return [('remove ' + path, partial(remove, path)) for path in (*directories, *links)]
