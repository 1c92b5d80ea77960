"""A primary that measures its storages, and bypasses those that a test makes slow."""
from typing import Any

from neo.master.serving.reachability.delays import Delays, Excuses
from neo.protocol import packets
from neo.protocol.types import CellState

from .branching import Branching
from .conversation import Party, begin, finish

PROMPT = packets.MeasureDelay.Answer(0, 0, 0, 0, False, ())


class Machines(Branching):
    """One storage on each of the `machines`, and each storage has both partitions."""

    def __init__(self, *machines: str) -> None:
        self.machines = machines or ('db1', 'db2', 'db3')
        self.copies = len(self.machines)
        self.slow: set[str] = set()         # each probe of these storages counts as a stall
        super().__init__()
        # The primary learns the usual delays.  Each test begins just before a review.
        self.run(1.99)
        self.talk.node.delays.own = Delays()    # it took the jump to `began` for a pause

    def connect_storage(self, name: str, **claims: Any) -> Party:
        self.talk.node.measures_delays = True       # as in a daemon
        number = int(name.removeprefix('disk'))
        machine = self.machines[number - 1] if number <= self.copies else 'spare%d' % number
        return super().connect_storage(name, topology=machine, **claims)

    def answer_to(self, peer: Party, packet: Any) -> Any:
        if type(packet) is packets.MeasureDelay:
            if peer.id in self.slow:
                self.stall(peer.id)
            return PROMPT
        return super().answer_to(peer, packet)

    def stall(self, id: str, times: int = 1) -> None:
        """Record that this node has kept so many probes waiting for 2 s."""
        for _ in range(times):
            self.talk.node.delays.of(id).answered(self.talk.now, 2, Excuses())

    def make_slow(self, id: str) -> None:
        self.stall(id, 4)
        self.slow.add(id)

    def bypass_s1(self) -> None:
        """S1 becomes slow, is disconnected for that, and joins again."""
        self.make_slow('S1')
        self.run(1)
        self.reconnect(0)
        self.run(1)
        assert self.bypassed == {'S1'} and self.table.letters('S1') == 'OO'

    def hold_replication(self, index: int) -> None:
        """This storage does not catch up until `resume`."""
        self.delay(packets.Fill, self.storages[index])

    def restart_behind(self, index: int) -> None:
        """This storage restarts, and does not catch up until `resume`."""
        self.storages[index].leave()
        self.answer_all()
        self.reconnect(index)
        self.hold_replication(index)
        self.answer_all()

    def resume(self) -> None:
        """Answer all that was delayed."""
        self.withheld.clear()
        self.answer_all()

    def add_spare(self) -> None:
        """Add a storage without cells, on a machine of its own."""
        self.storages.append(self.connect_storage('disk%d' % (len(self.storages) + 1)))
        self.answer_all()
        self.order(packets.AddStorages(()))

    def place(self, *partitions: str) -> None:
        """Put each partition on the storages that its argument names."""
        rows = [dict.fromkeys(ids.split(), CellState.UP_TO_DATE) for ids in partitions]
        self.tables.write(self.table.next(rows=rows))
        self.talk.act()
        self.answer_all()

    def has_logged(self, text: str) -> bool:
        return any(text in line for line in self.talk.logged)

    def commit(self) -> int:
        """Commit on the storages that clients know of."""
        storages = [storage for storage in self.storages if storage.open
                    and storage.id not in self.bypassed and self.table.rows_of(storage.id)]
        finish(self.client, begin(self.client), storages, oids=(0, 1))
        self.answer_all()
        return self.client.take(packets.Finish.Answer)[0].tid

    @property
    def bypassed(self) -> frozenset[str]:
        return self.talk.node.announcements.bypassed

    @property
    def awaited(self) -> frozenset[str]:
        return self.talk.node.announcements.awaited
