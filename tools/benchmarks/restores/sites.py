"""The same site on NEO and on PostgreSQL, and the seconds that each kind of restore takes."""
import os
import sys
import time
from pathlib import Path
from typing import NamedTuple

from ..content.backups import import_site, run, size_of
from ..peers import BenchError, Peer, RelStoragePostgreSQL
from ..server import NEOServer
from .job import Job, in_place
from .site import Source

from neo.restoring.in_place.steps import WAITING
from neo.restoring.procedure import Method

WAIT = '3600'               # seconds for which the restore waits for the applications


def check_state(peer: Peer, expected: str) -> None:
    """Read the site with a new client, in a process that has already imported its modules."""
    if peer.ask('state_with_blobs') != expected:
        raise BenchError('%s has the wrong state after a restore' % peer.name)


class Backup(NamedTuple):
    seconds: float
    size: int


class PostgreSQLSite:

    def __init__(self, peer: RelStoragePostgreSQL, source: Source) -> None:
        assert peer.server is not None
        self._peer = peer
        self._server = peer.server
        self._state = source.state
        peer.ask('copy_blobs', source.path, source.blobs)
        self._settle()
        # Over TCP, PostgreSQL's tools use TLS if the server offers it.
        self._route = ['--host', peer.host] if peer.is_encrypted else []

    def back_up(self) -> Backup:
        began = time.perf_counter()
        self._server.run('pg_dump', *self._route, '--format=custom', '--file=dump', 'bench')
        os.sync()
        seconds = time.perf_counter() - began
        return Backup(seconds, os.path.getsize(Path(self._server.directory, 'dump')))

    def restore(self) -> float:
        self._server.run('dropdb', '--force', 'bench')
        self._server.run('createdb', 'bench')
        os.sync()
        began = time.perf_counter()
        self._server.run('pg_restore', *self._route, '--dbname=bench', 'dump')
        os.sync()
        seconds = time.perf_counter() - began
        check_state(self._peer, self._state)
        self._settle()
        return seconds

    def _settle(self) -> None:
        """Or the server would write and analyze its tables during the next measurement."""
        self._server.run('psql', '--command=VACUUM ANALYZE', '--command=CHECKPOINT', 'bench')
        os.sync()


class Stop(NamedTuple):
    """Of a restore in place beside a running application."""
    seconds: float
    whole_command: float
    replaced_state: str
    job: Job


class NEOSite:
    """`day` is the number of a day's transactions.  The restores' transcripts go into `logs`."""

    def __init__(self, peer: NEOServer, source: Source, day: int, logs: Path | None) -> None:
        self._peer = peer
        self._source = source
        self._day = day
        self._logs = logs
        import_site(peer, source)

    def back_up(self) -> Backup:
        """Make a full backup, beside the server's own."""
        peer = self._peer
        directory = Path(peer.dir, 'full')
        seconds = run(sys.executable, peer.root / 'neobackup', directory, '-m', peer.address,
                      *peer.access)
        return Backup(seconds, size_of(directory))

    def go_back_and_undo(self) -> tuple[Stop, Stop]:
        peer = self._peer
        peer.ask('day_with_blobs', 1)
        morning = peer.ask('state_with_blobs')
        at = time.strftime('%Y-%m-%d %H:%M:%S UTC', time.gmtime())
        time.sleep(1)           # a time includes its whole second
        peer.wait_for_backup()
        peer.ask('day_with_blobs', self._day)
        back = self._stop(Method.ROLL_BACK, morning, '--at', at)
        undone = self._stop(Method.APPEND, back.replaced_state, *back.job.undoing())
        return back, undone

    def _stop(self, method: Method, expected: str, *options: str) -> Stop:
        application = self._peer.work('serve_with_blobs')
        application.hear()
        os.sync()
        with in_place(self._peer, '--wait', WAIT, *options) as job:
            job.read_until(WAITING.partition('%s')[0])
            application.say()
            replaced_state = application.hear()
            stopped = job.note('(the application disconnects)')
            application.say()
            application.answer()
            job.accept(method)
            ended = job.note('(the command has exited)')
        check_state(self._peer, expected)
        serving = job.note('(a new application has read the site)')
        self._log(job)
        return Stop(serving - stopped, ended - job.began, replaced_state, job)

    def lose_volume_and_restore(self) -> float:
        state = self._peer.ask('state_with_blobs')
        self._peer.wait_for_backup()
        self._peer.replace_volume()
        seconds = run(*self._peer.neoctl, 'restore', '--in-place', '-y')
        check_state(self._peer, state)
        return seconds

    def _log(self, job: Job) -> None:
        if self._logs:
            self._logs.mkdir(parents=True, exist_ok=True)
            with open(self._logs / (self._peer.name + '.log'), 'a') as log:
                print(job.transcript(), file=log)
