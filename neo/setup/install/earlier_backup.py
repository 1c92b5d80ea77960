"""Has a new storage report that the site has a backup, so that a cluster that is created with it
waits for the restore (docs/design/setup.md, "A new cluster beside an earlier backup")."""
import os
from pathlib import Path

from ...cluster.table.earlier_backup import SUFFIX, EarlierBackup
from ...configuration.conf_syntax import UsageError, one_line
from ...disk import fsync_path
from ..bundles.config_files import ETC, NEO_CONF
from ..bundles.layout import Layout
from ..bundles.release import order
from ..changes import Changes, write_file
from .job_process import as_job
from .services import call

FILE = Path(NEO_CONF).with_suffix(SUFFIX)
READER = 'neo.scripts.setup.find_backup'
SINCE = '2.7.dev0'              # earlier releases have no READER, and their storages ignore FILE
FOUND, NOT_FOUND = 'found', 'not found'         # its last line
TIMEOUT = 30.0                  # seconds: an outage of the store must not hold the nodes up


class BackupSearch:
    """The two steps for a machine whose storage has no database yet, and will run `version`."""

    def __init__(self, layout: Layout, host: str, version: str, changes: Changes) -> None:
        self._changes = changes
        self._backup = EarlierBackup(host, layout.backup_directory)
        self._is_possible = host == layout.backup_host and order(version) >= order(SINCE) and (
            layout.backs_up_to_bucket or _may_have_backup(layout.backup_directory))

    def plan_file(self) -> None:
        """Assume that there is a backup.  This comes before all other steps: systemd starts the
        nodes as soon as they can write to their directory, and a backup can be read only later."""
        if self._is_possible:
            self._changes.add('write %s' % FILE, self._write)
        elif FILE.exists():
            self._changes.add('remove %s' % FILE, _remove)

    def plan_search(self, python: str) -> None:
        """Look at the backup with this interpreter, once that is installed."""
        if self._is_possible:
            self._changes.add('look for an earlier backup of the site in ' + self._backup.location,
                              lambda: self._search(python))

    def _write(self) -> None:
        write_file(str(FILE), self._backup.file_content(), 0o644)

    def _search(self, python: str) -> None:
        location = self._backup.location
        try:
            done = call(python, '-m', READER, location, timeout=TIMEOUT, **as_job())
            answer = one_line(done.stdout.strip().rpartition('\n')[2])
        except UsageError:
            answer = 'no answer within %g s' % TIMEOUT
        if answer == FOUND:
            print('found one: if the cluster has lost all its data, it will refuse applications'
                  ' until that is restored', flush=True)
            return
        _remove()
        if answer != NOT_FOUND:
            print('warning: the backup in %s cannot be read (%s). If it has this site, and the'
                  ' cluster is new, keep the applications stopped until you have restored it with'
                  ' `neoctl restore --in-place`' % (location, answer), flush=True)


def _may_have_backup(directory: str) -> bool:
    try:
        return any(name.endswith('.neobackup') or name.startswith('earlier-')
                   for name in os.listdir(directory))
    except FileNotFoundError:
        return False
    except OSError:
        return True                     # the search reports the error


def _remove() -> None:
    FILE.unlink(missing_ok=True)
    fsync_path(ETC)
