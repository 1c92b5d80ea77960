"""The command neostorage."""
import os
import random
import sys

from ..cli.confirmation import Declined, guard
from ..configuration import advertising, container_volume
from ..configuration.conf_syntax import read_password
from ..configuration.options import STORAGE, UsageError, ask, default_database
from ..runtime.readers.supervisor import NoSupervisor, Supervisor
from ..runtime.system.output import program
from ..storage import engine
from ..storage.engine.interface import EngineError
from ..storage.node import Storage
from ..storage.replication.replicator import QUIET_PAGES
from .arguments import hide
from .daemon.lifecycle import run_daemon


def check(options):
    if options.arguments.dry_run and not options.reset:
        raise UsageError('--dry-run is an option of --reset: use --check-config')
    advertising.check_reachable(options)
    if options.database is None:
        if '/' in options.cluster + options.name:
            raise UsageError('the cluster name or node name contains a /: give --database')
        options.database = default_database(options)
        options.adapter = options.adapter or 'SQLite'
    shown, password = engine.public(options.adapter, options.database)
    hide(password)
    if options.database_password_file is not None:
        use_password_file(options)
    resetting = options.reset and not options.check_config
    if not options.reset and engine.adapter_of(options.adapter, options.database) == 'SQLite':
        check_volume(options.database)
    if (resetting or options.check_config) and 'wait' not in options.given:
        options.wait = 0
    cluster = _cluster_of(options, resetting)
    if cluster is None and not resetting:
        ask(options)
    if cluster not in (None, options.cluster):
        raise UsageError('--database: %s belongs to cluster %s, not to %s'
                         % (shown, cluster, options.cluster))
    if options.check_config and not options.reset:
        engine.check_complete(options.adapter, options.database)
    if resetting:
        return reset(options, shown, cluster)


def check_volume(database: str) -> None:
    """Refuse an SQLite database that would be lost with its container."""
    from ..storage.engine.sqlite import large_files, sqlite_settings
    path, _ = sqlite_settings.parse(database)
    # Even if the file itself is mounted, the latest commits are in a log beside it.
    container_volume.check(os.path.dirname(path))
    container_volume.check(path + large_files.SUFFIX)


def reset(options, shown: str, cluster: str | None) -> int:
    """Delete the database, which has this cluster name.  Return the exit status."""
    exists = engine.reset(options.adapter, options.database, dry_run=True)
    loss = 'the database at %s would be deleted, with all its data' % shown
    if cluster is None:
        loss += '. It has no readable cluster name, and may belong to another cluster'
    if options.arguments.dry_run:
        print('Cluster %s: %s' % (options.cluster, loss if exists else 'no database at ' + shown))
        return 0
    if exists and not options.arguments.yes:
        try:
            guard(options.arguments, options.cluster, loss)
        except Declined as error:
            raise EngineError(str(error))
        if _cluster_of(options, True) not in (cluster, options.cluster):
            raise EngineError('%s has changed meanwhile, and was not deleted' % shown)
    engine.reset(options.adapter, options.database)
    print('neostorage: reset complete: no database remains at %s' % shown)
    return 0


def use_password_file(options):
    """Put the password where the MySQL engine looks for it, also in reader processes."""
    from ..storage.engine.mysql.mysql_server import DATABASE, PASSWORD
    if engine.adapter_of(options.adapter, options.database) != 'MySQL':
        raise UsageError('--database-password-file: SQLite has no password. For MySQL or MariaDB,'
                         ' give --database as USER@DATABASE')
    found = DATABASE.fullmatch(options.database)
    if found and found['password'] is not None:
        raise UsageError('--database-password-file: --database contains a password too: remove it')
    os.environ[PASSWORD] = read_password('--database-password-file', options.database_password_file)


def _cluster_of(options, resetting):
    """None if that can't be seen, which is no reason not to remove a database."""
    try:
        return engine.check(options.adapter, options.database, options.engine, options.wait)
    except EngineError:
        if resetting:
            return None
        raise


def keep_free_heap():
    """Have glibc keep the memory of replicated pages and blob chunks, rather than fault it in
    again.  It keeps twice as much as the largest block that was freed so far."""
    bytes(QUIET_PAGES)


def make(options, address):
    database = engine.open_engine(options.adapter, options.database, options.engine,
                                  options.wait, shared=options.readers > 0)
    try:
        return Storage(random.Random(), database, options.cluster, options.masters, address,
                       options.name, topology=options.topology, fill_rate=options.fill_rate,
                       background_share=options.background_share / 100,
                       resets_masters=options.reset_masters)
    except BaseException:
        database.close()
        raise


def readers(options, secured):
    keep_free_heap()                    # before the fork, so that it holds for all processes
    try:
        return Supervisor(options.readers, secured) if options.readers else None
    except OSError as error:            # such as a limit on the number of processes
        options.readers = 0
        return NoSupervisor(error)


@program('neostorage')
def main(arguments=None):
    return run_daemon(STORAGE, 'Run a NEO storage, which stores objects and their history.',
                      arguments, check, make, readers=readers)


if __name__ == '__main__':
    sys.exit(main())
