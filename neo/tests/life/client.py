"""A client process, which changes a graph of objects until SIGTERM, whatever the cluster does.

    client MASTERS NAME CLIENT PAUSE RELINKS

Before each commit it appends an `Attempt` to CLIENT.attempts.  After the commit it appends the
attempt's name and its tid to CLIENT.commits.  load.py compares both with the model.
"""
import itertools
import pickle
import signal
import sys
import time
from contextlib import closing
from random import Random
from types import SimpleNamespace
from typing import Any, NamedTuple

import ZODB
from persistent.mapping import PersistentMapping
from transaction.interfaces import TransientError
from ZODB.blob import Blob
from ZODB.POSException import ConflictError, POSKeyError
from ZODB.utils import u64

from ...client.Storage import Storage
from ...protocol.limits import BLOB_CHUNK, WAIT_TIMEOUT
from .model import Objects, references
from .requests import Request, value_of

SMALL, LARGE = 20, 80           # nodes: the graph only grows below the first, never above the other
KEPT = 50                       # nodes that were cut off, and may be linked again
TIMEOUT = WAIT_TIMEOUT + 15     # seconds for an attempt: it waits for nodes, on a busy machine


class Attempt(NamedTuple):
    """`count_seen` is the counter in its snapshot.  `seen` is pickled to save memory."""

    name: str
    count_seen: int
    seen: bytes
    written: Objects


class Counter(PersistentMapping):  # type: ignore[misc]
    """Counts the commits of all clients, which meet here and resolve their conflicts."""

    def _p_resolveConflict(self, old: Any, committed: Any, new: Any) -> Any:
        new['data']['count'] += committed['data']['count'] - old['data']['count']
        return new


def create_graph(request: Request) -> None:
    root = request.get(0)
    request.put(root, 'graph', request.new(PersistentMapping(name='graph')))
    request.put(root, 'counter', request.new(Counter(name='counter', count=0)))


def read_graph(request: Request) -> list[Any]:
    """Load all nodes, and the records of their blobs."""
    nodes = {}
    pending = [request.get(0)['graph']]
    while pending:
        node = pending.pop()
        node._p_activate()
        if not isinstance(node, Blob) and node._p_oid not in nodes:
            nodes[node._p_oid] = request.get(u64(node._p_oid))
            pending += [item for item in node.values() if not isinstance(item, str)]
    return list(nodes.values())


def write_graph(request: Request) -> None:
    for node in read_graph(request):
        request.put(node, 'editor', request.name)


def _upload(request: Request, node: Any) -> None:
    """Replace the contents of a node's blob, or give it one."""
    name = node['name'] + '.blob'
    request.put(node, 'editor', request.name)
    if name not in node:
        request.put(node, name, request.new(Blob()))
    blob = request.get(u64(node[name]._p_oid))
    with blob.open('w') as file:
        file.write(name.encode() + b' ' + request.rnd.randbytes(BLOB_CHUNK))
    request.wrote(blob)
    request.wrote(node)


def _change(request: Request, nodes: list[Any], cut: list[int]) -> None:
    rnd = request.rnd
    node = rnd.choice(nodes)
    request.put(node, 'editor', request.name)
    links = sorted(references(value_of(node)))
    choice = rnd.random() * (1 if len(nodes) > SMALL else .4)
    if choice < .005:
        _upload(request, rnd.choice(nodes[:3]))
    elif choice < .4 and len(nodes) < LARGE:
        name = '%s.%d' % (request.name, len(request.written))
        request.put(node, name, request.new(PersistentMapping(name=name)))
    elif choice < .5 or (choice < .7 and cut):
        target = rnd.choice(nodes) if choice < .5 else request.get(cut.pop(rnd.randrange(len(cut))))
        request.put(target, 'editor', request.name)     # a conflict if a pack has deleted it
        request.put(node, target['name'], target)
    elif links:
        target = node.pop(rnd.choice(links))
        request.wrote(node)
        if not isinstance(target, Blob):
            cut.append(u64(target._p_oid))


def _prepare(request: Request, cut: list[int], relinks: bool) -> Attempt:
    # Not last: a request takes its tid from its last write, and a resolved object has none.
    counter = request.get(u64(request.get(0)['counter']._p_oid))
    count = counter['count']
    request.put(counter, 'count', count + 1)
    nodes = read_graph(request)
    for _ in range(request.rnd.randint(1, 3)):
        _change(request, nodes, cut)
        # A node that this request has created does not exist if it fails.
        cut[:] = [oid for oid in cut[-KEPT:] if relinks and oid not in request.created]
    if relinks:
        read_graph(request)             # a pack may have deleted a part of what was linked again
    return Attempt(request.name, count, pickle.dumps(request.seen), request.written)


def main() -> None:
    masters, cluster, client, pause, relinks = sys.argv[1:]
    signals = []
    signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))
    # The other participant of its transactions only notes their tids.
    storage = Storage(masters, cluster, retry_after_vote=True)
    site: Any = SimpleNamespace(db=ZODB.DB(storage), upstream=None, head=None, oids=set())
    rnd = Random(client)
    cut: list[int] = []
    # A pack may delete what is about to be linked again, and may outlive a snapshot.
    expected = (TransientError, POSKeyError) if relinks == 'True' else (TransientError,)
    with open(client + '.attempts', 'ab') as attempts, open(client + '.commits', 'a') as commits:
        for number in itertools.takewhile(lambda _: not signals, itertools.count()):
            time.sleep(float(pause))
            began = time.monotonic()
            try:
                with closing(Request(site, '%s-%d' % (client, number), rnd)) as request:
                    pickle.dump(_prepare(request, cut, relinks == 'True'), attempts)
                    attempts.flush()
                    request.commit()
                print(request.name, request.tid, file=commits, flush=True)
            except expected as error:
                if not isinstance(error, ConflictError):
                    print('retry after %.1f s: %r' % (time.monotonic() - began, error), flush=True)
            assert time.monotonic() - began < TIMEOUT, 'an attempt has taken too long'
    site.db.close()
