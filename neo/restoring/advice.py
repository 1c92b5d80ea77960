"""What a restore tells the operator if it cannot simply go on.  Only the program that was started
knows its own command line, so it supplies the commands."""
import time
from collections.abc import Iterator
from itertools import zip_longest
from typing import Protocol

from ..backup.location import Location
from ..backup.store.branches import Branch, candidates
from ..backup.store.directory import Directory
from ..backup.store.errors import BackupError
from ..backup.store.sides import head_of
from ..backup.verifying import report
from ..cli.console import Console
from ..cluster.ids import tid_text
from ..copying.backup.intact_points import latest_intact
from ..protocol.types import MAX_TID
from .backups import Backups
from .catalog import ClusterBackup, Point, title
from .resolve import Fork, Offer, Refusal, Request, Resolution, resolve

UNCHANGED = 'Nothing was changed'


class Commands(Protocol):
    """`listing` is the option that lists the points in time."""
    listing: str

    def show(self, line: str) -> None:
        """Print one line of a list."""

    def restoring(self, location: str, branch: int, tid: int | None = None,
                  state_only: bool = False) -> str:
        """Return the operator's command for another point, in backticks.  Without a `tid`, it keeps
        its time."""

    def opening(self, location: str) -> str:
        """Return the arguments with which neobackup opens this backup."""


class Adviser:

    def __init__(self, request: Request, backups: Backups, commands: Commands,
                 console: Console) -> None:
        self._request = request
        self._backups = backups
        self.commands = commands
        self._console = console

    def accepted(self, resolution: Resolution, location: Location) -> Point | Offer:
        """Raise BackupError for a fork or a refusal, which come from the backup at `location`."""
        if isinstance(resolution, Fork):
            lines = self._candidates(resolution)
            if resolution.undecided:
                lines = self._branches(resolution.undecided)
            for line in lines:
                self.commands.show(line)
            advice = 'choose one of those above'
            if len(resolution.candidates) == 1:
                advice = 'the only candidate in the backup is above'
            raise BackupError('%s: %s. %s' % (resolution.reason, advice, UNCHANGED))
        if isinstance(resolution, Refusal):
            text = _refusal(resolution, location).replace('--list', self.commands.listing)
            branches = self._backups.directory(location).branches
            if any(branch.problem for branch in candidates(branches, self._request.branch)):
                text += '. ' + self.latest_intact(location)[0]
            raise BackupError(text)
        return resolution

    def latest_intact(self, location: Location) -> tuple[str, tuple[Branch, int] | None]:
        """Return the advice for a damaged or missing file of transactions, and what it names."""
        self._console.inform('the backup is damaged: reading it to find the latest intact point')
        directory = self._backups.directory(location)
        at, number = self._request
        found = latest_intact(directory, candidates(directory.branches, number),
                              at[1] if at else MAX_TID)
        if found is None:
            return 'No earlier point is intact: --check names the files to replace', None
        branch, tid = found
        return 'The latest intact point is %s. To restore it, run %s' % (
            tid_text(tid), self.commands.restoring(str(location), branch.number, tid)), found

    def _candidates(self, fork: Fork) -> Iterator[str]:
        for point, label in zip_longest(fork.candidates, fork.labels):
            yield title(point.name) + ':'
            if label:
                yield '  ' + label
            yield '  To restore this state, run ' + self.commands.restoring(*point.name)

    def _branches(self, backup: ClusterBackup) -> Iterator[str]:
        """Describe the branches of an undecided fork."""
        directory = self._backups.directory(backup.location)
        for branch in backup.branches:
            if branch.is_rejected or report.has_expired(branch):
                continue
            yield report.title(directory, branch, time.time())
            yield from report.provenance(directory, branch)
            yield '  ' + self._advice_for(backup, branch)
            if branch.complete and _is_head(directory, branch):
                yield '  To decide for it, run `neobackup --make-default --branch %d %s`' % (
                    branch.number, self.commands.opening(str(backup.location)))

    def _advice_for(self, backup: ClusterBackup, branch: Branch) -> str:
        found = resolve(self._request._replace(branch=branch.number), [backup])
        if isinstance(found, Point):
            command = self.commands.restoring(str(backup.location), branch.number)
            return 'To restore this branch, run ' + command
        if isinstance(found, Offer):
            return ('This branch lacks the requested point in time. For its last commit, use'
                    ' --at %#018x --branch %d' % (found.point.tid, branch.number))
        return 'This branch lacks the requested point in time: see ' + self.commands.listing


def offer_text(offer: Offer) -> str:
    options = '--at %#018x' % offer.point.tid
    if len(offer.point.backup.branches) > 1:
        options += ' --branch %d' % offer.point.branch.number
    return '%s. To restore that transaction, use %s' % (offer.reason, options)


def _refusal(refusal: Refusal, location: Location) -> str:
    nearest = []
    for point in refusal.before, refusal.after:
        if point and point.backup.location == location:
            nearest.append('%s in branch %d' % (tid_text(point.tid), point.branch.number))
        elif point:
            nearest.append(title(point.name))
    if not nearest:
        return refusal.reason
    return '%s. Nearest: %s; see --list' % (refusal.reason, ' and '.join(nearest))


def _is_head(directory: Directory, branch: Branch) -> bool:
    side = [other for other in directory.branches if other.side == branch.side]
    return bool(side) and head_of(side).number == branch.number
