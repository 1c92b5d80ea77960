"""`neoctl check` and `set check-every`: comparing the copies of partitions."""
import re
from argparse import ArgumentTypeError
from collections.abc import Iterator
from typing import NamedTuple

from ..cli.tids import tid
from ..cluster.formatting import printable
from ..cluster.monitoring.health import AWAITED_RESTORE
from ..cluster.table.policies import CHECK_EVERY
from ..protocol import packets
from ..protocol.packets import DescribeCluster, SetPolicy
from ..protocol.types import MAX_TID, CheckedRow, Policies
from .base.arguments import argument, id_or_name, number
from .base.command import ClusterCommand, Misused, Output, Result, Risk
from .base.losses import table_of
from .base.periods import Period, policy_argument
from .blobs.check import check_buckets


class Selection(NamedTuple):
    """`[PARTITION]:[NODE]`"""
    partition: int | None
    node: str | None            # whose copy is the reference


EVERYTHING = Selection(None, None)


def _selection_or_tid(text: str) -> Selection | int:
    lacks_colon = re.fullmatch(r'[1-9]\d{0,2}', text)       # a partition, rather than a timestamp
    if re.match(r'tid:|\d{4}-|\d[^:]*$', text) and not lacks_colon:
        return tid(text)
    # Most times have colons too.  Unlike a selection, they do not begin with a partition.
    if re.search(r'\d{4}', text) and not re.fullmatch(r'[\d\s_+]*:\s*\S*\s*', text):
        return tid(text)
    partition, colon, node = text.partition(':')
    if not colon:
        raise ArgumentTypeError('%r is not [PARTITION]:[NODE]: `:` means all partitions, and `:S1`'
                                ' all those on S1' % text)
    return Selection(number(partition) if partition else None, id_or_name(node) if node else None)


class Check(ClusterCommand):
    name = 'check'
    help = ('compare the copies of partitions in the background, and repair those that differ from'
            ' the copy on NODE, or else from the majority. All transactions are compared, or those'
            ' from MIN_TID to MAX_TID. `check :` also runs `blobs check`')
    details = """`5:` is partition 5. `3:S2` is partition 3, with the copy on S2 as the reference,
        and `:S2` is all partitions on S2. Tids are written as for `truncate`. `print summary` shows
        the progress and the result. Refused while another manual check runs."""
    destroys = 'with NODE, the records that differ from its copy'

    words: list[Selection | int] = argument(
        nargs='*', type=_selection_or_tid, metavar='PARTITIONS', default=[EVERYTHING],
        help='[PARTITION]:[NODE]… [MIN_TID [MAX_TID]]; `:` means all partitions, and is the'
        ' default')

    selections: list[Selection]         # with the ids of their nodes
    first_tid = 0
    last_tid = MAX_TID

    def prepare(self) -> None:
        selections = [word for word in self.words if isinstance(word, Selection)]
        tids = [word for word in self.words if isinstance(word, int)]
        self.selections = [Selection(partition, node and self.node_id(node))
                           for partition, node in selections]
        if not selections or len(tids) > 2 or self.words != [*selections, *tids]:
            raise Misused('check: give [PARTITION]:[NODE]… [MIN_TID [MAX_TID]], in this order; `:`'
                          ' means all partitions')
        if tids:
            self.first_tid = tids[0]
        if len(tids) == 2:
            self.last_tid = tids[1]

    def risks(self) -> Iterator[Risk]:
        yield Risk(self._loss)

    def _loss(self, description: DescribeCluster.Answer) -> str:
        table_of(description)           # it refuses a cluster that has none
        nodes = sorted({selection.node for selection in self.selections if selection.node})
        if not nodes:
            return ''
        return 'records that differ from %s would be overwritten' % ', '.join(nodes)

    def run(self) -> Output:
        """Start the comparison of the copies, and check the buckets meanwhile."""
        description = self.cluster.describe()
        table = description.table
        rows = tuple(CheckedRow(*selection) for selection in self.selections)
        text = self.cluster.ask(packets.Check(rows, self.first_tid, self.last_tid)).message
        for problem in description.jobs:
            if problem.job == AWAITED_RESTORE:      # equal copies of nothing must not look fine
                text += '; ' + problem.text
        if table is None or not Policies.of(table.policies).blobs.buckets:
            return text
        if self.words != [EVERYTHING]:
            return Result({'message': text, 'blobs': None},
                          [text, 'the buckets were not checked: run `neoctl blobs check`'])
        if not self.is_json:
            print(printable(text), flush=True)
        result = check_buckets(self.cluster, contents=False)
        return result._replace(data={'message': text, 'blobs': result.data})


class SetCheckEvery(ClusterCommand):
    name = 'set check-every'
    help = 'how often all copies are read and compared, in the background'

    period: Period = policy_argument(CHECK_EVERY)

    def run(self) -> Output:
        return self.cluster.ask(SetPolicy(CHECK_EVERY, self.period.seconds)).message
