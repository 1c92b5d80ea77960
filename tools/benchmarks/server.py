"""A neoserver as a peer: one storage, with its continuous backup on the same disk."""
import os
import shutil
import sys
from contextlib import closing
from pathlib import Path
from random import SystemRandom

from ZODB.utils import z64

from .peers import COMPLETE_WITHIN, NEO, STARTED_WITHIN, STOPPED_WITHIN, BenchError

from neo.client.Storage import Storage
from neo.local.ports import Port
from neo.local.process import poll


class NEOServer(NEO):

    name = 'NEO, server'

    def start(self) -> None:
        # Its nodes also need the neighbouring ports, so it gets an address of its own.
        self.host = '127.%d.%d.%d' % tuple(SystemRandom().sample(range(2, 250), 3))
        self._port = Port(self.host)
        self.address = str(self._port)
        self._volume = Path(self.dir, 'volume')
        self.backup = Path(self.dir, 'backup')
        self.backup.mkdir()
        self.neoctl = [sys.executable, str(self.root / 'neoctl'),
                       '-f', str(self._volume / 'neoserver.conf')]
        self._serve()

    @property
    def environment(self) -> dict[str, str]:
        """The variables that it gets besides those of this process."""
        return {}

    def backup_options(self) -> list[object]:
        return ['--backup', self.backup]

    def processes(self) -> list[object]:
        return list(self.servers)

    def stop(self) -> None:
        super().stop()
        self._port.close()

    def replace_volume(self) -> None:
        """Start again with an empty one, as if the loss had been long ago."""
        server = self.servers.pop()
        server.terminate()
        server.wait(STOPPED_WITHIN)
        shutil.rmtree(self._volume)
        self._date_record_back()
        self._serve()
        self.end_silence()

    def _date_record_back(self) -> None:
        """NEO 2.9 does not watch a writer's record that seems old."""
        for path in self.backup.glob('writer/*'):
            os.utime(path, (0, 0))

    def end_silence(self) -> None:
        """Spare a restore the wait for the old server.  The time for which the new server has
        seen the writer's record counts toward it."""
        from neo.local import control
        from neo.server.backups.right_to_write import SILENCE

        def has_watched() -> bool:
            if not control.is_running(str(self._volume)):
                return False
            watch = control.ask(str(self._volume), control.DESCRIBE).get('watch')
            return watch is None or bool(watch['record'] and watch['seconds'] >= SILENCE)

        if not poll(has_watched, 2 * SILENCE, 1.0):
            raise BenchError('the neoserver does not watch its backup')

    def wait_for_backup(self) -> None:
        with closing(Storage(self.address, 'bench', read_only=True)) as storage:
            last = storage.lastTransaction()
        if last == z64:
            return
        name = '*-%s.neobackup' % last.hex()
        if not poll(lambda: any(self.backup.rglob(name)), COMPLETE_WITHIN):
            raise BenchError('the backup of the neoserver does not catch up')

    def _serve(self) -> None:
        self.run('server', sys.executable, self.root / 'neoserver', '--dir', self._volume,
                 '--cluster', 'bench', '--bind', self.address, '--http', self.host,
                 *self.backup_options(), env=os.environ | self.environment)
        log = Path(self.dir, 'server.log')
        if not poll(lambda: 'S1 INFO serving' in log.read_text(), STARTED_WITHIN):
            raise BenchError('the neoserver does not start:\n' + log.read_text()[-2000:])
