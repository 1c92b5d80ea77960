"""When files are read ahead, and how long they stay in memory."""
from collections.abc import Iterator

from neo.backup.medium.read_ahead import BYTES, LEAD, ReadAhead
from neo.protocol.limits import MiB

from ..daemons import wait_for

SIZES = {'first': MiB, 'before': 8 * MiB, 'large': BYTES + MiB, 'after': 8 * MiB}


class Files:
    """`opened` lists the files whose reading has begun."""

    def __init__(self) -> None:
        self.opened: list[str] = []
        self.ahead = ReadAhead[str](self._pieces, ValueError)
        self.ahead.expect(SIZES.items)

    def _pieces(self, name: str, size: int) -> Iterator[bytes]:
        self.opened.append(name)
        for _ in range(size // MiB):
            yield bytes(MiB)

    def read(self, name: str) -> None:
        assert sum(map(len, self.ahead.read(name, SIZES[name]))) == SIZES[name]


def test_the_next_file_starts_near_the_end_of_a_large_one() -> None:
    files = Files()
    pieces = files.ahead.read('large', SIZES['large'])
    for _ in range((SIZES['large'] - LEAD) // MiB - 1):
        next(pieces)
    assert files.opened == ['large']
    next(pieces)
    wait_for(lambda: 'after' in files.opened, 'the next file')
    assert sum(map(len, pieces)) == LEAD
    files.read('after')
    assert files.opened == ['large', 'after']


def test_a_large_file_displaces_those_that_were_read_before() -> None:
    files = Files()
    for name in 'first', 'before', 'before':
        files.read(name)
    assert files.opened.count('before') == 1
    next(files.ahead.read('large', SIZES['large']))
    files.read('before')
    assert files.opened.count('before') == 2
