"""`neoctl test-alert`: sends a test through the channels of running admin nodes."""
import os
import time
from collections.abc import Collection

from ..cluster.addresses import readable
from ..cluster.monitoring import summary
from ..cluster.monitoring.machines import machine_names
from ..cluster.monitoring.summary import Data
from ..protocol.packets import DescribeCluster, SendTestAlert
from ..protocol.types import Delivery, NodeKind
from ..runtime.ask import NoAnswer
from .base.admins import Admins
from .base.command import ClusterCommand, Output, Result

POLL = .2                       # seconds between requests for the results
LONGEST = 180.0                 # seconds to wait for them, unless --timeout is given


class AlertTest(ClusterCommand):
    name = 'test-alert'
    help = 'send a test through every alert channel, and exit with 1 if one fails or none is set'
    details = """Each admin node whose address `neoctl` is given sends the test with its own
        settings and environment, even while the cluster is down. The output names the admin nodes
        that were not tested. Each channel gets one attempt, and a refused recipient is a failure.

        A failure is also a warning in the status, until a later alert or test gets through that
        channel."""
    read_only = True            # otherwise it would need a primary, to identify the cluster

    def run(self) -> Output:
        results: list[Data] = []
        tested: set[str | None] = set()
        description = None
        for address, admin in self.cluster.admins.separately().items():
            try:
                answer = _test(admin)
            except NoAnswer as error:
                results.append({'admin': readable(address), 'channel': None, 'error': str(error)})
                continue
            tested.add(answer.id)
            results += [_result(answer.sender, delivery) for delivery in answer.deliveries]
            description = description or _listing(admin)
        lines = [_line(result) for result in results]
        untested = _untested(description, tested) if description else None
        if untested is None and tested:
            lines.append('not tested: any other admin nodes, which only a running cluster can list')
        for name in untested or ():
            lines.append('not tested: %s. Run `neoctl test-alert` there' % name)
        has_failed = any(result['error'] for result in results)
        return Result({'results': results, 'untested': untested}, lines, int(has_failed))


def _test(admin: Admins) -> SendTestAlert.Answer:
    """Return the results, once all channels have finished or the time is over."""
    request = SendTestAlert(os.urandom(16))
    until = admin.until or time.monotonic() + LONGEST
    while True:
        answer: SendTestAlert.Answer = admin(request)
        if all(delivery.has_ended for delivery in answer.deliveries) or time.monotonic() > until:
            return answer
        time.sleep(POLL)


def _listing(admin: Admins) -> DescribeCluster.Answer | None:
    """Return a description that has all admin nodes, if this one can give it."""
    try:
        description: DescribeCluster.Answer = admin(DescribeCluster())
    except NoAnswer:
        return None
    return description if summary.primary(description) else None


def _untested(description: DescribeCluster.Answer, tested: Collection[str | None]) -> list[str]:
    names = machine_names(description.nodes)
    return ['%s on %s' % (node.id, names[node.id]) for node in description.nodes
            if node.kind == NodeKind.ADMIN and node.id not in tested]


def _result(sender: str, delivery: Delivery) -> Data:
    error = delivery.failure if delivery.has_ended else 'no result within the time limit'
    return {'admin': sender, 'channel': delivery.channel, 'error': error or None}


def _line(result: Data) -> str:
    if result['channel'] is None:
        return 'admin node at %(admin)s: FAILED: %(error)s' % result
    if result['error']:
        return '%(channel)s from %(admin)s: FAILED: %(error)s' % result
    return '%(channel)s from %(admin)s: sent' % result
