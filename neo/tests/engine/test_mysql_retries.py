"""A transaction that is repeated after a lock contains each of its writes once."""
from contextlib import closing
from typing import Any

from ...storage.engine.mysql.mysql_locks import Retry
from ...storage.engine.mysql.mysql_server import Server, parse


def test_a_failed_attempt_leaves_no_writes_for_the_next_lock(mariadb: Any) -> None:
    address = parse(mariadb().new_database())
    with closing(Server(address)) as server, closing(Server(address)) as dump:
        for table in 'tried', 'late':
            server.execute('CREATE TABLE %s (n INT) ENGINE = InnoDB' % table)
        server.write('BEGIN')
        server.write('INSERT INTO tried VALUES (1)')
        server.write('INSERT INTO late VALUES (1)')
        retry = Retry(server, ['tried'], lambda: server.execute('DO 0'))
        # Like a lock that another program takes after the attempt has found the tables free.
        dump.execute('LOCK TABLES late READ')
        assert not retry.attempt()
        dump.execute('UNLOCK TABLES')
        assert retry.attempt()

        # The transaction is still open when its commit meets another lock.
        assert Retry(server, ['tried'], lambda: server.execute('COMMIT')).attempt()
        for table in 'tried', 'late':
            assert dump.execute('SELECT COUNT(*) FROM ' + table).fetchone() == (1,)
