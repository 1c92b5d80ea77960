"""`neoctl truncate`: the preview of what would be removed, and the confirmation."""
import sys
import time
from functools import partial
from itertools import islice
from shlex import join
from typing import Any

from ZODB.utils import p64, u64

from ..client.tool_storages import WorkerStorage
from ..cluster.ids import moment, tid_text
from ..cluster.table.timelines import PACKED
from ..ctl.losses import bypassed_copy, kept_history
from ..ctl.show import Nothing, count
from ..protocol.packets import DescribeCluster
from ..protocol.types import ClusterState
from ..runtime.ask import NoAnswer, NotReady
from .call import Call, Result, Risk
from .client_connection import connected, masters
from .confirmation import is_terminal
from .consent import confirm

AGAIN = .5                      # seconds between two attempts during an automatic pack
COUNTED = 100_000               # limit before a confirmation: the operator is waiting


class Survey:
    """What a truncation to `tid` removes: `number` transactions (counted up to `most`), from
    `first` to `last`.  Raises Nothing if the truncation would be refused, and NoAnswer.  `tls`
    holds further arguments for Storage."""

    def __init__(self, description: DescribeCluster.Answer, tid: int, timeout: float,
                 tls: dict[str, Any], most: int | None = None) -> None:
        self.tid, self.most = tid, most
        self.number, self.first, self.last = 0, 0, description.last_tid
        packed = description.table.packed if description.table else 0
        if 0 < tid < packed:
            raise Nothing(PACKED % (tid_text(tid), tid_text(packed)))
        with connected(description, timeout, tls) as storage:
            self._count(storage)

    def _count(self, storage: WorkerStorage) -> None:
        oldest = next(storage.iterator(), None)
        if oldest is not None and 0 < self.tid < u64(oldest.tid):
            raise Nothing('%s is before the first transaction, %s: everything would be removed.'
                          ' To do that, run `neoctl truncate 0x0`' % (
                              tid_text(self.tid), tid_text(u64(oldest.tid))))
        for transaction in islice(storage.iterator(p64(self.tid + 1)), self.most):
            self.number += 1
            self.first = self.first or u64(transaction.tid)

    def lines(self) -> list[str]:
        if not self.number:
            return ['nothing would be removed: there is no transaction' + (
                ' after ' + tid_text(self.tid) if self.tid else '')]
        return ['%s would be removed, from %s to %s' % (
            self.amount(), tid_text(self.first), tid_text(self.last))]

    def amount(self) -> str:
        more = 'more than ' if self.number == self.most else ''
        return more + count(self.number, 'transaction')

    def data(self) -> dict[str, Any]:
        return {'transactions': self.number,
                'first_tid': '0x%016x' % self.first if self.number else None,
                'first_time': moment(self.first),
                'last_tid': '0x%016x' % self.last if self.number else None,
                'last_time': moment(self.last) if self.number else None}


def as_options(tls: dict[str, Any]) -> list[str]:
    return [part for name, file in tls.items() if file
            for part in ('--' + name.replace('_', '-'), file)]


def loss_of(description: DescribeCluster.Answer, tid: int, timeout: float,
            tls: dict[str, Any]) -> str:
    """Describe what a truncation removes.  Return '' if the primary will remove nothing."""
    # Unless the primary has answered, `protocols` is empty, and `last_tid` is 0.
    if description.state == ClusterState.RUNNING and description.protocols and description.table:
        if 0 < tid < description.table.packed or tid >= description.last_tid:
            return ''
    text = 'all %s will be permanently removed.' % (
        'transactions after ' + tid_text(tid) if tid else 'data')
    if description.last_tid:
        text += ' The last transaction is %s.' % tid_text(description.last_tid)
    if bypassed := bypassed_copy(description):
        text += ' Also, %s.' % bypassed
    if not is_terminal():               # a script may be unable to reach the storages
        return text
    try:
        found = Survey(description, tid, timeout, tls, COUNTED).lines()[0]
    except NoAnswer as error:
        found = 'cannot count the transactions to remove: %s' % error
    return '%s\n%s\nTo be able to restore them, first make a copy:\n  %s' % (text, found, join([
        'neomigrate', '-s', masters(description), '-d', 'before-truncate.fs', '-b',
        'before-truncate.blobs', '-c', description.cluster, *as_options(tls)]))


def survey(call: Call) -> list[Risk]:
    if call.options.yes or call.options.dry_run:    # the question is left out
        if endangered := bypassed_copy(call.describe()):
            print('neoctl: ' + endangered, file=sys.stderr)
    loss = partial(loss_of, tid=call.command.request.tid, timeout=call.options.timeout,
                   tls=call.tls)
    return [Risk(loss, 'Remove them?')]


def preview(call: Call) -> Result:
    found = Survey(call.describe(), call.command.request.tid, call.options.timeout, call.tls)
    return Result(found.data(), found.lines(), indent=None)


def truncate(call: Call) -> str:
    """Wait for an automatic pack: if there was nothing to remove before, there may be something
    afterwards.  Raises Declined."""
    answers, waits = call.ask, False
    while True:
        try:
            return answers(call.command.request).message
        except NotReady:
            description = answers(DescribeCluster())
            if (description.state != ClusterState.RUNNING or kept_history(description) is None
                    or answers.until is not None and time.monotonic() >= answers.until):
                raise
        if not waits:
            print('neoctl: waiting for the automatic pack to finish', file=sys.stderr)
            waits = True
        time.sleep(AGAIN)
        if not call.is_confirmed:
            call.is_confirmed = confirm(call.options, answers, *survey(call)[0])
