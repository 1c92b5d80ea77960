"""A private server of MariaDB, for tests and measurements: nobody else's is ever used."""
import ctypes
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

from ...local.process import ClusterError, poll
from ..needs import need_program
from ..temporary import TEMPORARY

PR_SET_PDEATHSIG = 1
START_TIMEOUT = 60.0            # seconds
# What a small machine can have several of.
SMALL = '--innodb-buffer-pool-size=32M', '--loose-innodb-log-file-size=32M'
MEMORY = Path('/dev/shm')               # a file system where an fsync costs nothing, if there is
ENOUGH = 4 << 30                        # bytes of it
PLUGINS = Path(sys.prefix) / 'lib' / 'mariadb'          # where tools/install-mariadb puts them
# The options of a server that has RocksDB, and of one that tells the space on its disks.
ROCKSDB, DISKS = [('--plugin-dir=%s' % PLUGINS, '--plugin-load-add=' + name,
                   '--plugin-maturity=unknown') for name in ('ha_rocksdb.so', 'disks.so')]


class MariaDB:
    """Listens at a socket below `directory`, which is removed at the end if it is a temporary one.
    `options` are those of mariadbd.  Root needs no password."""

    name = 'mariadb'

    def __init__(self, *options, directory=None):
        need_program('mariadbd')
        self._temporary = directory is None
        self.directory = Path(directory or tempfile.mkdtemp(prefix='neo-mariadb-',
                                                            dir=in_memory() or TEMPORARY))
        self.socket = self.directory / 'socket'
        self.log = self.directory / 'log'
        self.options = options
        self._databases = 0             # how many were made …
        self._empty = []                # … and which of them nobody uses
        self._process = None

    def __enter__(self):
        try:
            if not (self.directory / 'data').exists():
                self._run('mariadb-install-db', '--auth-root-authentication-method=normal',
                          '--skip-test-db')
            return self.start()
        except BaseException:
            self.close()
            raise

    def __exit__(self, *exc_info):
        self.close()

    def _command(self, program):
        path = shutil.which(program, path=os.environ['PATH'] + ':/usr/sbin')
        if path is None:
            raise ClusterError('%s is not installed: run tools/install-programs .venv' % program)
        # At its start, a server deletes all temporary tables in its `tmpdir`, also those of others.
        temporary = self.directory / 'tmp'
        temporary.mkdir(exist_ok=True)
        return [path, '--no-defaults', '--datadir=%s' % (self.directory / 'data'),
                '--tmpdir=%s' % temporary, *SMALL,
                *(['--user=root'] if os.geteuid() == 0 else [])]

    def _run(self, program, *options):
        with open(self.log, 'ab') as log:
            subprocess.run([*self._command(program), *options], stdout=log, stderr=log,
                           stdin=subprocess.DEVNULL, check=True)

    # -- the server -------------------------------------------------------------------------
    def start(self, *options):
        """With more `options`, this time."""
        self.socket.unlink(missing_ok=True)
        command = [*self._command('mariadbd'), '--socket=%s' % self.socket, *self.options, *options]
        if not any(option.startswith('--port') for option in command):
            command.append('--skip-networking')
        with open(self.log, 'ab') as log:
            self._process = subprocess.Popen(
                [sys.executable, '-m', __name__, *command], stdin=subprocess.DEVNULL, stdout=log,
                stderr=log, cwd=Path(__file__).parents[3])
        if not poll(lambda: self._listens() or self._process.poll() is not None,
                    START_TIMEOUT) or self._process.poll() is not None:
            raise ClusterError('mariadbd has not started:\n%s' % self.log.read_text()[-2000:])
        return self

    @property
    def pid(self):
        return self._process.pid

    def _listens(self):
        with socket.socket(socket.AF_UNIX) as connection:
            return connection.connect_ex(str(self.socket)) == 0

    def signal(self, number):
        self._process.send_signal(number)

    def kill(self):
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def stop(self):
        """Cleanly."""
        self._process.terminate()
        self._process.wait()

    def close(self):
        self.kill()
        if self._temporary:
            shutil.rmtree(self.directory, ignore_errors=True)

    # -- databases --------------------------------------------------------------------------
    def connect(self):
        """A connection of root, for statements."""
        import MySQLdb
        return MySQLdb.connect(unix_socket=str(self.socket), user='root', autocommit=True)

    def execute(self, *statements):
        """The rows that the last one gives."""
        connection = self.connect()
        try:
            cursor = connection.cursor()
            for statement in statements:
                cursor.execute(statement)
            return cursor.fetchall()
        finally:
            connection.close()

    def database(self):
        """An empty one, as neostorage --database names it; it may have the tables of a storage."""
        return self._empty.pop() if self._empty else self.new_database()

    def new_database(self):
        """One without tables."""
        self._databases += 1
        name = 'neo%d' % self._databases
        self.execute('CREATE DATABASE %s' % name)
        return 'root@%s%s' % (name, self.socket)

    def managed_database(self) -> str:
        """Return a new database, for an account that has no rights on the server itself."""
        database: str = self.new_database()
        name = database.partition('@')[2].partition('/')[0]
        self.execute('CREATE USER IF NOT EXISTS app@localhost',
                     'GRANT ALL ON %s.* TO app@localhost' % name)
        return database.replace('root@', 'app@')

    def set_read_only(self, is_on: bool, for_everybody: bool = False) -> None:
        """With `for_everybody`, set `super_read_only`, which only MySQL has."""
        name = 'read_only'
        if for_everybody and self.execute("SHOW VARIABLES LIKE 'super_read_only'"):
            name = 'super_read_only'
        self.execute('SET GLOBAL %s = %d' % (name, is_on))

    def empty(self, database):
        """Nobody needs what is there: another one gets it, which is faster than to make tables."""
        name = database.partition('@')[2].partition('/')[0]
        tables = [table for table, in self.execute('USE ' + name, 'SHOW TABLES')]
        self.execute('USE ' + name, *['DELETE FROM ' + table for table in tables])
        self._empty.append(database)


def in_memory():
    """The folder for temporary ones, if there is space: the end of a process loses nothing there.
    """
    return MEMORY if MEMORY.exists() and shutil.disk_usage(MEMORY).free > ENOUGH else None


def main():
    """Become this command, which ends with its parent."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    os.execv(sys.argv[1], sys.argv[1:])


if __name__ == '__main__':
    main()
