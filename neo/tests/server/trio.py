"""Three real neoservers with the same settings."""
import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

import ZODB

from ...client.exception import ClusterUnavailable
from ...client.Storage import Storage
from ...local.control import TO_PAGE
from ..daemons import DEADLINE, wait_for
from .servers import Server

REDUNDANT = 90.0                # seconds in which the copies are complete


class Trio:
    """None of the `servers` is started yet."""

    def __init__(self, new_server: Callable[..., Server],
                 names: Iterable[str] = ('first', 'second', 'third'), **variables: object) -> None:
        self.servers = [new_server(name, **variables) for name in names]
        self.masters = ' '.join(str(server.variables['BIND']) for server in self.servers)
        for server in self.servers:
            server.variables['MASTERS'] = self.masters

    def start(self) -> 'Trio':
        for server in self.servers:
            server.start()
        return self

    def lose(self, *servers: Server) -> None:
        """Let these machines fail at once, and return with empty volumes."""
        for server in servers:
            server.kill()
        for server in servers:
            shutil.rmtree(server.directory)
            server.start()

    def wait_ready(self, server: Server) -> None:
        wait_for(lambda: probe(server) == 'ok', 'the copies of ' + server.directory.name,
                 REDUNDANT, interval=.2)

    def wait_redundant(self) -> None:
        for server in self.servers:
            self.wait_ready(server)
        wait_for(lambda: 'any 1 machine' in self.servers[0].ctl('print', 'summary'), 'the copies',
                 interval=.3)

    @contextmanager
    def root(self) -> Iterator[dict[str, object]]:
        with closing(ZODB.DB(Storage(self.masters, 'main', wait_timeout=DEADLINE))) as database:
            with database.transaction() as connection:
                yield connection.root()

    def edit(self, name: str) -> None:
        with self.root() as root:
            root[name] = True

    def names(self) -> str:
        with self.root() as root:
            return ' '.join(sorted(root))

    def refuses_applications(self) -> bool:
        try:
            Storage(self.masters, 'main', read_only=True, wait_timeout=2).close()
        except ClusterUnavailable:
            return True
        return False

    def wait_backup(self, server: Server | None = None) -> None:
        """Wait until the directory of this server, or of the first one, has the last commit."""
        with closing(Storage(self.masters, 'main', read_only=True)) as storage:
            last = storage.lastTransaction().hex()
        (server or self.servers[0]).wait_saved(last, REDUNDANT)


def probe(server: Server) -> str:
    """Return what the readiness probe of a pod gets."""
    url = 'http://%s:%d/up-to-date' % (server.host, server.port + TO_PAGE)
    try:
        with build_opener(ProxyHandler({})).open(url) as answer:
            return str(answer.read().decode().strip())
    except HTTPError as error:
        with error:
            return error.read().decode().strip()
    except OSError as error:            # the admin node restarts
        return str(error)
