"""The surveys of neoctl that only ask the admin node what would be lost."""
import sys
from argparse import Namespace
from collections.abc import Callable, Iterator
from typing import Any

from ..cluster.formatting import printable
from ..cluster.table.partition_table import PartitionTable
from ..ctl.losses import table_of
from ..protocol.packets import DescribeCluster, PlanFollowing, PlanForcedStart
from ..protocol.types import ClusterState
from .call import Call, Risk
from .confirmation import Unasked
from .waiting import answer_when_ready


def described(loss: Callable[[Namespace, PartitionTable], Iterator[str]]
              ) -> Callable[[Call], list[Risk]]:
    """Return the survey for a function of `ctl.losses`."""
    return lambda call: [Risk(lambda found: '; '.join(loss(call.options, table_of(found))))]


def planned(call: Call, dry_run: Any, question: str, unasked: Unasked = 'count down') -> Risk:
    """Return the risk that the primary describes in its answer to the request `dry_run`."""
    def loss(description: DescribeCluster.Answer) -> str:
        plan = answer_when_ready(call.ask, dry_run)
        return plan.message if plan.changes else ''
    return Risk(loss, question, unasked)


def forced_start(call: Call) -> Iterator[Risk]:
    """Nodes may come and go during the wait.  The operator must have seen the latest loss."""
    shown = ''
    risk = Risk(lambda _: shown, 'Start without the missing nodes?')
    while call.options.force and (loss := call.ask(PlanForcedStart()).message) != shown:
        shown = loss
        yield risk
        if call.options.yes:
            print('neoctl: ' + printable(loss), file=sys.stderr)
            return
        call.found = call.describe().state
        if call.found == ClusterState.RUNNING:
            return


def following(call: Call) -> Iterator[Risk]:
    def loss(description: DescribeCluster.Answer) -> str:
        plan = call.ask(PlanFollowing(refuses_drill=call.command.request.refuses_drill))
        return plan.message if plan.removes else ''
    if call.command.request.state == ClusterState.STARTING_BACKUP:
        yield Risk(loss, 'Remove the transactions that only this cluster has?')


def preview_following(call: Call) -> str:
    return call.ask(PlanFollowing(refuses_drill=call.command.request.refuses_drill)).message
