"""MySQL and MariaDB settings that could lose commits: the server is refused, or a warning is
logged."""
import logging

from ....protocol.limits import MiB
from ..interface import EngineError
from .mysql_server import LEAST_PACKET, Server

LOGGER = logging.getLogger(__name__)
# Settings of a server that must be 1, else what it has acknowledged can be lost when its machine
# goes down; the second one if it has a binary log.
DURABLE = {'InnoDB': 'innodb_flush_log_at_trx_commit', 'RocksDB': 'rocksdb_flush_log_at_trx_commit'}
LOGGED = 'sync_binlog'
# MariaDB syncs even more often with this one.
ALSO_DURABLE = 'innodb_flush_log_at_trx_commit', '3'
REPLICATED = (', whose locks hold on one node only: a second storage could use the same database'
              ' through another node. Use a server without replication: NEO makes its own copies')
GALERA = 'it is a node of Galera (wsrep_on)' + REPLICATED
GROUP = 'it is set up for Group Replication (group_replication_group_name)' + REPLICATED
NO_LOG = ('its redo log is disabled, so a crash can corrupt the whole database: run ALTER INSTANCE'
          ' ENABLE INNODB REDO_LOG')
NO_SYNC = 'it syncs nothing to the disk (innodb_flush_method): remove that setting'
HALF_PAGES = ('%s: innodb_doublewrite of the server is %s: a power failure can corrupt the'
              ' database, unless the file system writes pages atomically')


def check_kind(server: Server, is_there: bool) -> None:
    """Refuse an unsafe server for a new database; only warn if the database exists."""
    found = dict(server.execute("SHOW GLOBAL VARIABLES WHERE Variable_name IN"
                                " ('wsrep_on', 'group_replication_group_name',"
                                " 'innodb_flush_method')").fetchall()
                 + server.execute("SHOW GLOBAL STATUS LIKE 'Innodb_redo_log_enabled'").fetchall())
    doubts = [GALERA] if found.get('wsrep_on') == 'ON' else []
    if found.get('group_replication_group_name'):
        doubts.append(GROUP)
    if found.get('Innodb_redo_log_enabled') == 'OFF' and server.wants_durability:
        doubts.append(NO_LOG)
    if found.get('innodb_flush_method', '').lower() == 'nosync' and server.wants_durability:
        doubts.append(NO_SYNC)
    for doubt in doubts:
        if not is_there:
            raise EngineError('%s: the server cannot be used: %s' % (server.name, doubt))
        LOGGER.warning('%s: the server should not be used: %s', server.name, doubt)


def check_settings(server: Server, engine: str) -> None:
    """Refuse settings that could lose commits, or are too small."""
    if server.packet < LEAST_PACKET:
        raise EngineError('%s: max_allowed_packet of the server is %.1f MiB, and must be %d MiB or'
                          ' more' % (server.name, server.packet / MiB, LEAST_PACKET // MiB))
    known = dict(server.execute('SHOW GLOBAL VARIABLES').fetchall())
    if DURABLE[engine] not in known:
        raise EngineError('%s: the server does not have the engine %s' % (server.name, engine))
    doublewrite = known.get('innodb_doublewrite', 'ON')
    if doublewrite.upper() not in ('ON', '1', 'DETECT_AND_RECOVER') and server.wants_durability:
        LOGGER.warning(HALF_PAGES, server.name, doublewrite)
    wanted = [DURABLE[engine], *([LOGGED] if known['log_bin'] == 'ON' else [])]
    for name in wanted:
        is_durable = known[name] == '1' or (
            server.kind == 'MariaDB' and (name, known[name]) == ALSO_DURABLE)
        if not is_durable and server.wants_durability:
            raise EngineError('%s: %s of the server is %s, so commits could be lost if'
                              ' its machine crashes: set it to 1, or add ?durable=no to'
                              ' --database' % (server.name, name, known[name]))
