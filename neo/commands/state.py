"""`neoctl print node`, `pt`, `cluster`, `primary` and `ids`: one aspect of the cluster each."""
from typing import Any

from ..cli.tables import aligned, with_dashes
from ..cluster.ids import LETTERS
from ..cluster.monitoring import summary
from ..cluster.monitoring.summary import Data, Nothing
from ..protocol.packets import DescribeCluster
from ..protocol.types import NodeKind
from .base.arguments import NODE, argument, id_or_name, number
from .base.command import Print

KINDS = [kind.name.lower() for kind in LETTERS]


class PrintNode(Print):
    name = 'print node'
    help = ('one line per node: id | kind | address | state | name | topology | database |'
            ' condition')

    kind_name: str | None = argument(nargs='?', metavar='TYPE', type=str.lower, choices=KINDS,
                                     help=' or '.join(KINDS))

    @property
    def kind(self) -> NodeKind | None:
        return NodeKind[self.kind_name.upper()] if self.kind_name else None

    def data(self, description: DescribeCluster.Answer) -> Any:
        return summary.nodes(description, self.kind)

    def lines(self, description: DescribeCluster.Answer) -> list[str]:
        return node_lines(description, self.kind)


def node_lines(description: DescribeCluster.Answer, kind: NodeKind | None = None) -> list[str]:
    rows = []
    for node in summary.nodes(description, kind):
        cells = [node['id'], node['kind'], node['address'], node['state'], node['name'],
                 _topology(node), node['database'], node['condition']]
        rows.append(with_dashes(cells))
    return aligned(rows)


def _topology(node: Data) -> str | None:
    """Return the label of the node's machine, unless that is the host of its address."""
    host = (node['address'] or '').rpartition(':')[0].strip('[]')
    return None if node['topology'] == host else node['topology']


class PrintPt(Print):
    name = 'print pt'
    help = ('the partition table, one line per storage: U up to date, O out of date, F feeding,'
            ' C corrupted')

    first: int = argument(nargs='?', type=number, metavar='MIN', default=0, help='first partition')
    last: int | None = argument(nargs='?', type=number, metavar='MAX', help='last partition')
    node: str | None = argument(nargs='?', type=id_or_name, metavar=NODE, help='this storage only')

    def prepare(self) -> None:
        if self.node is not None:
            self.node = self.node_id(self.node)

    def data(self, description: DescribeCluster.Answer) -> Any:
        return summary.pt(description, self.first, self.last, self.node)

    def lines(self, description: DescribeCluster.Answer) -> list[str]:
        table = self.data(description)
        width = max(len(storage['id']) for storage in table['storages'])
        lines = ['# ptid: %(ptid)d, replicas: %(replicas)d' % table]
        for storage in table['storages']:
            initial = storage['state'][0]
            lines.append('%s %s %s' % (storage['id'].ljust(width), initial, storage['cells']))
        return lines


class PrintCluster(Print):
    name = 'print cluster'
    help = 'the state of the cluster'

    def data(self, description: DescribeCluster.Answer) -> Any:
        return summary.cluster(description)

    def lines(self, description: DescribeCluster.Answer) -> list[str]:
        return [summary.state_of(description)]


class PrintPrimary(Print):
    name = 'print primary'
    help = 'the id of the primary master'

    def data(self, description: DescribeCluster.Answer) -> Any:
        return summary.primary(description)

    def lines(self, description: DescribeCluster.Answer) -> list[str]:
        primary = summary.primary(description)
        if primary is None:
            raise Nothing('there is no primary master: the cluster is RECOVERING, %s'
                          % description.reason)
        return [primary]


class PrintIds(Print):
    name = 'print ids'
    help = 'the last oid and the last tid'

    def data(self, description: DescribeCluster.Answer) -> Any:
        return summary.ids(description)

    def lines(self, description: DescribeCluster.Answer) -> list[str]:
        ids = summary.ids(description)
        if time := ids.pop('last_time'):
            ids['last_tid'] += ' (%s)' % time
        return ['%s = %s' % (name, '-' if value is None else value) for name, value in ids.items()]
