"""Whether a cluster may join the history of its upstream, and which transactions it gives up."""
from collections import deque
from collections.abc import Callable
from typing import Any

from ..client.exception import RequestRefused, TransactionFailed
from ..cluster.ids import tid_text
from ..cluster.table.cluster_version import OLD_SITE, PREVIOUS, is_finalized
from ..cluster.table.incomplete import incomplete_in, incomplete_text, is_partial
from ..cluster.table.sites import SiteRole, outranks, role_of
from ..protocol.packets import DescribeSite
from ..protocol.wording import setting
from .connection import Site, State
from .lineage import has_own_collection, is_packed_beyond, last_in_both, shared, took_over_last

SHOWN = 5                       # commits of a drill that its end describes
RESYNC = ('To replicate from scratch, back up this cluster, then run `neoctl drill` if it is a'
          ' standby, `neoctl truncate 0x0` and `neoctl standby`')
ELSEWHERE = 'Only the future standby runs `neoctl standby`'
DRILL_THERE = ('cluster %s is in a drill. To end it, run `neoctl drill --end` there. If that site'
               ' is to replace this one, first run `neoctl takeover` there')


class Joining:
    """`keep` saves local transactions (see Host).  That may take long, so `report` and
    `upstream_state` fetch the states of the local and the upstream cluster again."""

    def __init__(self, here: Site, there: Site, keep: Callable[[int, int], str],
                 report: Callable[[], tuple[Any, State]],
                 upstream_state: Callable[[], State]) -> None:
        self._here, self._there = here, there
        self._keep, self._report, self._upstream_state = keep, report, upstream_state
        self._counted: tuple[Any, str] = None, ''       # see _own

    def is_drill_of(self, here: State, there: State) -> bool:
        """Return whether the other site is this cluster's standby, in a drill."""
        upstream = there.table.upstream
        if not upstream or upstream.cluster_id != here.cluster_id or took_over_last(here, there):
            return False
        return bool(self._there.ask(DescribeSite())[0].report.in_drill)

    def prepare(self, here: State, there: State, dry_run: bool, automatic: bool,
                ends_drill: bool) -> tuple[int | None, str]:
        """Save what only this cluster has, or raise RequestRefused if it may not become a standby.
        Return the tid to truncate it to, if any, and the message for the operator."""
        name = self._there.name
        if there.cluster_id == here.cluster_id:
            raise RequestRefused('%s points to this cluster itself' % setting('upstream-masters'))
        self.check_version(here, there)
        former = here.table.upstream
        is_trial = role_of(here.table) is SiteRole.TRIAL
        began_empty = is_trial and (former.cluster_id, former.whole) == (there.cluster_id, 0)
        fork = self.find_fork(shared(here, there))
        if fork < (former.whole if is_trial and ends_drill else here.last):
            self._check_upstream_is_complete()
        if here.last and not there.last and not began_empty:
            raise RequestRefused('cluster %s is empty, and this one is not. %s: run it there'
                                 % (name, ELSEWHERE))
        if here.last and not fork and not began_empty:
            raise RequestRefused('this cluster is not empty, and shares no history with cluster %s.'
                                 ' If this one has the data to keep, run this command there'
                                 ' instead. %s' % (name, RESYNC))
        if here.last and not fork and not ends_drill:
            raise _only_copy(name)
        packed = has_own_collection(here, there, fork) or is_packed_beyond(self._here, here, fork)
        resync = ('this cluster was packed after %s, the last transaction that it shares with'
                  ' cluster %s. %s' % (tid_text(fork), name, RESYNC))
        ours = here.table.site
        if here.last and (why := _why_not_below(here, there)):
            opening = 'To follow it,' if is_trial else ELSEWHERE + ': run it there, or'
            raise RequestRefused('cluster %s %s. %s run `neoctl takeover` there first'
                                 % (name, why, opening))
        if ends_drill and took_over_last(there, here):
            raise RequestRefused(DRILL_THERE % name)
        if fork < here.last and not (ours.fenced or ends_drill) and took_over_last(here, there):
            raise _only_copy(name, resync if packed else '')
        if packed:
            raise RequestRefused(resync)
        text = ('the cluster would become a read-only standby of cluster %s' if dry_run
                else 'the cluster is now a read-only standby of cluster %s') % name
        if fork < here.last and automatic:
            raise RequestRefused(
                'only this cluster has %s. To save them in `rescue-dir`, remove them, and follow'
                ' cluster %s: neoctl standby' % (self._own(fork, here.last), name))
        if fork < here.last and dry_run:
            text += ('. Only this cluster has %s: they would be saved in `rescue-dir`, and removed'
                     % self._own(fork, here.last))
        elif fork < here.last:
            answer, latest = self._report()
            if (answer.ends_drill, latest.table.site) != (ends_drill, ours):
                raise TransactionFailed('the role of this cluster has changed meanwhile')
            if latest.last != here.last:
                raise RequestRefused('applications are committing to this cluster: stop them first')
            text += '. ' + self.removal(fork, here.last, self._keep(fork, here.last))
            now = self._upstream_state()    # raises if it was lost meanwhile
            if (now.history, now.table.read_only) != (there.history, there.table.read_only):
                raise RequestRefused('cluster %s has changed meanwhile: nothing was removed' % name)
        if takes_version(here, there):
            text += '. Like that cluster, it is then not finalized, and serves NEO ' + PREVIOUS
        elif is_finalized(here.table) and not is_finalized(there.table):
            text += ('. This cluster is finalized, and refuses applications of NEO %s: upgrade and'
                     ' finalize cluster %s before you rely on a failover' % (PREVIOUS, name))
        if fork < here.last and ends_drill:
            text += '. The newest: ' + self._newest(fork, here.last)
        return fork if fork < here.last else None, text

    def _check_upstream_is_complete(self) -> None:
        """Never give up complete data for a part of it."""
        ours = incomplete_in(self._here.ask(DescribeSite())[0].report)
        theirs = incomplete_in(self._there.ask(DescribeSite())[0].report)
        if is_partial(theirs) and not ours:
            raise RequestRefused(
                'in cluster %s, %s. To keep the data of this cluster, run `neoctl takeover` here.'
                ' Otherwise, first complete or accept the data there'
                % (self._there.name, incomplete_text(theirs)))

    def check_version(self, here: State, there: State) -> None:
        if is_finalized(there.table) and not is_finalized(here.table):
            raise RequestRefused('cluster %s is finalized, and this one is not: run `neoctl'
                                 ' finalize` here' % self._there.name)
        if here.table.version < there.table.version:
            raise RequestRefused(OLD_SITE % self._here.name)

    def find_fork(self, most: int) -> int:
        last = last_in_both(self._here, self._there, most)
        if last is None:
            raise RequestRefused('cluster %s has lost transactions that this one has, and its packs'
                                 ' have removed the metadata that would show which. %s'
                                 % (self._there.name, RESYNC))
        return last

    def _own(self, fork: int, last: int) -> str:
        """Describe these local transactions.  A fenced cluster needs that again and again."""
        if self._counted[0] != (fork, last):
            count = sum(1 for _ in self._here.transactions(fork, last))
            self._counted = (fork, last), '%d transaction%s, after %s up to %s' % (
                count, 's' * (count != 1), tid_text(fork), tid_text(last))
        return self._counted[1]

    def _newest(self, fork: int, last: int) -> str:
        """Describe the last of these local transactions, newest first."""
        newest = deque(self._here.transactions(fork, last), SHOWN)
        return '; '.join('%s by "%.20s": "%.40s"' % (
            tid_text(metadata.tid), metadata.user.decode(errors='replace'),
            metadata.description.decode(errors='replace')) for metadata in reversed(newest))

    def removal(self, fork: int, last: int, location: str) -> str:
        return 'Only this cluster had %s: removed, and saved in %s' % (
            self._own(fork, last), location)


def takes_version(here: State, there: State) -> bool:
    """Return whether this cluster is new, and would lock out its upstream's applications."""
    return not here.last and is_finalized(here.table) and not is_finalized(there.table)


def _only_copy(upstream: str, resync: str = '') -> RequestRefused:
    """Return the refusal of a promoted cluster to give up its commits."""
    ending = ('If this was a drill: ' + resync if resync
              else 'If this was a drill, run `neoctl drill --end`')
    return RequestRefused(
        'this cluster has the only copy of its commits since it was a standby of cluster %s. %s.'
        ' To make it the active site instead, run `neoctl takeover`' % (upstream, ending))


def _why_not_below(here: State, there: State) -> str:
    """Return why no site would accept writes if `here` followed `there`, or ''."""
    ours, theirs = here.table.site, there.table.site
    if ours.epoch > theirs.epoch:
        return 'is only in site epoch %d, and this cluster in epoch %d' % (theirs.epoch, ours.epoch)
    if outranks(ours, theirs):
        return 'has taken over before this cluster did'
    if theirs.fenced and role_of(here.table) is SiteRole.ACTIVE and not outranks(theirs, ours):
        return 'is fenced, and this cluster is the active site'
    return ''
