"""How the commands that go through an admin node use the guard."""
import sys
import time
from argparse import Namespace
from collections.abc import Callable

from ..cluster.durations import period_words
from ..protocol.packets import DescribeCluster
from .admin_connection import Admins
from .confirmation import UNCHANGED, Declined, Unasked, confirmed, guard, is_terminal
from .identity import portrait

CHANGED = 'the cluster has changed meanwhile, so nothing was done: check it, and repeat the command'


def confirm(options: Namespace, answers: Admins, survey: Callable[[DescribeCluster.Answer], str],
            question: str | None = None, unasked: Unasked = 'count down') -> bool:
    """Without -y and -n, guard the loss that `survey` describes, and return whether there was one.
    The time that this takes is added to --timeout.  Raises Declined."""
    if options.yes or options.dry_run or unasked == 'proceed' and not is_terminal():
        return False
    started = time.monotonic()
    before = answers(DescribeCluster())
    if loss := survey(before):
        guard(options, before.cluster, loss, question, unasked, portrait(before))
    if answers.until is not None:
        answers.until += time.monotonic() - started
    if loss and _is_another_timeline(before, answers(DescribeCluster())):
        raise Declined(CHANGED)
    return bool(loss)


def _is_another_timeline(before: DescribeCluster.Answer, after: DescribeCluster.Answer) -> bool:
    if before.table is None or after.table is None:
        return False
    return (before.cluster_id, before.table.cuts) != (after.cluster_id, after.table.cuts)


def confirm_minutes(options: Namespace) -> None:
    """Warn about a duration that may be meant as months.  On a terminal, ask; raises Declined."""
    if getattr(options, 'ambiguity', None) is None:
        return
    print('neoctl: ' + options.ambiguity, file=sys.stderr)
    asks = not (options.yes or options.dry_run) and is_terminal()
    if asks and not confirmed('Do you mean %s?' % period_words(options.seconds)):
        raise Declined(UNCHANGED)
