"""How the commands that go through an admin node use the guard."""
import time

from ...cli.confirmation import Declined, guard, is_terminal
from ...cli.identity import portrait
from ...protocol.packets import DescribeCluster
from .command import ClusterCommand, Risk

CHANGED = 'the cluster has changed meanwhile, so nothing was done: check it, and repeat the command'


def confirm(command: ClusterCommand, risk: Risk) -> bool:
    """Without -y, guard the loss of this risk, and return whether there was one.

    The time that this takes is added to --timeout.  Raises Declined.
    """
    if command.yes:
        return False
    if risk.unasked == 'proceed' and not is_terminal():
        return False
    cluster = command.cluster
    started = time.monotonic()
    before = cluster.describe()
    loss = risk.loss(before)
    if loss:
        guard(command, before.cluster, loss, risk.question, risk.unasked, portrait(before))
    if cluster.admins.until is not None:
        cluster.admins.until += time.monotonic() - started
    if loss and _is_another_timeline(before, cluster.describe()):
        raise Declined(CHANGED)
    return bool(loss)


def _is_another_timeline(before: DescribeCluster.Answer, after: DescribeCluster.Answer) -> bool:
    if before.table is None or after.table is None:
        return False
    return (before.cluster_id, before.table.cuts) != (after.cluster_id, after.table.cuts)
