"""A site that moves from one store to another, by the commands that an operator runs."""
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from subprocess import CompletedProcess

from persistent.mapping import PersistentMapping
from persistent.TimeStamp import TimeStamp
from ZODB.utils import u64

from ..commands import Command, run_command
from ..daemons import wait_for
from .sites import add_long_pages, edit, last_change, read, snapshot
from .stores import Store

EDITS_DURING_A_RUN = 3      # at most


@dataclass(frozen=True)
class Cell:
    """`source` and `target` are kinds of stores.  The source may also be a `backup` of a cluster,
    and has two more variants: `packed`, and `nogc` for a cluster with `pack-gc false`."""

    source: str
    target: str
    options: str = ''

    def __str__(self) -> str:
        words = [self.source, 'to', self.target, *self.options.replace('--', '').split()]
        return '_'.join(words)

    def has(self, word: str) -> bool:
        """Return whether this is an option of the command, or a part of the source's kind."""
        return word in self.options.split() or word in self.source.split('-')

    @property
    def is_live(self) -> bool:
        """Whether the site is edited during the move."""
        if self.has('backup') or self.has('--verify'):
            return False
        if self.has('packed'):      # the edit that is undone must be the first one after the pack
            return False
        if self.has('free'):        # a plain run cannot continue after a revision was overwritten
            return self.has('--follow') or self.has('--no-history')
        return True

    @property
    def keeps_history(self) -> bool:
        """Whether the copy has every revision that the site has committed."""
        return not (self.has('free') or self.has('packed') or self.has('--no-history')
                    or 'free' in self.target)


def succeed(name: str, *arguments: object) -> str:
    """Run a command that must succeed, and return all that it has printed."""
    return check_success(run_command(name, *arguments))


def check_success(done: CompletedProcess[str]) -> str:
    assert done.returncode == 0, done.stderr
    for word in 'probably', 'psycopg', 'Traceback':
        assert word not in done.stderr, done.stderr
    return done.stdout + done.stderr


@contextmanager
def unchanged(directory: Path) -> Iterator[None]:
    before = snapshot(directory)
    yield
    after = snapshot(directory)
    changed = [path for path in before | after if before.get(path) != after.get(path)]
    assert not changed, changed


class Move(ExitStack):
    """The source and the target of a cell.  `previous` is the site before its last edit."""

    def __init__(self, cell: Cell, directory: Path) -> None:
        super().__init__()
        self.cell = cell
        self.directory = directory

    def prepare(self) -> None:
        """Start both stores, and give the site a history."""
        cell = self.cell
        source_kind = 'cluster' if cell.has('backup') else cell.source
        self.source = self.enter_context(Store(source_kind, self.directory / 'source'))
        # The application keeps its wrapper, since the records are copied as they are stored.
        target_kind = cell.target + '-zlib' if cell.has('zlib') else cell.target
        self.target = self.enter_context(Store(target_kind, self.directory / 'target'))
        self.db = self.source.start_site()
        add_long_pages(self.db)
        if cell.has('nogc'):
            self._add_mounted_object()
        self.edit()
        self.edit()
        if cell.has('packed'):
            self.db.pack(TimeStamp(last_change(self.previous)).timeTime() + 1e-5)
        if cell.has('backup'):
            cluster = self.source.cluster
            succeed('neobackup', self.directory / 'backup', '-m', cluster.masters,
                    '-c', cluster.name)

    def _add_mounted_object(self) -> None:
        """Commit an object that only another database would refer to."""
        output, status = self.source.cluster.ctl('set', 'pack-gc', 'false')
        assert status == 0, output
        mounted = PersistentMapping()
        with self.db.transaction() as connection:
            connection.add(mounted)
        self.mounted_oid = mounted._p_oid

    def edit(self) -> None:
        self.previous = read(self.db)
        edit(self.db)
        # RelStorage rounds a blob's mtime at the first read, which must not count as a change.
        read(self.db)

    def _start(self) -> Command:
        options = self.cell.options.split()
        if self.cell.has('--refresh'):
            options.append('--yes')
        if not self.cell.has('backup'):
            process = Command('neomigrate', *self.source.arguments('-s'),
                              *self.target.arguments('-d'), *options)
        else:
            option = '-m' if self.target.server == 'cluster' else '--to-filestorage'
            process = Command('neobackup', '--restore', self.directory / 'backup',
                              *self.target.arguments(option), *options)
        self.callback(process.kill)
        return process

    def run(self) -> str:
        """Interrupt the copy once, and complete it.  Return what the last command has printed."""
        if not self.cell.is_live:
            self.source.forbid_writes()
        with unchanged(self.source.directory):
            self._interrupt()
        if self.cell.has('--follow'):
            return self._follow()
        if self.cell.is_live:
            self._copy_during_edits()
            self.source.forbid_writes()
        with unchanged(self.source.directory):
            return check_success(self._start().finish())

    def _interrupt(self) -> None:
        """Stop the command as soon as it has written something."""
        process = self._start()
        wait_for(lambda: self.target.has_data() or not process.runs, 'the copy has begun',
                 interval=.002)
        if self.cell.has('--follow'):       # Ctrl-C would make it copy the rest
            process.signal(signal.SIGKILL)
            expected = -signal.SIGKILL
        else:
            process.signal(signal.SIGINT)
            expected = 128 + signal.SIGINT
        done = process.finish()
        # On a busy machine, the command may finish before the signal is sent.
        assert done.returncode in (expected, 0), done.stderr

    def _copy_during_edits(self) -> None:
        process = self._start()
        for _ in range(EDITS_DURING_A_RUN):
            self.edit()
            if not process.runs:
                break
        check_success(process.finish())
        self.edit()

    def _follow(self) -> str:
        process = self._start()

        def has_caught_up() -> bool:
            assert process.runs, process.finish().stderr
            return self.target.cluster.describe().last_tid == last

        for _ in range(2):
            self.edit()
            last = u64(last_change(read(self.db)))
            wait_for(has_caught_up, 'the copy has caught up')
        self.edit()
        process.signal(signal.SIGINT)
        return check_success(process.finish())
