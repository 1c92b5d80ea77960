"""`neoctl set keep-history`."""
import sys
from collections.abc import Iterator
from itertools import islice
from typing import NamedTuple

from ..cli.confirmation import is_terminal
from ..cluster.formatting import count, printable
from ..cluster.ids import moment, time_of, utc
from ..cluster.table.policies import KEEP_HISTORY, POLICIES
from ..protocol.packets import DescribeCluster, PlanHistory, SetPolicy
from ..runtime.ask import NoAnswer
from .base.command import ClusterCommand, Output, Result, Risk
from .base.losses import COUNTED, kept_history
from .base.periods import Period, policy_argument

POLICY = POLICIES[KEEP_HISTORY]
NOT_SHORTER = 'nothing would be lost: that is not shorter than the current setting'


class Loss(NamedTuple):
    """The transactions that could no longer be undone."""
    number: int = 0
    last_tid: int = 0
    has_more: bool = False              # the count has stopped at its limit
    copies: tuple[str, ...] = ()        # how each backup and standby is affected


class SetKeepHistory(ClusterCommand):
    name = 'set keep-history'
    help = 'how long old revisions are kept before the cluster removes them; 0 keeps none'
    details = """Before it shortens that time or resumes a suspended policy, it shows what could no
        longer be undone, and how backups and standbys are affected."""
    destroys = 'old revisions, if the time is shortened'

    period: Period = policy_argument(KEEP_HISTORY)

    def risks(self) -> Iterator[Risk]:
        kept = POLICY.words(self.period.seconds)
        text = 'with keep-history %s, all older revisions will be removed' % kept
        description = self.cluster.describe()
        try:
            loss = self._count(description, COUNTED)
        except NoAnswer as error:
            if not self.yes and is_terminal():
                raise
            print('Cannot show what will be lost: %s' % printable(str(error)), file=sys.stderr)
            yield Risk(lambda _: text)
            return
        if loss is None:
            return
        sentences = ['%s%s.' % (line[0].upper(), line[1:]) for line in self._lines(loss)]
        print('\n'.join(sentences), file=sys.stderr if self.is_json else sys.stdout, flush=True)
        yield Risk(lambda _: text, 'Set keep-history to %s?' % kept,
                   'count down' if loss.number else 'proceed')

    def preview(self) -> Output:
        loss = self._count(self.cluster.describe(), None)
        lines = [NOT_SHORTER] if loss is None else self._lines(loss)
        loss = loss or Loss()
        data = {'transactions': loss.number,
                'last_time': moment(loss.last_tid),
                'last_tid': '0x%016x' % loss.last_tid if loss.number else None,
                'copies': list(loss.copies)}
        return Result(data, lines, indent=None)

    def run(self) -> Output:
        return self.cluster.ask(SetPolicy(KEEP_HISTORY, self.period.seconds)).message

    def _count(self, description: DescribeCluster.Answer, most: int | None) -> Loss | None:
        """Count up to `most`.  Return None if the period is not shortened.  Raises NoAnswer."""
        seconds = self.period.seconds
        current = kept_history(description)
        if seconds is None or current is not None and seconds >= current:
            return None
        plan = self.cluster.ask(PlanHistory(seconds))
        number = last_tid = 0
        with self.cluster.client(description) as storage:
            history = storage.internals.history
            affected = history.stored_metadata(history.table().packed + 1, plan.upto + 1)
            for metadata in islice(affected, most):
                number += 1
                last_tid = metadata.tid
        if number == most:
            return Loss(number, plan.upto, True, tuple(plan.copies))
        return Loss(number, last_tid, False, tuple(plan.copies))

    def _lines(self, loss: Loss) -> list[str]:
        if loss.number:
            amount = count(loss.number, 'transaction')
            if loss.has_more:
                amount = 'more than ' + amount
            lost = ('%s, up to %s, could no longer be undone, and the revisions that they replaced'
                    ' would be removed' % (amount, utc(time_of(loss.last_tid))))
        else:
            lost = 'no transaction is old enough to be affected now'
        if self.period.seconds:
            reach = 'reach back ' + POLICY.words(self.period.seconds)
        else:
            reach = 'not be available'
        copies = loss.copies or ['the cluster knows of no backup and no standby']
        return [lost, 'from then on, undo, truncation and historical reads would ' + reach,
                *map(printable, copies)]
