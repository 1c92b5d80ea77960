"""MariaDB servers for the jobs on an aged database."""
import shutil
from pathlib import Path

from ..peers import Server

LOG_PER_POOL = 3 / 4    # as with MariaDB's defaults
FREE_PER_MIB = 12       # pages that InnoDB keeps free, likewise


class SmallServer(Server):
    """A server with a buffer pool of `pool` MiB."""

    def __init__(self, directory: Path, pool: int, *options: str) -> None:
        super().__init__(directory, '--innodb-buffer-pool-size=%dM' % pool,
                         '--innodb-log-file-size=%dM' % (pool * LOG_PER_POOL),
                         '--innodb-lru-scan-depth=%d' % (min(pool, 128) * FREE_PER_MIB), *options)
        self.name = directory.name

    def is_purging(self) -> bool:
        """Return whether InnoDB has yet to remove rows that were deleted."""
        (_, transactions), = self.execute("SHOW GLOBAL STATUS LIKE 'Innodb_history_list_length'")
        return int(transactions) > 0


class Databases:
    """Those of a cluster's storages: SQLite files, or with `pool`, a server for each."""

    def __init__(self, directory: Path, pool: int | None) -> None:
        self._directory = directory
        self._pool = pool
        self._count = 0
        self.servers: list[SmallServer] = []

    def add(self) -> str:
        self._count += 1
        if self._pool is None:
            return str(self._directory / f'storage{self._count}.sqlite')
        server = SmallServer(self._directory / f'mariadb{self._count}', self._pool)
        self.servers.append(server.__enter__())
        return str(server.database())

    def remove_last(self) -> None:
        if self._pool is not None:
            server = self.servers.pop()
            server.close()
            shutil.rmtree(server.directory, ignore_errors=True)
        for path in self._directory.glob(f'storage{self._count}.sqlite*'):
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()

    def close(self) -> None:
        for server in self.servers:
            server.close()
