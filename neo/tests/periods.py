"""A site that is upgraded from the previous release and downgraded again, while it is backed up.

The time between two changes of release is a period.  Both releases must restore each period."""
import os
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from contextlib import closing
from datetime import datetime, timezone
from pathlib import Path
from typing import Any

from ZODB.FileStorage import FileStorage
from ZODB.utils import u64

from ..backup.access import Access
from ..backup.location import InBucket, parse_location
from ..backup.store.file_format import Name
from ..cluster.ids import time_of
from ..cluster.table.blob_settings import url_of
from ..local.process import ROOT
from . import former
from .buckets import new_prefix
from .process.clients import Bank

GAP = 1e-3                      # seconds between two commits, in which a time is unambiguous
TIMEOUT = 150.0                 # seconds for a command

History = dict[int, set[tuple[bytes, bytes]]]       # the oids and records of each tid


def checkouts() -> tuple[Path, Path]:
    """Return the previous release and this one."""
    return former.checkout(), Path(ROOT)


def history_of(storage: Any) -> History:
    return {u64(transaction.tid): {(record.oid, record.data) for record in transaction}
            for transaction in storage.iterator()}


def up_to(history: History, last: int) -> History:
    return {tid: records for tid, records in history.items() if tid <= last}


def point_after(history: History, tid: int) -> tuple[str, int]:
    """Return the option `--at` for a time just after `tid`, and the last tid before that time."""
    later = sorted(other for other in history if other >= tid)
    last = next(this for this, following in zip(later, later[1:])
                if time_of(following) - time_of(this) > GAP)
    time = datetime.fromtimestamp(time_of(last) + GAP / 2, timezone.utc)
    return '--at=' + time.isoformat(timespec='microseconds'), last


def acknowledged(clients: Bank) -> int:
    """Wait until every client has committed again, and return the last of their tids."""
    clients.wait_everybody()
    lines = [line for log in clients.logs for line in log.read_text().split('\n')[:-1]]
    return max(int(line.split()[1]) for line in lines)


class Place:
    """An empty directory, or an empty prefix of a bucket, for a backup."""

    def __init__(self, kind: str, parent: Path) -> None:
        self._parent = parent
        self.variables: dict[str, str] = {}
        if kind == 'directory':
            self.location = str(parent / 'backup')
            os.mkdir(self.location)
            self.access = Access()
        else:
            prefix = new_prefix()
            key = parent / 'backup.key'
            key.write_text(os.urandom(32).hex())
            self.location = url_of(prefix)
            self.access = Access(str(key), prefix.endpoint)
            self.variables = {'NEO_ENCRYPTION_KEY': str(key), 'AWS_ENDPOINT_URL': prefix.endpoint}

    @property
    def is_bucket(self) -> bool:
        return isinstance(parse_location(self.location), InBucket)

    def neobackup(self, checkout: Path, *arguments: object) -> str:
        done = subprocess.run(
            [sys.executable, '-m', 'neo.scripts.neobackup', *map(str, arguments)], cwd='/',
            env={**os.environ, **self.variables, 'PYTHONPATH': str(checkout)},
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
            timeout=TIMEOUT)
        assert done.returncode == 0, done.stdout
        return done.stdout

    def files(self, location: str) -> list[Name]:
        with self.access.opened(parse_location(location)) as directory, directory.reading():
            return [name for branch in directory.branches for name in branch.names]

    def check_one_full_backup(self, location: str) -> None:
        """Every file continues the one before it."""
        files = sorted(self.files(location))
        assert {(name.copy, name.branch) for name in files} == {(1, 1)}
        assert [name.after for name in files] == [0, *[name.last for name in files[:-1]]]

    def check_restores(self, location: str, history: History, tids: Sequence[int]) -> None:
        """Restore the time after each of these tids, with both releases."""
        for tid in tids:
            at, last = point_after(history, tid)
            for checkout in checkouts():
                with tempfile.TemporaryDirectory(dir=self._parent) as directory:
                    path = os.path.join(directory, 'Data.fs')
                    self.neobackup(checkout, '--restore', location, at, '--to-filestorage', path)
                    with closing(FileStorage(path, read_only=True)) as restored:
                        assert history_of(restored) == up_to(history, last)
