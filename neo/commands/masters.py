"""`neoctl set primary`, and the steps by which `add` and `drop` change the list of masters."""
import sys
import time
from collections.abc import Callable

from ..cli.progress import Line
from ..cluster.addresses import readable
from ..cluster.formatting import printable
from ..cluster.ids import LETTERS
from ..cluster.monitoring import summary
from ..cluster.monitoring.summary import Nothing
from ..cluster.table.partition_table import PartitionTable
from ..protocol import packets
from ..protocol.packets import ChangeMasters, DescribeCluster
from ..protocol.types import Address, NodeKind
from ..runtime.ask import TIMEOUT, NoAnswer, NotReady
from .base.arguments import NODE, argument, id_or_name
from .base.command import ClusterCommand, Output
from .base.waiting import FIRST, Awaited, wait

LONGEST = .5                    # seconds between two attempts
UNCHANGED = 'Nothing was changed'
UNFINISHED = ('The change may be incomplete: check `neoctl print node master`, and repeat the'
              ' command if needed')

Ask = Callable[[ChangeMasters], ChangeMasters.Answer]


class SetPrimary(ClusterCommand):
    name = 'set primary'
    help = 'make this master the primary. No commit fails'
    details = """Refused if the master is down, lacks `state` while other masters have one, or if
        too few voters are connected."""
    node_kinds = [NodeKind.MASTER]

    node: str = argument(type=id_or_name, metavar=NODE)

    def run(self) -> Output:
        id = self.node_id(self.node)
        if id[0] != LETTERS[NodeKind.MASTER]:
            raise Nothing('%s is not a master' % id)
        self.cluster.ask(packets.SetPrimary(id, True))
        return wait(self.cluster, Primary(id))


class Primary(Awaited):
    is_quick = True

    def __init__(self, id: str) -> None:
        self._id = id
        self.done = '%s is the primary' % id
        self.pending = 'check the result with `neoctl print primary`'

    def running_state(self, description: DescribeCluster.Answer,
                      table: PartitionTable) -> str | None:
        if description.primary == self._id:
            return None
        return 'waiting for %s to take over' % self._id


def names_master(text: str, description: DescribeCluster.Answer) -> bool:
    """Return whether the text is the id, the name or the address of a master."""
    if text[0] == LETTERS[NodeKind.MASTER] and text[1:].isdecimal():
        return True
    return any(text in (node.name, readable(node.address)) for node in description.nodes
               if node.kind == NodeKind.MASTER and node.address)


def address_of(text: str, description: DescribeCluster.Answer) -> Address:
    """Resolve a master's id, name or address.  Requests use the address, because they are
    repeated, and the id of a master without a state file may change.  Raises Nothing."""
    if summary.primary(description) is None:
        raise Nothing(description.reason)
    masters = {node.id: node.address for node in description.nodes
               if node.kind == NodeKind.MASTER and node.address is not None}
    for address in masters.values():
        if readable(address) == text:
            return address
    id = summary.id_of(text, description, [NodeKind.MASTER])
    if id not in masters:
        raise Nothing('there is no master %s: see `neoctl print node master`' % text)
    return masters[id]


def change(ask: Ask, request: ChangeMasters, until: float | None) -> ChangeMasters.Answer:
    """Check the change, print its warnings, and make it unless it is a dry run.  Give up at
    `until` on the monotonic clock; with None, once a step has been impossible for TIMEOUT."""
    plan = _step(ask, ChangeMasters(request.add, request.drop, True), until, UNCHANGED)
    for warning in plan.warnings:
        print('neoctl: warning: ' + printable(warning), file=sys.stderr)
    answer = plan
    while not (answer.done or request.dry_run):
        answer = _step(ask, request, until, UNFINISHED)
    return ChangeMasters.Answer(answer.message, answer.done, plan.warnings)


def _step(ask: Ask, request: ChangeMasters, until: float | None,
          outcome: str) -> ChangeMasters.Answer:
    line = Line(sys.stderr)
    pause = FIRST
    if until is None:
        until = time.monotonic() + TIMEOUT
    try:
        while True:
            try:
                return ask(request)
            except NotReady as error:
                if time.monotonic() + pause >= until:
                    raise NoAnswer('%s. %s' % (error, outcome)) from error
                line.status(printable(str(error)))
            time.sleep(pause)
            pause = min(LONGEST, 1.5 * pause)
    except KeyboardInterrupt:
        raise KeyboardInterrupt('interrupted. ' + outcome) from None
    finally:
        line.keep()
