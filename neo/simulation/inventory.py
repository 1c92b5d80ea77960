"""The workload of the two-site simulation.

Each transaction records in object 0 the content of all other objects and chunks.  Any reader can
therefore verify that it sees a consistent past state, whatever was packed or truncated since.
"""
from collections.abc import Generator
from random import Random
from typing import Any

from msgpack import packb, unpackb

from ..client.exception import NoObject, NoRevision
from ..protocol.checksum import NO_DATA, record_checksum
from ..protocol.types import CHUNKS, Encoding, Record
from .application import load

Thread = Generator[Any, Any, Any]
Content = dict[int, tuple[int, bytes | None]]       # oid -> (tid, data); None: it was deleted
MOST_OBJECTS = 12
SIZE = 8                        # of their data; longer data is a blob record (blobs.py)


class Inventory:

    name: str
    world: Any
    _rnd: Random
    collections: set[int]       # tids of the workers at both sites, which do not write object 0
    unlinks = False             # whether it leaves garbage

    @property
    def application(self) -> Any:
        raise NotImplementedError

    @property
    def client(self) -> Any:
        return self.application.client

    @property
    def past(self) -> Any:
        """Return a value that stays the same as long as what was read stays true."""
        return self.client.past

    def _load(self, oid: int, before: int) -> Thread:
        try:
            return (yield from load(self.application, oid, before))
        except (NoObject, NoRevision):
            return None

    def _content(self, before: int) -> Thread:
        root = yield from self._load(0, before)
        listed = unpackb(root.data) if root else ()
        return root, {oid: (tid or root.tid, data) for oid, tid, data in listed}

    def collectable(self, packed: int, most: int) -> Thread:
        """Return how far a pack may collect.  Like a real one, it removes no chunk that was still
        referenced after its pack time."""
        before, deletes = most + 1, False
        while True:
            root, content = yield from self._content(before)
            if not root or root.tid <= packed:
                return most if root and not deletes else packed
            before = root.tid
            if deletes:
                most = before
            deletes = any(oid >= CHUNKS and entry == (before, None)
                          for oid, entry in content.items())

    def verify(self) -> Thread:
        client = self.client
        yield client.sync()
        last, past = client.heard, self.past
        root, content = yield from self._content(last + 1)
        wrong = [] if (root.tid if root else 0) == last or last in self.collections else [0]
        for oid, (tid, data) in content.items():
            if oid >= CHUNKS and data is None:
                continue                # unreachable, but a standby may still have it
            found = yield from self._load(oid, last + 1)
            if (found and (found.tid, found.data)) != (data and (tid, data)):
                wrong.append(oid)
        yield client.sync()
        if past == self.past and last >= max(client.table.packed,
                                               client.table.last_pack.collected):
            self.world.counts['states seen' + ' in a follower' * client.table.follows] += 1
            self.world.counts['states seen while later ones are not whole'] += (
                client.table.whole is not None)
            if wrong:
                self.world.violation('site %s shows no whole state at %#x: objects %s' % (
                    self.name, last, wrong))

    def _changes(self, content: Content) -> Thread:
        rnd = self._rnd
        objects = [oid for oid in content if oid < CHUNKS]
        if self.unlinks and objects and rnd.random() < .1:
            del content[rnd.choice(objects)]
        alive = [oid for oid, (_, data) in content.items() if data]
        changes: dict[int, bytes | None] = {}
        for oid in rnd.sample(alive, min(len(alive), rnd.randint(0, 2))):
            goes = len(alive) > MOST_OBJECTS or rnd.random() < .1
            if goes and self.unlinks and oid >= CHUNKS:
                del content[oid]        # a worker deletes it, once no kept revision refers to it
            elif goes or oid < CHUNKS:
                changes[oid] = None if goes else rnd.randbytes(SIZE)
        for _ in range(rnd.randint(0, 2)):
            oid = yield self.client.new_oid()
            changes[oid + CHUNKS * (rnd.random() < .4)] = rnd.randbytes(SIZE)
        return changes


def records_of(root: Any, content: Content, changes: dict[int, bytes | None]) -> list[Record]:
    """Return the records of a transaction with these changes, object 0 included."""
    gone = [oid for oid, (_, data) in content.items() if data is None][:-3]
    changed = {**content, **{oid: (0, data) for oid, data in changes.items()}}
    return [*[record_of(oid, content.get(oid, (0,))[0], data) for oid, data in changes.items()],
            record_of(0, root.tid if root else 0,
                    packb([(oid, *entry) for oid, entry in changed.items() if oid not in gone]))]


def store(client: Any, transaction: Any, record: Record) -> Any:
    is_chunk = record.encoding == Encoding.CHUNK
    return (client.store_chunk if is_chunk else client.store)(transaction, record)


def record_of(oid: int, base: int, data: bytes | None) -> Record:
    encoding = (Encoding.PLAIN if oid < CHUNKS else Encoding.CHUNK if data else Encoding.COLLECTED)
    if oid and data and len(data) > SIZE:
        encoding = Encoding.BLOB
    return Record(oid, base, None, encoding, record_checksum(data) if data else NO_DATA, data,
                  None)
