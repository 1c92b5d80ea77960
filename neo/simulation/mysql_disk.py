"""Disks of the simulation that are databases of a real MariaDB."""
from ..storage.engine.mysql.mysql import MysqlEngine
from ..storage.engine.sql.schema import TABLES
from .disk import Apart, Failing, RealDisk, counted


@counted
class CountedMysql(Apart, MysqlEngine):
    pass


class FailingMysql(Failing, CountedMysql):

    def __init__(self, disk):
        self.disk = disk
        super().__init__(disk.path)


class MysqlDisk(RealDisk):
    """`path` is what neostorage --database takes."""

    kind = FailingMysql

    def _make_copy(self):
        execute = self.engine._server.execute
        self.copy = {table: execute('SELECT * FROM ' + table).fetchall() for table in TABLES}

    def _take_copy(self):
        server = self.engine._server
        server.execute('ROLLBACK')
        for table, rows in self.copy.items():
            server.execute('DELETE FROM ' + table)
            for row in rows:
                server.execute('INSERT INTO %s VALUES (%s)' % (
                    table, ', '.join(['%s'] * len(row))), row)
        self.engine.close()
        self._begin()
