"""`neoctl set replicas`, `rebuild-after` and `bypass-slow`: how many copies the cluster keeps."""
from collections.abc import Iterator

from ..cluster.table.floor import FLOOR
from ..cluster.table.policies import REBUILD_AFTER
from ..protocol import packets
from ..protocol.packets import DescribeCluster, SetPolicy
from .base.arguments import argument, boolean, number
from .base.command import ClusterCommand, Output, Risk
from .base.losses import table_of
from .base.periods import Period, policy_argument


class SetReplicas(ClusterCommand):
    name = 'set replicas'
    help = ('the number of extra copies of each partition; run `tweak` afterwards to create or'
            ' remove copies')
    details = """N is at most 15, and the cluster needs more than N storages."""
    destroys = 'copies, if the number is lowered'

    replicas: int = argument(type=number, metavar='N')

    def risks(self) -> Iterator[Risk]:
        yield Risk(self._loss)

    def _loss(self, description: DescribeCluster.Answer) -> str:
        current = table_of(description).replicas
        if self.replicas >= current:
            return ''
        text = 'the next tweak would remove %d of the %d copies of each partition' % (
            current - self.replicas, current + 1)
        if self.replicas < FLOOR <= current:
            text = 'commits would no longer wait for a second copy, and ' + text
        return text

    def run(self) -> Output:
        return self.cluster.ask(packets.SetReplicas(self.replicas)).message


class SetRebuildAfter(ClusterCommand):
    name = 'set rebuild-after'
    help = 'how long a storage may stay away before its copies are rebuilt on others'

    period: Period = policy_argument(REBUILD_AFTER)

    def run(self) -> Output:
        return self.cluster.ask(SetPolicy(REBUILD_AFTER, self.period.seconds)).message


class SetBypassSlow(ClusterCommand):
    name = 'set bypass-slow'
    help = ('whether the cluster continues without a slow or flapping machine, and so with one copy'
            ' fewer, or only warns')

    is_on: bool = argument(type=boolean, metavar='true|false')

    def run(self) -> Output:
        return self.cluster.ask(packets.SetBypassSlow(self.is_on)).message
