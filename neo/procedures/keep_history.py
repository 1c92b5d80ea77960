"""`neoctl set keep-history`: the preview of what would be lost, and the confirmation."""
import sys
from collections.abc import Iterator
from itertools import islice
from typing import Any

from ..cluster.formatting import printable
from ..cluster.ids import moment, time_of, utc
from ..cluster.table.policies import KEEP_HISTORY, POLICIES
from ..ctl.losses import kept_history
from ..ctl.show import count
from ..protocol.packets import DescribeCluster, PlanHistory
from ..runtime.ask import NoAnswer
from .call import Call, Result, Risk
from .client_connection import connected
from .confirmation import is_terminal
from .truncation import COUNTED

POLICY = POLICIES[KEEP_HISTORY]


class Loss:
    """What a shorter keep-history removes: `number` transactions (counted up to `most`), the last
    of which is `last`, can no longer be undone.  Raises NoAnswer."""

    def __init__(self, call: Call, description: DescribeCluster.Answer, most: int | None) -> None:
        self._seconds, self._most = call.options.seconds, most
        self.number = self.last = 0
        self.copies: tuple[str, ...] = ()
        kept = kept_history(description)
        self.is_shorter = self._seconds is not None and (kept is None or self._seconds < kept)
        if self.is_shorter:
            plan = call.ask(PlanHistory(self._seconds))
            self.upto, self.copies = plan.upto, tuple(plan.copies)
            with connected(description, call.options.timeout, call.tls) as storage:
                history = storage.internals.history
                for metadata in islice(history.stored_metadata(
                        history.table().packed + 1, self.upto + 1), most):
                    self.number, self.last = self.number + 1, metadata.tid

    def lines(self) -> list[str]:
        if not self.is_shorter:
            return ['nothing would be lost: that is not shorter than the current setting']
        more = self.number == self._most
        lost = 'no transaction is old enough to be affected now' if not self.number else (
            '%s%s, up to %s, could no longer be undone, and the revisions that they replaced would'
            ' be removed' % ('more than ' * more, count(self.number, 'transaction'),
                             utc(time_of(self.upto if more else self.last))))
        return [lost, 'from then on, undo, truncation and historical reads would %s' % (
            'reach back ' + POLICY.words(self._seconds) if self._seconds else 'not be available'),
            *map(printable, self.copies or ['the cluster knows of no backup and no standby'])]

    def data(self) -> dict[str, Any]:
        return {'transactions': self.number, 'last_time': moment(self.last),
                'last_tid': '0x%016x' % self.last if self.number else None,
                'copies': list(self.copies)}


def preview(call: Call) -> Result:
    loss = Loss(call, call.describe(), None)
    return Result(loss.data(), loss.lines(), indent=None)


def survey(call: Call) -> Iterator[Risk]:
    options = call.options
    if options.dry_run:
        return
    kept = POLICY.words(options.seconds)
    text = 'with keep-history %s, all older revisions will be removed' % kept
    description = call.describe()
    try:
        loss = Loss(call, description, COUNTED)
    except NoAnswer as error:
        if not options.yes and is_terminal():
            raise
        print('Cannot show what will be lost: %s' % printable(str(error)), file=sys.stderr)
        yield Risk(lambda _: text)
        return
    if loss.is_shorter:
        print('\n'.join(['%s%s.' % (line[0].upper(), line[1:]) for line in loss.lines()]),
              file=sys.stderr if call.is_json else sys.stdout, flush=True)
        yield Risk(lambda _: text, 'Set keep-history to %s?' % kept,
                   'count down' if loss.number else 'proceed')
