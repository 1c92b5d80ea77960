"""The metrics and health checks that a daemon serves on --http.  They are computed on request,
without contacting other nodes.  The rules of the health checks are in readiness.py."""
from argparse import Namespace
from collections.abc import Callable, Iterator
from functools import partial
from socket import gethostname
from typing import TYPE_CHECKING, cast

from ...admin.prometheus import head, histogram, values
from ...admin.web import METRICS, NOT_FOUND, OK, plain
from ...cluster.addresses import readable
from ...cluster.nodes.node import Node
from ...configuration.advertising import address_of
from ...protocol.types import NodeKind
from ...runtime.daemon.loop import Loop
from ...runtime.network.http import Answer, Page
from .readiness import why_not_ready, why_not_up_to_date

if TYPE_CHECKING:               # a daemon loads only its own role
    from ...master.node import Master
    from ...storage.node import Storage

Figures = Iterator[tuple[str, str, float]]      # name, help, value; a counter's ends with _total


def listen(options: Namespace, node: Node, loop: Loop) -> None:
    if options.http is not None:
        node.log('metrics on http://%s/metrics', serve(options, loop, partial(answer, node)))


def serve(options: Namespace, loop: Loop, answer: Callable[[str, dict[str, str]], Answer]) -> str:
    """Listen on --http, and return that address with the actual port."""
    # Trusted names of this machine: an attacker cannot have chosen them.
    names = {gethostname(), *[host for host, _ in (options.http, options.bind, *options.masters)],
             address_of(options)[0], *(options.http_hosts or ())}
    host, port = options.http
    return readable(loop.listen(host, port, partial(Page, answer=answer, hosts=names)))


def answer(node: Node, path: str, query: dict[str, str]) -> Answer:
    if path == '/metrics':
        return Answer(metrics(node), METRICS, OK)
    if path in ('/live', '/ready'):
        return Answer(*plain(why_not_ready(node) if path == '/ready' else None))
    is_storage = node.kind == NodeKind.STORAGE
    if path == '/up-to-date' and is_storage:
        return Answer(*plain(why_not_ready(node) or why_not_up_to_date(cast('Storage', node))))
    return Answer('available paths: /metrics, /live, /ready%s; the status page is on an admin'
                  ' node\n' % (', /up-to-date' if is_storage else ''), status=NOT_FOUND)


# -- metrics --------------------------------------------------------------------------------------
def metrics(node: Node) -> str:
    lines = [*head('neo_build_info', 'gauge', 'NEO version of this daemon'),
             *values('neo_build_info', [({'version': node.meter.release}, 1)])]
    own = (_of_master(cast('Master', node)) if node.kind == NodeKind.MASTER else
           _of_storage(cast('Storage', node)) if node.kind == NodeKind.STORAGE else ())
    for name, help, value in [*_of_process(node), *own]:
        lines += [*head(name, 'counter' if name.endswith('_total') else 'gauge', help),
                  *values(name, [({}, value)])]
    if node.kind == NodeKind.STORAGE:
        name = 'neo_storage_sync_duration_seconds'
        lines += [*head(name, 'histogram', 'Duration of database commits, including fsync'),
                  *histogram(name, {}, cast('Storage', node).stopwatch.syncs.pack())]
    return '\n'.join(lines) + '\n'


def _of_process(node: Node) -> Figures:
    meter = node.meter
    yield 'process_start_time_seconds', 'Start time of the process', round(meter.started, 3)
    yield 'process_cpu_seconds_total', 'CPU time used', round(meter.processor(), 3)
    yield 'process_resident_memory_bytes', 'Memory in use', meter.memory()
    yield 'neo_connections', 'Open connections to nodes and clients', len(node.peers)


def _of_master(node: 'Master') -> Figures:
    yield 'neo_ready', '1 if /ready returns 200', int(why_not_ready(node) is None)
    yield 'neo_master_primary', '1 if this master is the primary', int(node.serves)
    yield 'neo_master_term', 'Highest term that this master has promised', node.state.term
    yield 'neo_master_transactions', 'Transactions waiting to become durable', (
        len(node.serving.transactions.by_ttid) if node.serving else 0)


def _of_storage(node: 'Storage') -> Figures:
    yield 'neo_ready', '1 if /ready returns 200', int(why_not_ready(node) is None)
    yield 'neo_storage_readable_rows', 'Partitions with a readable copy', len(node.readable)
    yield 'neo_storage_transactions', 'Open transactions', len(node.transactions.by_ttid)
    yield 'neo_storage_contended_objects', 'Objects with a contended lock', len(
        node.transactions.locks.contended)
    yield 'neo_storage_readers', 'Running reader processes', (
        node.meter.readers.running() if node.meter.readers else 0)
    free, size = node.disk()
    if size is not None:
        yield 'neo_storage_disk_free_bytes', 'Disk space available for writing', free
        yield 'neo_storage_disk_size_bytes', 'Disk size', size
    if volume := node.space.seen and node.space.seen.volume:
        yield 'neo_storage_volume_free_bytes', 'Space available for large values', volume.free
        yield 'neo_storage_volume_size_bytes', 'Size of the volume for large values', volume.size
