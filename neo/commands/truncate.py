"""`neoctl truncate`."""
import sys
import time
from argparse import ArgumentTypeError
from collections.abc import Iterator
from itertools import islice
from shlex import join
from typing import Any, NamedTuple

from ..cli.confirmation import is_terminal
from ..cli.tids import is_id, tid_to_keep
from ..cluster.clock_gaps import difference, other_readings
from ..cluster.formatting import count
from ..cluster.ids import moment, tid_text, time_of, utc
from ..cluster.monitoring.summary import Data, Nothing
from ..cluster.table.timelines import PACKED
from ..protocol import packets
from ..protocol.packets import DescribeCluster
from ..protocol.types import MAX_TID, ClusterState
from ..runtime.ask import NoAnswer, NotReady
from .base.arguments import argument
from .base.command import ClusterCommand, Misused, Output, Result, Risk
from .base.connection import Connection, master_addresses
from .base.consent import confirm
from .base.losses import COUNTED, kept_history, knows_last_tid, unsaved_commits

AGAIN = .5                      # seconds between two attempts during an automatic pack


class Truncate(ClusterCommand):
    name = 'truncate'
    help = 'roll the cluster back to a tid, permanently removing all later transactions'
    details = """Refused while a pack runs. Except for 0x0, TID must be between the first and the
        last transaction, and not in packed history."""
    destroys = 'all later transactions'
    dry_run_help = 'only show how many transactions would be removed, and which no backup has'

    words: list[str] = argument(
        nargs='+', metavar='TID', help='0x…, tid:N, a UNIX timestamp or a time with its zone:'
        ' "2026-12-31 14:30 UTC", "2026-12-31 14:30 +01:00"; 0x0 removes everything')

    tid: int                            # the last one that stays

    def prepare(self) -> None:
        try:
            self.tid = tid_to_keep(' '.join(self.words))
        except ArgumentTypeError as error:
            raise Misused('truncate: %s' % error) from None
        self._check_clock()

    def _check_clock(self) -> None:
        if not is_id(self.words[0]):
            check_clock(self.cluster, self.cluster.describe(), self.tid)

    def risks(self) -> Iterator[Risk]:
        yield self._risk()

    def _risk(self) -> Risk:
        return Risk(lambda description: loss_of(self.cluster, description, self.tid),
                    'Remove them?')

    def preview(self) -> Output:
        description = self.cluster.describe()
        removal = survey(self.cluster, description, self.tid)
        lines = [removal.text()]
        warning = None
        if removal.number and (unsaved := unsaved_commits(description, self.tid)):
            warning = unsaved
            lines.append(warning)
        return Result({**removal.data(), 'warning': warning}, lines, indent=None)

    def run(self) -> Output:
        self._check_clock()             # a cluster that was still starting has named no gaps
        is_waiting = False
        while True:
            try:
                return self.cluster.ask(packets.Truncate(self.tid)).message
            except NotReady:
                if not self._may_wait_for_pack():
                    raise
            if not is_waiting:
                print('neoctl: waiting for the automatic pack to finish', file=sys.stderr)
                is_waiting = True
            time.sleep(AGAIN)
            # If there was nothing to remove before the wait, there may be something now.
            if not self.was_guarded:
                self.was_guarded = confirm(self, self._risk())

    def _may_wait_for_pack(self) -> bool:
        description = self.cluster.describe()
        if description.state != ClusterState.RUNNING or kept_history(description) is None:
            return False
        until = self.cluster.until
        return until is None or time.monotonic() < until


def check_clock(cluster: Connection, description: DescribeCluster.Answer, time: int) -> None:
    """Raise Nothing if a time means other transactions by the system's clock than by the tids."""
    from ZODB.utils import p64, u64
    readings = other_readings(description.clock_gaps, time, 0)
    if not readings:
        return
    with cluster.client(description) as storage:
        def first_after(tid: int) -> int:
            found = next(storage.iterator(p64(tid + 1)), None)
            return u64(found.tid) if found else MAX_TID
        for other, gap in readings.items():
            is_past_gap = first_after(gap.last) <= time
            if not is_past_gap and first_after(min(time, other)) <= max(time, other):
                raise Nothing(
                    'NEO cannot know the state at %s: tids were %s then. Give a tid instead: %#018x'
                    " if that time is from the server's clock, or %#018x if it is from"
                    " `neoctl log` or Zope's history"
                    % (utc(time_of(time)), difference(gap), other, time))


class Removal(NamedTuple):
    """The transactions after `kept`."""
    kept: int
    number: int
    first: int
    last: int
    has_more: bool                      # the count has stopped at its limit

    def text(self) -> str:
        if not self.number:
            where = ' after ' + tid_text(self.kept) if self.kept else ''
            return 'nothing would be removed: there is no transaction' + where
        amount = count(self.number, 'transaction')
        if self.has_more:
            amount = 'more than ' + amount
        return '%s would be removed, from %s to %s' % (
            amount, tid_text(self.first), tid_text(self.last))

    def data(self) -> Data:
        return {'transactions': self.number,
                'first_tid': '0x%016x' % self.first if self.number else None,
                'first_time': moment(self.first),
                'last_tid': '0x%016x' % self.last if self.number else None,
                'last_time': moment(self.last) if self.number else None}


def survey(cluster: Connection, description: DescribeCluster.Answer, tid: int,
           most: int | None = None) -> Removal:
    """Count the transactions after `tid`, up to `most`.

    Raises Nothing if the truncation would be refused, and NoAnswer.
    """
    from ZODB.utils import p64, u64
    packed = description.table.packed if description.table else 0
    if 0 < tid < packed:
        raise Nothing(PACKED % (tid_text(tid), tid_text(packed)))
    number = first = 0
    with cluster.client(description) as storage:
        oldest = next(storage.iterator(), None)
        if oldest is not None and 0 < tid < u64(oldest.tid):
            raise Nothing('%s is before the first transaction, %s: everything would be removed.'
                          ' To do that, run `neoctl truncate 0x0`'
                          % (tid_text(tid), tid_text(u64(oldest.tid))))
        for transaction in islice(storage.iterator(p64(tid + 1)), most):
            number += 1
            first = first or u64(transaction.tid)
    return Removal(tid, number, first, description.last_tid, number == most)


def loss_of(cluster: Connection, description: DescribeCluster.Answer, tid: int) -> str:
    """Describe what a truncation removes.  Return '' if the primary will remove nothing."""
    if knows_last_tid(description) and description.table:
        if 0 < tid < description.table.packed or tid >= description.last_tid:
            return ''
    removed = 'transactions after ' + tid_text(tid) if tid else 'data'
    text = 'all %s will be permanently removed.' % removed
    if description.last_tid:
        text += ' The last transaction is %s.' % tid_text(description.last_tid)
    if unsaved := unsaved_commits(description, tid):
        text += '\nWarning: %s.' % unsaved
    if not is_terminal():               # a script may be unable to reach the storages
        return text
    try:
        counted = survey(cluster, description, tid, COUNTED).text()
    except NoAnswer as error:
        counted = 'cannot count the transactions to remove: %s' % error
    copy = join(['neomigrate', '-s', master_addresses(description), '-d', 'before-truncate.fs',
                 '-b', 'before-truncate.blobs', '-c', description.cluster,
                 *as_options(cluster.tls)])
    return '%s\n%s\nTo be able to restore them, first make a copy:\n  %s' % (text, counted, copy)


def as_options(tls: dict[str, Any]) -> list[str]:
    options = []
    for name, file in tls.items():
        if file:
            options += ['--' + name.replace('_', '-'), file]
    return options
