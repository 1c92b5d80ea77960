"""Memory use of each daemon over very many commits: `tools/bench --memory`.

One client keeps many transactions in flight, each changing one small object.  It is a bare client
core, without ZODB or threads, so that the daemons get most of the CPU.
"""
import json
import random
import time
from collections.abc import Generator
from typing import Any

from .peers import NEO, BenchError, family

from neo.client.core.client import Client
from neo.cluster.addresses import parse_list
from neo.protocol.checksum import checksum
from neo.protocol.types import Encoding, Record
from neo.runtime.daemon.meter import resident
from neo.runtime.driver import Driver
from neo.runtime.system import clock

AT_ONCE = 100               # transactions
REVISIONS = 2               # of an object, then a new one is made: caches are full after a fifth
SIZE = 200                  # bytes of one
METADATA = ' ', b'user', b'description', b''
Writer = Generator[Any, Any, None]      # yields operations, and receives their results


class Commits:

    def __init__(self, masters: str) -> None:
        self.done = self._begun = 0
        self._client = Client(random.Random(), 'bench', parse_list(masters), cache_size=0)
        self._driver = Driver(lambda level, message: None)
        self._driver.node = self._client
        self._client.start(clock.now())
        self._waiting: dict[Any, Writer] = {}

    def close(self) -> None:
        self._driver.close()

    def run(self, total: int) -> None:
        client, driver = self._client, self._driver
        for _ in range(AT_ONCE):
            self._go_on(self._write(total), None)
        while self._waiting:
            driver.act()
            driver.turn(driver.poll(driver.next()))
            while client.invalidations:
                client.delivered(client.invalidations.popleft().tid)
            while client.completed:
                operation = client.completed.pop()
                if operation in self._waiting:
                    self._go_on(self._waiting.pop(operation), operation)

    def _go_on(self, writer: Writer, operation: Any) -> None:
        while operation is None or operation.done:
            if operation is not None and operation.error is not None:
                raise BenchError('a commit has failed: %s' % operation.error)
            try:
                operation = writer.send(operation and operation.result)
            except StopIteration:
                return
        self._waiting[operation] = writer

    def _write(self, total: int) -> Writer:
        client = self._client
        while self._begun < total:
            count = min(REVISIONS, total - self._begun)
            self._begun += count
            oid, tid = (yield client.new_oid()), 0
            for _ in range(count):
                data = random.randbytes(SIZE)
                transaction = yield client.begin()
                yield client.store(transaction, Record(
                    oid, tid, None, int(Encoding.PLAIN), checksum(data), data, None))
                if (yield client.vote(transaction, METADATA)):
                    raise BenchError('object %#x has a conflict' % oid)
                tid = yield client.finish(transaction)
                self.done += 1


def memory(options: Any) -> None:
    found = []
    with NEO(options.profiler) as peer:
        daemons, commits = peer.processes(), Commits(peer.address)
        titles = ['commits', 'per second', *['%s (MB)' % daemon.name for daemon in daemons]]
        if not options.json:
            print('| %s |\n|%s' % (' | '.join(titles), '---|' * len(titles)))
        try:
            for tenth in range(11):
                before, began = commits.done, time.perf_counter()
                commits.run(options.memory * tenth // 10)
                row = [commits.done, round((commits.done - before) / (time.perf_counter() - began)),
                       *[round(sum(map(resident, family(daemon.pid))) / 1e6, 1)
                         for daemon in daemons]]
                found.append(dict(zip(titles, row)))
                if not options.json:
                    print('| %s |' % ' | '.join([f'{value:,}' for value in row]), flush=True)
        finally:
            commits.close()
    if options.json:
        print(json.dumps(found, indent=2))
