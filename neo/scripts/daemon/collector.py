"""The worker of an admin node: a client that runs one collection or one round of deletion, and
exits (see workers.py).

It reads its job as a line of JSON, and writes its reports as such lines.  Its input ends when the
admin node dies, and so does the worker."""
import json
import logging
import os
import sys
from contextlib import closing, suppress
from threading import Thread
from typing import Any

import msgpack

from ...client.tool_storages import WorkerStorage
from ...cluster.addresses import readable
from ...cluster.table.collecting import SWEEPER, WORKER
from ...jobs.bucket_deletion.worker import Sweeper
from ...jobs.collect_every.job import Job
from ...protocol.packets import Collect, CollectProgress, Sweep
from ...protocol.types import as_reason

NICE = 10                       # not the lowest priority: it holds locks while it deletes


def _send(packet: Any) -> None:
    os.write(1, json.dumps([packet.code, *packet.values()]).encode() + b'\n')


def _exit_with_parent() -> None:
    while os.read(0, 1024):
        pass
    os._exit(1)


def main() -> None:
    given = json.loads(sys.stdin.buffer.readline())
    with suppress(OSError):
        os.nice(NICE)
    Thread(target=_exit_with_parent, daemon=True).start()
    logging.basicConfig(format='%(message)s', level=logging.WARNING)
    frame = msgpack.unpackb(bytes.fromhex(given['job']), use_list=False)
    kind: Any = Sweep if frame[0] == Sweep.code else Collect
    job, masters = kind.from_frame(frame), [readable(address) for address in given['masters']]

    def report(text: str, count: int) -> None:
        _send(CollectProgress(job.key, as_reason(text), count))

    class JobStorage(WorkerStorage):
        client_name = SWEEPER if kind is Sweep else WORKER

    worker = Sweeper if kind is Sweep else Job
    with closing(JobStorage(masters, given['cluster'], cache_size=0, wait=False, slow_after=0,
                            **given['files'])) as storage:
        result = worker(storage.internals, job, report).carry_out()
    _send(kind.Answer(result))


if __name__ == '__main__':
    main()
