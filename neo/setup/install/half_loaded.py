"""Finds a MariaDB table that NEO 2.5 has left half-loaded, while its storage is still running.

The installer has no database driver, and a plan precedes the new release's environment.  So the
installed interpreter runs this module, from wherever the installer has it.
"""
import json
import os
import sys
from pathlib import Path
from typing import Any, NamedTuple

from ...configuration.conf_syntax import UsageError, read_password
from ...storage.engine import adapter_of
from ...storage.engine.interface import EngineError
from . import checks
from .services import call

DATABASE = 'NEO_CHECKED_DATABASE'       # in the environment, because it may contain a password
LOADER = ('import sys; sys.path.insert(0, sys.argv.pop(1)); import neo; del sys.path[0]; '
          'from neo.setup.install.half_loaded import main; main()')
NOT_CHECKED = 'not checked for a table that NEO 2.5 has left half-loaded: %s'


class Finding(NamedTuple):
    text: str = ''
    downtime: int = 0           # estimated seconds
    is_refusal: bool = False


def examine(python: str, options: Any) -> Finding:
    """Return what the next start of a storage involves.  Raise UsageError if it would fail."""
    if not options.database or adapter_of(options.adapter, options.database) != 'MySQL':
        return Finding()
    source = str(Path(__file__).parents[3])
    source = source.replace('/proc/self', os.path.realpath('/proc/self'))       # deploy's agent
    try:
        done = call(python, '-IB', '-c', LOADER, source, str(options.database_password_file or ''),
                    env={DATABASE: options.database})
    except OSError as error:
        return Finding(NOT_CHECKED % error)
    last_line = done.stdout.strip().rpartition('\n')[2]
    if done.returncode:
        return Finding(NOT_CHECKED % last_line)
    finding = Finding(*json.loads(last_line))
    if finding.is_refusal:
        raise UsageError(finding.text)
    return finding


def main() -> None:
    # These need installed packages, and the nodes' user may be unable to read them later.
    from ...storage.engine.mysql import half_loaded, mysql, mysql_server

    user = checks.as_user()     # the server may identify it by its socket
    os.setgroups(os.getgrouplist(checks.USER, user['group']))
    os.setgid(user['group'])
    os.setuid(user['user'])
    finding = Finding()
    try:
        if path := sys.argv[1]:
            os.environ[mysql_server.PASSWORD] = read_password('database-password-file', path)
        if plan := mysql.preview_start(os.environ[DATABASE]):
            finding = Finding(plan.describe(), plan.seconds)
    except half_loaded.CannotSort as error:
        finding = Finding(str(error), is_refusal=True)
    except (EngineError, UsageError) as error:
        finding = Finding(NOT_CHECKED % error)
    print(json.dumps(finding))
