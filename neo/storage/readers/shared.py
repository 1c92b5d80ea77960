"""What a storage shares with its readers: changes, which it sends in order, and a few words of
memory, which take effect at once."""
from mmap import mmap
from typing import NamedTuple

from ...cluster.placement import Placement
from ...protocol.limits import MAX_READERS

# The storage writes these words.  It increments CHANGES after the others, and commits after that.
CHANGES = 0
GRANT = 1               # the number of the only Grant that is valid
HIDDEN_FROM = 2         # revisions from this tid on may not belong to the history
# Each reader counts the objects and bytes that it has sent, in two words and two cache lines.
COUNTS, PER_READER = 16, 16
SIZE = 8 * (COUNTS + PER_READER * MAX_READERS)


def words(memory: mmap | bytearray) -> memoryview:
    return memoryview(memory).cast('Q')


class Grant(NamedTuple):
    """The storage serves, and readers may read these partitions."""
    number: int
    id: str
    cluster: str
    cluster_id: bytes
    history: bytes
    term: int
    session: int
    placement: Placement
    readable: frozenset[int]


class Stopped(NamedTuple):
    """The storage has stopped serving, and has no clients any more."""


class Admitted(NamedTuple):
    """The storage has accepted this client's ordinary connection."""
    id: str
    identity: bytes


class Left(NamedTuple):
    """That connection has ended."""
    id: str


Change = Grant | Stopped | Admitted | Left
