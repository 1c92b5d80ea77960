"""MariaDB tables that the real NEO 2.5 has left in the middle of a bulk load."""
import subprocess
import sys
from contextlib import closing
from typing import Any

from ..protocol.versions import NEO_2_5
from ..storage.engine.mysql.mysql_server import parse
from .former import checkout
from .needs import need

PRELUDE = '''
from neo.protocol.types import Encoding, Pack
from neo.storage.engine.mysql.mysql import MysqlEngine
from neo.tests.engine.samples import add, pack_all, record
engine = MysqlEngine(%r)
'''
BEGIN = '''
from neo.tests.engine.mysql_loads import begin_mysql_load
begin_mysql_load(engine, 1000)
'''
ALTERS = "SELECT id FROM information_schema.processlist WHERE info LIKE 'ALTER TABLE obj%'"


def with_release(database: str, code: str, version: int = NEO_2_5) -> str:
    """Run code that uses the `engine` of an older release, and return its output."""
    done = subprocess.run([sys.executable, '-c', PRELUDE % database + code],
                          cwd=checkout(version), capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def new_database(server: Any) -> str:
    """Return one whose user has only the privileges that the manual grants."""
    need('MariaDB instead of MySQL', 'MariaDB' in server.execute('SELECT VERSION()')[0][0])
    database: str = server.new_database().replace('root', 'loader', 1)
    server.execute('CREATE USER IF NOT EXISTS loader@localhost',
                   'GRANT ALL ON %s.* TO loader@localhost' % parse(database).name)
    return database


def dump(server: Any, database: str) -> Any:
    """Hold the metadata lock as a dump does, so that a sort cannot end."""
    connection = server.connect()
    connection.cursor().execute('BEGIN')
    connection.cursor().execute('SELECT 1 FROM %s.obj LIMIT 1' % parse(database).name)
    return closing(connection)
