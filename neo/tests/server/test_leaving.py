"""Servers stop, while the last commits wait for the next file of the backup."""
import signal
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from ...client.Storage import Storage
from ...cluster.table.blob_settings import url_of
from ...restoring.generations import Generations
from ...server.backups.backup_job import last_saved
from ...server.members.leaving import UNSAVED, WAITING
from ...server.settings import Backup
from ..buckets import new_prefix
from ..daemons import DEADLINE, wait_for
from ..locations import located
from .servers import Server
from .trio import REDUNDANT, Trio

pytestmark = pytest.mark.release


class Site:
    """Its backup lacks the `last` commit, which its `writer` would save only in a minute."""

    def __init__(self, new_server: Callable[..., Server], key: Path) -> None:
        self._prefix = new_prefix()
        key.write_text('0123456789abcdef' * 4)
        trio = Trio(new_server, BACKUP=url_of(self._prefix), ENCRYPTION_KEY=key,
                    AWS_ENDPOINT_URL=self._prefix.endpoint).start()
        trio.edit('page')
        trio.wait_redundant()
        wait_for(self.last_saved, 'a backup', REDUNDANT)
        trio.edit('last')
        with closing(Storage(trio.masters, 'main', read_only=True)) as storage:
            self.last = int.from_bytes(storage.lastTransaction())
        assert self.last_saved() < self.last
        self.servers = trio.servers
        self.writer, = [server for server in self.servers if 'following cluster' in server.log()]
        self.others = [server for server in self.servers if server is not self.writer]

    def last_saved(self) -> int:
        written = Generations(located(url_of(self._prefix)), self._prefix.endpoint).written
        return written[-1].last if written else 0


@pytest.fixture
def site(new_server: Callable[..., Server], tmp_path: Path) -> Site:
    return Site(new_server, tmp_path / 'key')


def stop_at_once(*servers: Server) -> None:
    processes = [server.process for server in servers if server.process]
    for process in processes:
        process.terminate()
    assert [process.wait(DEADLINE) for process in processes] == [0] * len(servers)


def test_all_stop_at_once(site: Site) -> None:
    stop_at_once(*site.others, site.writer)
    assert site.last_saved() == site.last
    assert not any(UNSAVED in server.log() for server in site.servers)


def test_only_the_second_to_stop_waits_for_a_writer_that_stays(site: Site) -> None:
    first, second = site.others
    first.stop()
    assert WAITING not in first.log() and site.last_saved() < site.last
    second.stop()
    assert site.last_saved() == site.last and UNSAVED not in second.log()


def test_a_writer_that_hangs_is_not_awaited_forever(site: Site) -> None:
    site.writer.signal('neobackup', signal.SIGSTOP)
    stop_at_once(*site.servers)
    assert any(UNSAVED in server.log() for server in site.servers)


def test_a_single_server_saves_the_commits_of_a_short_run_after_a_crash(
        new_server: Callable[..., Server], backup: Path) -> None:
    server = new_server('only', BACKUP=backup).start()
    server.edit('before')
    server.wait_backup()
    server.kill()
    server.start().edit('after')
    with closing(server.storage(read_only=True)) as storage:
        last = int.from_bytes(storage.lastTransaction())
    server.stop()
    assert last_saved(Backup(located(backup), '30d', None), str(server.directory)) == last
