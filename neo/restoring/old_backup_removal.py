"""`neobackup --remove`: the steps that end a backup which a site has left behind
(docs/design/restores.md, "Removing an old backup")."""
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, replace

from ..backup.access import medium_at
from ..backup.jobs.checking import CheckRequest
from ..backup.location import Location
from ..backup.medium.interface import Medium
from ..backup.retention import removal
from ..backup.store.errors import BackupError
from ..cli.console import Console
from ..cluster.formatting import size_text
from ..cluster.ids import tid_text
from .places.interface import SitePlace

NOT_OLD = ('%s is not an old backup of this site, or is gone already. The summary names those that'
           ' can be removed')
NOT_REPLACED = ('the site has no complete backup of its own in %s yet, so the old one is still'
                ' needed. The status says how far the backup is')
DAMAGED = 'the backup in use, %s, has failed its check, so the old one may still be needed'
CHANGED = '%s has changed meanwhile, so nothing was removed. Repeat this command'
LOSS = ('the old backup %s would be deleted (%s). The site could then no longer be restored to the'
        ' times that it covers, and any commits or blobs that a restore has left out would be lost'
        ' for good')


@dataclass(frozen=True)
class OldBackupRemoval:
    """`site_cluster()` returns the id of the cluster that is the site, or raises BackupError if
    nothing may be removed now.  The methods raise what a JobRequest does."""
    place: SitePlace
    location: Location
    site_cluster: Callable[[], bytes]
    console: Console

    def loss(self) -> str:
        """Return what the removal would lose, unless it would be refused."""
        self._successor()
        with self._medium() as medium:
            removal.check_no_links(medium)
            if not any(medium.files(recursive=True)):   # some stores keep listing an empty prefix
                raise BackupError(NOT_OLD % self.location)
            size = sum(file.size for file in removal.files_of(medium))
            last = max([name.last for name in removal.transaction_files(medium)], default=0)
        text = LOSS % (self.location, size_text(size))
        return '%s. Its last commit is %s' % (text, tid_text(last)) if last else text

    def run(self, confirm: Callable[[str], None]) -> None:
        loss = self.loss()
        confirm(loss)
        successor = self._successor()
        self._read_back(successor)

        def check_again() -> None:
            if (self.loss(), self._successor()) != (loss, successor):
                raise BackupError(CHANGED % self.place.location)

        progress = self.console.progress
        progress.start('removing', 0, None, True)
        with self._medium() as medium:
            removal.remove(medium, check_again, lambda size: progress.update(size, 0))
        progress.clear()

    def _medium(self) -> closing[Medium]:
        medium = medium_at(self.location, self.place.access.endpoint)
        medium.coordination.notify = self.console.notify
        return closing(medium)

    def _successor(self) -> Location:
        """Return the backup in use, if that can take the place of the old one."""
        cluster_id = self.site_cluster()
        successor = self.place.location_for(cluster_id)
        if self.location not in self.place.left_behind(successor):
            raise BackupError(NOT_OLD % self.location)
        with self.place.access.opened(successor) as directory:
            directory.inspect()
            is_complete = directory.current is not None and not directory.ends_incomplete
        if not (is_complete and self.place.may_continue(cluster_id)):
            raise BackupError(NOT_REPLACED % self.place.location)
        return successor

    def _read_back(self, successor: Location) -> None:
        """It is about to be the only backup."""
        self.console.inform('checking the backup in use, %s' % successor)
        only_problems = replace(self.console, show=lambda line: None)
        if CheckRequest(successor, self.place.access).run(only_problems):
            raise BackupError(DAMAGED % successor)
