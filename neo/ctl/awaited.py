"""What neoctl waits for after a command is accepted, judged from descriptions of the cluster."""
from typing import Any

from ..cluster.monitoring import summary
from ..cluster.monitoring.may_stop import why_not_stop
from ..cluster.table.partition_table import PartitionTable
from ..protocol.packets import DescribeCluster, Retire
from ..protocol.types import ClusterState, NodeState
from . import show


class Abandoned(Exception):
    """The awaited state will never be reached; the message says why."""


class Awaited:
    """`done` is printed at the end, `pending` if the operator stops waiting.  With `is_quick`, the
    wait has the timeout of a single request."""

    done = pending = ''
    is_quick = False

    def __init__(self, id: str) -> None:
        self.id = id

    def is_due(self, answer: Any) -> bool:
        """Return whether there is anything to wait for after this answer to the command."""
        return not isinstance(answer, Retire.Answer) or self.id in answer.leaving

    def state(self, description: DescribeCluster.Answer) -> str | None:
        """Describe the progress, or return None when done.  Raise Abandoned."""
        if description.state != ClusterState.RUNNING or description.table is None:
            return 'the cluster is %s: %s' % (summary.state_of(description), description.reason)
        return self._state(description, PartitionTable.unpack(description.table))

    def _state(self, description: DescribeCluster.Answer, table: PartitionTable) -> str | None:
        raise NotImplementedError


class Dropped(Awaited):

    def __init__(self, id: str) -> None:
        super().__init__(id)
        self.done = '%s is no longer part of the cluster' % id
        self.pending = ('%s is still being dropped, in the background. Check the progress with'
                        ' `neoctl print summary`. To keep it, run `neoctl drop --cancel %s`, then'
                        ' `neoctl tweak`' % (id, id))

    def _state(self, description: DescribeCluster.Answer, table: PartitionTable) -> str | None:
        states = {info.id: info.state for info in description.nodes}
        if states.get(self.id, NodeState.PENDING) == NodeState.PENDING:
            return None                 # a supervisor may have started it again
        if self.id not in table.leaving or self.id in table.drained:
            raise Abandoned('%s stays in the cluster: the drop was cancelled' % self.id)
        return 'dropping ' + copied(self.id, table, description)


class Drained(Awaited):

    def __init__(self, id: str) -> None:
        super().__init__(id)
        self.done = ('%s holds no partitions, and can be stopped. To remove it: neoctl drop %s. To'
                     ' use it again: neoctl drain --cancel %s, then neoctl tweak' % (id, id, id))
        self.pending = ('%s is still being drained, in the background. Check the progress with'
                        ' `neoctl print summary`. To keep its partitions, run `neoctl drain'
                        ' --cancel %s`, then `neoctl tweak`' % (id, id))

    def _state(self, description: DescribeCluster.Answer, table: PartitionTable) -> str | None:
        if self.id not in table.drained:
            raise Abandoned('%s is not drained: the drain was cancelled, or the storage was'
                        ' dropped' % self.id)
        return 'draining ' + copied(self.id, table, description) if table.rows_of(self.id) else None


class FreeToStop(Awaited):

    def __init__(self, id: str) -> None:
        super().__init__(id)
        self.done = '%s can be stopped' % id
        self.pending = '%s cannot be stopped yet: see `neoctl may-stop %s`' % (id, id)

    def _state(self, description: DescribeCluster.Answer, table: PartitionTable) -> str | None:
        if description.primary == self.id:
            return 'waiting for another master to take over'
        return why_not_stop(description, self.id)


class Primary(Awaited):

    is_quick = True

    def __init__(self, id: str) -> None:
        super().__init__(id)
        self.done = '%s is the primary' % id
        self.pending = 'check the result with `neoctl print primary`'

    def _state(self, description: DescribeCluster.Answer, table: PartitionTable) -> str | None:
        return None if description.primary == self.id else 'waiting for %s to take over' % self.id


def copied(id: str, table: PartitionTable, description: DescribeCluster.Answer) -> str:
    texts = [show.filling_text(found) for found in summary.filling(description)]
    # If the copies differ, nothing moves until the operator has chosen one.
    texts += [info.condition for info in description.nodes if info.id == id and info.condition]
    progress = '; '.join(texts)
    return '%s (%s)%s' % (id, show.count(len(table.rows_of(id)), 'partition'),
                          progress and ': ' + progress)
