"""What the applications run on: the measured tree, the earlier commit, and ZEO."""
from collections.abc import Iterator
from contextlib import ExitStack
from functools import cached_property
from itertools import count
from pathlib import Path

from ..peers import NEO, ZEO, Peer, Server, of_checkout


class Side:
    """`tree` has the clients, and `old_tree` the old ones.  Servers stop when `stack` closes."""

    def __init__(self, name: str, kind: type[Peer], tree: Path, old_tree: Path,
                 stack: ExitStack) -> None:
        self.name = name
        self.kind = kind
        self.tree = tree
        self.old_tree = old_tree
        self._stack = stack
        self._servers: list[Peer] = []

    def servers(self) -> Iterator[Peer]:
        """Yield distinct servers.  They are reused from turn to turn, to save their start."""
        for index in count():
            if index == len(self._servers):
                self._servers.append(self._stack.enter_context(self.kind()))
            yield self._servers[index]

    @cached_property
    def server_for_old_clients(self) -> Peer:
        """A new cluster refuses the previous release, so this one is made by it and upgraded."""
        if self.kind is ZEO:
            return self._stack.enter_context(ZEO())
        server: NEO = self._stack.enter_context(of_checkout(self.old_tree, NEO)())
        server.upgrade(self.tree)
        return server


class SqlDatabases:
    """The databases of one MariaDB server, which starts when the first one is needed."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory = directory
        self._stack = stack
        self._server: Server | None = None
        self._numbers = count()

    def create(self) -> str:
        """Return SQLAlchemy's URL of a new database."""
        if self._server is None:
            self._server = self._stack.enter_context(Server(self._directory / 'mariadb'))
        name = 'shop%d' % next(self._numbers)
        self._server.execute('CREATE DATABASE ' + name)
        return 'mysql+mysqldb://root@/%s?unix_socket=%s' % (name, self._server.socket)
