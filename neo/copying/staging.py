"""--refresh erases only a cluster that is marked as a staging copy, and only after the whole source
has been read, and the operator has agreed."""
import os
from collections.abc import Iterable

from ..cli.confirmation import UNCHANGED, Declined
from ..cli.console import Console
from ..cli.identity import outline
from ..client.blobs.temporary_directory import spool_directory
from ..client.exception import RequestRefused
from ..cluster.addresses import parse_masters
from ..cluster.formatting import printable
from ..cluster.ids import tid_text, utc
from ..cluster.table.timelines import REFRESHED
from ..history.errors import MigrationError
from ..history.records import Past
from ..protocol.limits import MAX_NAME, MiB
from ..protocol.packets import BeginRefresh
from .cluster.target import ClusterTarget
from .endpoints import Source, Target
from .errors import Differ, reading
from .latest import Latest
from .transfers.latest_state import LatestState


class Staging:

    def __init__(self, console: Console) -> None:
        self._console = console
        self._progress = console.progress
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

    def preview(self, source: Source, target: Target) -> str:
        assert isinstance(target, ClusterTarget)
        question = _question(source)
        return 'Cluster %s: %s' % (target.cluster_name, _loss(_ask(target, question), question))

    def prepare(self, source: Source, target: Target) -> None:
        """Erase the cluster, unless it has an unfinished refresh from this source."""
        assert isinstance(target, ClusterTarget)
        console = self._console
        question = _question(source)
        found = _ask(target, question)
        if self._may_resume and _is_refreshing(found, question.source):
            assert found.staging is not None
            console.notify('resuming the refresh of %s' % utc(found.staging.time))
            self._has_resumed = True
            return
        if source.plan.verifies_first:
            with reading(source.name):
                self._verify(source.for_verification())
        _, size = target.client.retry(target.client.internals.measure)
        about = outline(parse_masters(target.masters), size, found.last_tid)
        console.confirm(target.cluster_name, '%s\n%s' % (_loss(found, question), about))
        if console.stop():              # after an attempt to resume, Ctrl-C raises nothing
            raise Declined(UNCHANGED)
        console.notify('erasing %s, which briefly closes its connections' % target.name)
        after = _ask(target, BeginRefresh(question.source, question.source_id, question.buckets,
                                          found.history, found.last_tid))
        if after.last_tid or not _is_refreshing(after, question.source):
            raise MigrationError('%s has changed meanwhile, and was not refreshed. Check who uses'
                                 ' it, and repeat the command' % target.name)

    def _verify(self, source: Source) -> None:
        """Read all that the copy will read, with its blobs."""
        self._progress.start('verifying the source', 0, None, False)
        if source.plan.history:
            number = self._read(source.transactions(0))
            source.cursor.position = 0
        else:
            with spool_directory() as spool, Latest(spool) as latest:
                state = LatestState(source, latest, self._progress.update)
                state.index(0)
                number = self._read(state.transactions())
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


def check_direction(source: Source, target: Target) -> None:
    """Refuse to append staging's commits to the data from which it was refreshed."""
    if not isinstance(target, ClusterTarget):
        return
    _, timeline, facts = source.identity()
    if not (timeline and timeline.endswith(REFRESHED)):
        return
    if facts and facts.unmarked:
        return
    cuts = target.client.internals.access.ready().core.table.cuts
    is_own_data = any(cut.history == timeline for cut in cuts)
    if target.last_tid() and not is_own_data and not target.client.incomplete():
        raise MigrationError('the source comes from a staging copy, and %s already has data: check'
                             ' which is which. Nothing was changed' % target.name)


def _question(source: Source) -> BeginRefresh:
    """Return the request that describes the source, and erases nothing."""
    policies = source.facts().policies
    buckets = policies.blobs.buckets if policies else ()
    return BeginRefresh(_name_of(source), source.identity().cluster_id, buckets, None, 0)


def _name_of(source: Source) -> str:
    """Return an absolute path, or a URI without its options, which may include a password."""
    name = source.name
    name = os.path.abspath(name) if os.path.exists(name) else name.partition('?')[0]
    return printable(name)[-MAX_NAME:]


def _ask(target: ClusterTarget, request: BeginRefresh) -> BeginRefresh.Answer:
    try:
        return target.client.ask(request)
    except RequestRefused as error:
        raise MigrationError('%s cannot be refreshed: %s' % (target.name, error)) from error


def _is_refreshing(answer: BeginRefresh.Answer, source: str) -> bool:
    mark = answer.staging
    return mark is not None and mark.is_unfinished and mark.source == source


def _loss(answer: BeginRefresh.Answer, question: BeginRefresh) -> str:
    if not answer.last_tid:
        return ('this empty cluster would become a staging copy of %s, which each later --refresh'
                ' erases' % question.source)
    assert answer.staging is not None   # the primary has refused any other cluster with data
    return ('all data of this staging copy of %s, up to %s, would be replaced from %s'
            % (answer.staging.source, tid_text(answer.last_tid), question.source))
