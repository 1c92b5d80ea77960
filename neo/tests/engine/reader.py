"""A process that opens a snapshot source, and answers one line for each line of its input."""
import select
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import msgpack

from neo.protocol.checksum import checksum
from neo.protocol.types import MAX_ID
from neo.storage.engine import open_snapshot_reads


class Reader:

    def __init__(self, process: Any) -> None:
        self.process = process

    def ask(self, line: str) -> str:
        print(line, file=self.process.stdin, flush=True)
        return self.process.stdout.readline().strip()

    def last_tid(self, oid: int) -> int:
        return int(self.ask(str(oid)))

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


@contextmanager
def reader(engine: Any) -> Iterator[Reader]:
    with subprocess.Popen([sys.executable, '-m', __name__], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE, text=True) as process:
        try:
            started = Reader(process)
            assert started.ask(msgpack.packb(engine.snapshot_source()).hex()) == 'open'
            yield started
        finally:
            process.kill()


def read_until_input(reads: Any) -> int:
    """Return the last tid seen.  Every transaction writes objects 0 to 19."""
    last = 0
    while not select.select([sys.stdin], [], [], 0)[0]:
        rows = reads.small(list(range(20)) * 10, MAX_ID)
        tid, = {row[1] for row in rows}
        assert tid >= last and len(rows) == 200 and checksum(rows[0][4]) == rows[0][3]
        last = tid
    return last


def main() -> None:
    reads: Any = open_snapshot_reads(msgpack.unpackb(bytes.fromhex(input())))
    print('open', flush=True)
    for line in sys.stdin:
        if line == 'hang\n':            # as if it were suspended in the middle of a read
            reads._execute('BEGIN')
            print(len(reads.one(0, MAX_ID)), flush=True)
        elif line == 'loop\n':
            print('looping', flush=True)
            read_until_input(reads)
        else:
            print(max([row[1] for row in reads.one(int(line), MAX_ID)], default=0), flush=True)


if __name__ == '__main__':
    main()
