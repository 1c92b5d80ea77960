"""The reader processes of storages are killed and stopped, which applications must not notice."""
import os
import signal
from contextlib import suppress
from pathlib import Path

from ....local.process import Process
from ...daemons import wait_for
from ...zodb.reading import frozen, reader_of
from ..life import Life, operation
from ..requests import Request
from ..sites import DEADLINE


def _parent(pid: int) -> int:
    return int(Path('/proc/%d/stat' % pid).read_text().rpartition(')')[2].split()[1])


def _running_reader(storage: Process) -> int:
    """The log also names the readers of this storage's previous processes."""
    def find() -> int:
        pid = reader_of(storage)
        with suppress(OSError):
            if _parent(_parent(pid)) == storage.pid:
                return pid
        return 0
    found: int = wait_for(find, '%s has a reader' % storage.name, DEADLINE)
    return found


def _choose_readers(life: Life) -> list[int]:
    """Return one or all of the live site's readers, once the application has connected to them."""
    life.live.wait()
    _read_everything(life)
    storages = life.live.cluster.storages
    return [_running_reader(it) for it in life.rnd.sample(storages, life.rnd.randint(1, 2))]


def _read_everything(life: Life) -> None:
    def read_and_edit(request: Request) -> None:
        request.read_all()
        request.edit()
    life.live.empty_caches()
    life.serve(read_and_edit)


@operation(1, then='finish_request')
def kill_readers(life: Life) -> None:
    for pid in _choose_readers(life):
        os.kill(pid, signal.SIGKILL)
    _read_everything(life)
    life.check_readers()


@operation(.5, then='finish_request')
def stop_readers(life: Life) -> None:
    """Loads wait for a stopped reader only once, and commits never."""
    with frozen(*_choose_readers(life)):
        _read_everything(life)
        life.one_of(['commit', 'blob', 'delete'])
    life.check_readers()
