"""The long statements of a bulk load, which run in a thread (docs/design/bulk-loading.md)."""
from collections.abc import Callable
from contextlib import closing, suppress
from threading import Thread

import msgpack

from ....protocol.types import CHUNKS
from ..interface import EngineError
from ..sql.schema import VERSION
from .mysql_dialect import COMMENT
from .mysql_server import Address, Server
from .mysql_space import can_sort

LOADING = VERSION + 1   # the schema version while `obj` may be in tid order
FOREVER = 20 * 86400    # seconds
LOCK_WAIT = 2           # seconds: longer than a lazy commit; all other statements queue behind it
ALTER = 'ALTER TABLE obj DROP PRIMARY KEY, ADD PRIMARY KEY %s, ALGORITHM=INPLACE, LOCK=NONE'
SET_VERSION = "ALTER TABLE config COMMENT='%s%%s'" % COMMENT


class Job(Thread):
    """Runs `work` on its own connection, for the storage with `lock`, a name and its holder."""

    error: Exception | None = None

    def __init__(self, work: Callable[..., object], address: Address, lock: tuple[str, int]):
        super().__init__(target=self._work, args=(address, *lock), daemon=True)
        self.work = work
        self.start()

    def _work(self, address: Address, lock: str, holder: int) -> None:
        settings = address.settings | dict(timeout=FOREVER)
        try:
            with closing(Server(address._replace(settings=settings))) as server:
                # The server continues the statement of a storage that was killed.
                server.execute('DO GET_LOCK(%s, %s)', (lock + ':job', FOREVER))
                if server.execute('SELECT IS_USED_LOCK(%s)', (lock,))[0] != (holder,):
                    raise EngineError('the storage does not hold its lock on this server')
                server.execute('SET SESSION lock_wait_timeout = %s', (LOCK_WAIT,))
                self.result = self.work(server)
        except Exception as error:
            self.error = error


def kill_job(server: Server, lock: str) -> None:
    server.execute('SET @job = IS_USED_LOCK(%s)', (lock + ':job',))
    with suppress(server.Error):        # there is none
        server.execute('KILL @job')


def sort_by_tid(server: Server) -> None:
    server.execute(SET_VERSION, (LOADING,))
    server.execute(ALTER % '(tid, oid), DROP KEY obj_tid_oid')


def sort_by_oid(server: Server) -> None:
    if not server.execute("SHOW INDEX FROM obj WHERE Key_name = 'obj_tid_oid'"):
        # Storages on one server take turns, or all would count on the same free space.
        server.execute("DO GET_LOCK('neo:sort', %s)", (FOREVER,))
        if not can_sort(server, is_growing=False):
            raise EngineError("the server's datadir and tmpdir need free space for 3 copies of obj")
        server.execute(ALTER % '(oid, tid), ADD KEY obj_tid_oid (tid, oid)')
    if server.execute('SHOW TABLE STATUS WHERE Comment = %s', (COMMENT + str(LOADING),)):
        server.execute(SET_VERSION, (VERSION,))


def count_missed(server: Server) -> int:
    """Return how many more objects there are than the journal says, in the same snapshot."""
    objects, entry = server.execute(
        'SELECT COUNT(*), (SELECT changes FROM lock_journal ORDER BY number DESC LIMIT 1) FROM'
        ' (SELECT oid FROM obj WHERE oid < %s GROUP BY oid) AS oids', (CHUNKS,))[0]
    return int(objects - (msgpack.unpackb(entry)[0] if entry else 0))
