"""`neoctl uninstall`: removes the service and the programs of this machine, and keeps its data."""
import json
import os
import shutil
from functools import partial
from pathlib import Path

from ...cli.confirmation import Flags, guard
from ...cluster.addresses import parse
from ...configuration.conf_syntax import UsageError
from ..paths import CURRENT, ETC, RELEASES
from ..system import Step, call, take
from ..variables import Variables
from .machine import installed_variables
from .programs import LINKS
from .services import own_service


def uninstall(options: Flags, force: bool) -> None:
    variables = installed_variables()
    steps = []
    if variables:
        service = own_service()
        if os.path.exists(service.path):
            _check_unneeded(variables, options, force)
            steps.append(Step('stop neoserver, and remove ' + service.path, service.remove))
    # The programs come last, because this command is one of them.
    steps += removal_of_programs(CURRENT, RELEASES, LINKS)
    take(steps, options.dry_run)
    if not steps:
        print('this machine has no service or programs of NEO')
    if variables:
        print('kept: the database in ' + variables.directory)
        if variables.backup:
            print('kept: the backup in ' + variables.backup)
        print('kept: the settings and the secrets in ' + ETC)


def _check_unneeded(variables: Variables, options: Flags, force: bool) -> None:
    why = _why_needed(variables)
    if why and not force:
        raise UsageError('%s. Follow "Remove a machine" in docs/operations.md, or add --force'
                         % why)
    if why and not options.dry_run:
        guard(options, variables.cluster, 'the server of %s would be removed, although %s. Its data'
              ' stays on disk' % (variables.host or 'this machine', why))


def _why_needed(variables: Variables) -> str | None:
    """The server of a removed machine may be stopped, so ask the admin nodes of all machines."""
    done = call(CURRENT + '/bin/neoctl', '-f', ETC + '/monitor.conf', '--json', 'print', 'node')
    if done.returncode or not variables.host:   # a file that was written by hand may lack it
        return 'the cluster cannot confirm that it no longer needs this machine'
    host, _ = parse(variables.host, 0)
    # A server starts a dropped node again, which then waits to be added.
    members = [node for node in json.loads(done.stdout) if node['state'] != 'PENDING']
    own = [node['id'] for node in members if node['name'] in (host + '-master', host + '-storage')]
    if own:
        return 'the cluster still has ' + ' and '.join(own)
    return None


def removal_of_programs(current: str, releases: str, links: str) -> list[Step]:
    paths = []
    if os.path.islink(current) or os.path.exists(current + '/pyvenv.cfg'):
        paths.append(current)
    if os.path.isdir(releases):
        paths.append(releases)
    for path in sorted(Path(links).glob('neo*')):
        if path.is_symlink() and os.readlink(path).startswith((current + '/', releases + '/')):
            paths.append(str(path))
    return [Step('remove ' + path, partial(_remove, path)) for path in paths]


def _remove(path: str) -> None:
    if os.path.islink(path):
        os.unlink(path)
    else:
        shutil.rmtree(path)
