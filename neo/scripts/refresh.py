"""--refresh of neobackup and neomigrate: all that precedes the copy into a staging cluster."""
import os
import tempfile
from argparse import Namespace
from collections.abc import Callable, Iterable
from typing import Any, TypeVar

from ..client.exception import RequestRefused
from ..cluster.addresses import parse_list
from ..cluster.formatting import printable
from ..cluster.ids import tid_text, utc
from ..cluster.table.facts import Facts
from ..cluster.table.timelines import REFRESHED
from ..copying.cluster import NEOSide
from ..copying.latest import Latest
from ..copying.migration import Differ, reading
from ..copying.progress import Progress
from ..copying.records import Past
from ..copying.sides import MigrationError
from ..copying.without_history import History, StateSide
from ..procedures.confirmation import UNCHANGED, Declined, guard
from ..procedures.identity import outline
from ..protocol.limits import MAX_NAME, MiB
from ..protocol.packets import BeginRefresh

T = TypeVar('T')


class Refresh:

    def __init__(self, options: Namespace, progress: Progress, stop: Callable[[], bool],
                 notify: Callable[[str], None]) -> None:
        self._options, self._progress, self._stop, self._notify = options, progress, stop, notify
        self._may_resume = True
        self._has_resumed = False

    def run(self, copy: Callable[[], T]) -> T:
        """Call `copy`, which calls `prepare`.  Start over if it cannot continue an earlier run."""
        try:
            return copy()
        except Differ:
            if not self._has_resumed:
                raise
        self._notify('the unfinished refresh has copied other data: starting over')
        self._may_resume = False
        return copy()

    def prepare(self, source: Any, source_id: bytes | None, destination: NEOSide) -> bool:
        """Erase the destination, unless it has an unfinished refresh from this Side or History.
        Return False after a dry run."""
        name = _name_of(source)
        policies = source.facts().policies
        request = name, source_id, policies.blobs.buckets if policies else ()
        found = _ask(destination, BeginRefresh(*request, None, 0))
        loss = _loss(found, name)
        if self._options.dry_run:
            print(printable('Cluster %s: %s' % (self._options.cluster, loss)))
            return False
        if self._may_resume and _is_refreshing(found, name):
            self._notify('resuming the refresh of %s' % utc(found.staging.time))
            self._has_resumed = True
            return True
        with reading(source):
            self._verify(source)
        masters = parse_list(self._options.masters)
        _, size = destination.retry(destination.storage.internals.measure)
        about = outline(masters, size, found.last_tid)
        guard(self._options, self._options.cluster, '%s\n%s' % (loss, about))
        if self._stop():                # after an attempt to resume, Ctrl-C raises nothing
            raise Declined(UNCHANGED)
        self._notify('erasing %s, which briefly closes its connections' % destination.name)
        after = _ask(destination, BeginRefresh(*request, found.history, found.last_tid))
        if after.last_tid or not _is_refreshing(after, name):
            raise MigrationError('%s has changed meanwhile, and was not refreshed. Check who uses'
                                 ' it, and repeat the command' % destination.name)
        return True

    def _verify(self, source: Any) -> None:
        """Read all that the copy will read, with its blobs."""
        self._progress.start('verifying the source', 0, None, False)
        if isinstance(source, History):
            with tempfile.TemporaryDirectory(prefix='neo-refresh-') as spool:
                state = StateSide(source, Latest(spool), self._progress.update)
                with state.latest:
                    state.index(0)
                    number = self._read(state.transactions())
        else:
            number = self._read(source.transactions(0))
            source.position = 0
        self._progress.clear()
        if not number:
            raise MigrationError('%s has no transactions: %s' % (source.name, UNCHANGED))

    def _read(self, transactions: Iterable[Past]) -> int:
        number = 0
        for number, past in enumerate(transactions, 1):
            for blob in past.blobs.values():
                with blob.open() as file:       # its checksum is verified at its end
                    while file.read(MiB):
                        pass
            self._progress.update(number, number)
        return number


def check_direction(timeline: bytes | None, facts: Facts | None, destination: NEOSide) -> None:
    """Refuse to append staging's commits to the data from which it was refreshed.  `timeline` and
    `facts` are the latest that are known of the source."""
    if not (timeline and timeline.endswith(REFRESHED)):
        return
    if facts and facts.unmarked:
        return
    cuts = destination.storage.internals.access.ready().core.table.cuts
    is_own_data = any(cut.history == timeline for cut in cuts)
    if destination.last_tid() and not is_own_data and not destination.incomplete():
        raise MigrationError('the source comes from a staging copy, and %s already has data: check'
                             ' which is which. Nothing was changed' % destination.name)


def _name_of(source: Any) -> str:
    """Return an absolute path, or a URI without its options, which may include a password."""
    name: str = source.name
    name = os.path.abspath(name) if os.path.exists(name) else name.partition('?')[0]
    return printable(name)[-MAX_NAME:]


def _ask(destination: NEOSide, request: BeginRefresh) -> Any:
    try:
        return destination.ask(request)
    except RequestRefused as error:
        raise MigrationError('%s cannot be refreshed: %s' % (destination.name, error)) from error


def _is_refreshing(answer: Any, source: str) -> bool:
    mark = answer.staging
    return mark is not None and mark.is_unfinished and mark.source == source


def _loss(answer: Any, source: str) -> str:
    if not answer.last_tid:
        return ('this empty cluster would become a staging copy of %s, which each later --refresh'
                ' erases' % source)
    return ('all data of this staging copy of %s, up to %s, would be replaced from %s'
            % (answer.staging.source, tid_text(answer.last_tid), source))
