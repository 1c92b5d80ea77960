"""--refresh of neobackup and neomigrate: all that precedes the copy into a staging cluster."""
import os
import tempfile
from collections.abc import Iterable
from typing import Any

from ..cli.confirmation import UNCHANGED, Declined
from ..cli.identity import outline
from ..client.exception import RequestRefused
from ..cluster.addresses import parse_list
from ..cluster.formatting import printable
from ..cluster.ids import tid_text, utc
from ..cluster.table.timelines import REFRESHED
from ..copying.cluster import NEOSide
from ..copying.latest import Latest
from ..copying.migration import Differ, reading
from ..copying.without_history import History, StateSide
from ..history.errors import MigrationError
from ..history.records import Past
from ..protocol.limits import MAX_NAME, MiB
from ..protocol.packets import BeginRefresh
from .console import Console
from .sources.base import Identity, Source


class Staging:

    def __init__(self, console: Console) -> None:
        self._console, self._progress = console, console.progress
        self._may_resume = True
        self._has_resumed = False

    def starts_over(self, error: Exception) -> bool:
        """Return whether this error has shown that an earlier refresh cannot be continued.  The
        next `prepare` then erases it."""
        if not (self._has_resumed and isinstance(error, Differ)):
            return False
        self._console.notify('the unfinished refresh has copied other data: starting over')
        self._may_resume = self._has_resumed = False
        return True

    def preview(self, source: Source, target: Any) -> str:
        request = _request(source)
        found = _ask(target.side, BeginRefresh(*request, None, 0))
        return 'Cluster %s: %s' % (target.name, _loss(found, request[0]))

    def prepare(self, source: Source, target: Any) -> None:
        """Erase the ClusterTarget, unless it has an unfinished refresh from this source."""
        console, destination = self._console, target.side
        request = _request(source)
        name = request[0]
        found = _ask(destination, BeginRefresh(*request, None, 0))
        if self._may_resume and _is_refreshing(found, name):
            console.notify('resuming the refresh of %s' % utc(found.staging.time))
            self._has_resumed = True
            return
        with reading(source):
            self._verify(source.contents())
        _, size = destination.retry(destination.storage.internals.measure)
        about = outline(parse_list(target.masters), size, found.last_tid)
        console.confirm(target.name, '%s\n%s' % (_loss(found, name), about))
        if console.stop():              # after an attempt to resume, Ctrl-C raises nothing
            raise Declined(UNCHANGED)
        console.notify('erasing %s, which briefly closes its connections' % destination.name)
        after = _ask(destination, BeginRefresh(*request, found.history, found.last_tid))
        if after.last_tid or not _is_refreshing(after, name):
            raise MigrationError('%s has changed meanwhile, and was not refreshed. Check who uses'
                                 ' it, and repeat the command' % destination.name)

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
            source.rewind()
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
            self._progress.add_blobs(past.blob_bytes())
            self._progress.update(number, number)
        return number


def check_direction(source: Identity, destination: NEOSide) -> None:
    """Refuse to append staging's commits to the data from which it was refreshed."""
    _, timeline, facts = source
    if not (timeline and timeline.endswith(REFRESHED)):
        return
    if facts and facts.unmarked:
        return
    cuts = destination.storage.internals.access.ready().core.table.cuts
    is_own_data = any(cut.history == timeline for cut in cuts)
    if destination.last_tid() and not is_own_data and not destination.incomplete():
        raise MigrationError('the source comes from a staging copy, and %s already has data: check'
                             ' which is which. Nothing was changed' % destination.name)


def _request(source: Source) -> tuple[str, bytes | None, Any]:
    """Return the fields of BeginRefresh that describe the source."""
    policies = source.facts().policies
    buckets = policies.blobs.buckets if policies else ()
    return _name_of(source), source.identity().cluster_id, buckets


def _name_of(source: Source) -> str:
    """Return an absolute path, or a URI without its options, which may include a password."""
    name = source.name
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
