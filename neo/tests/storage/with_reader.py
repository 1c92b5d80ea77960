"""A storage and one of its readers, driven step by step."""
from random import Random
from typing import Any

from ...cluster.nodes import events
from ...protocol.packets import Identify, ReadSnapshot
from ...protocol.types import NodeKind
from ...storage.readers import shared
from ...storage.readers.reader import Reader
from ...storage.trails import Trails
from ..script.driven import Driven
from .script import CLUSTER, CLUSTER_ID, HISTORY, Party, Script

END = 1 << 62
HELLO = Identify(NodeKind.CLIENT, 'C1', b'i' * 16, CLUSTER, CLUSTER_ID, HISTORY, 1, '', None, 0.0,
                 '', '')


def hello(**changed: Any) -> Identify:
    return Identify(**{**dict(zip(Identify.fields, HELLO.values())), **changed})    # type: ignore


def read(party: Party, oid: int | None, *others: int, before: int = END) -> list[tuple[int, int]]:
    """Return the oids and tids of the answer."""
    return sorted(it[:2] for it in party.ask(ReadSnapshot(before, oid, others, None)).records)


class WithReader(Script):
    """It serves the clients `a` and `b`.  While `held` is a list, changes wait there.  `during` is
    a list of functions, one of which is called after each query of the reader."""

    def __init__(self, engine: Any = None, **options: Any) -> None:
        super().__init__(engine, **options)
        self.memory = bytearray(shared.SIZE)
        self.held: list[Any] | None = None
        self.during: list[Any] = []
        self.node.readers.begin(self.memory, 'name')
        self._do[events.Publish] = self._publish
        self.new_reader()
        self.m = self.serve()
        self.a, self.b = self.client('C1'), self.client('C2')

    def new_reader(self) -> None:
        self.reads = self.engine.snapshot_reads()
        self.reader = Driven(Reader(Random(1), self, self.memory,      # type: ignore
                                    Trails(bytearray(2400))), self.now)
        self.reader.start()
        self.reader.step(*self.node.readers.current())

    def one(self, oid: int, before: int) -> Any:
        rows = self.reads.one(oid, before)
        if self.during:
            self.during.pop(0)()
        return rows

    def small(self, oids: Any, before: int, is_scan: bool) -> Any:
        return self.reads.small(oids, before, is_scan)

    def ends(self, oids: Any, before: int, horizon: int) -> Any:
        return self.reads.ends(oids, before, horizon)

    def _publish(self, effect: Any) -> None:
        if self.held is None:
            self.reader.step(effect.change)
        else:
            self.held.append(effect.change)

    def release(self) -> None:
        held, self.held = self.held or [], None
        self.reader.step(*held)

    def connect(self, *first: Any, host: str = 'here') -> Party:
        """Connect to the reader; `first` makes events from the number of the connection."""
        self._connections += 1
        party = self.reader.parties[self._connections] = Party(self.reader, self._connections)
        self.reader.step(events.Accepted(party.connection, (host, 1)),
                         *[make(party.connection) for make in first])
        return party

    def reading(self, id: str = 'C1', host: str = 'here', **changed: Any) -> Party:
        party = self.connect(host=host)
        assert type(party.ask(hello(id=id, **changed))) is Identify.Answer
        return party
