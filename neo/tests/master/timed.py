"""A primary whose peers answer in no time, so that tests can name the second of each step."""
from typing import Any

from neo.protocol import packets
from neo.protocol.types import ClusterState, RowTid

from .conversation import Party, begin, finish, grant
from .interruptions import Procedure, Steps

DAY = 86400


class Timed(Procedure):

    def __init__(self) -> None:
        self.answers: dict[type, Any] = {}      # by request, in place of the usual ones
        self.answered: list[tuple[float, type]] = []
        super().__init__()
        self.talk.pace = 0
        self.began = self.talk.now = 1e9 + 1

    def script(self) -> Steps:
        return self.ticks()

    def answer_to(self, peer: Party, packet: Any) -> Any:
        answer = self.answers.get(type(packet), super().answer_to(peer, packet))
        if answer is not None:
            self.answered.append((self.talk.now, type(packet)))
        return answer

    @property
    def serving(self) -> Any:
        return self.talk.node.serving

    @property
    def table(self) -> Any:
        return self.tables.in_force

    def seconds_of(self, kind: type) -> list[float]:
        """Return when requests of this kind were answered, in seconds since `began`."""
        return sorted({time - self.began for time, asked in self.answered if asked is kind})

    def run(self, seconds: float) -> None:
        talk, end = self.talk, self.talk.now + seconds
        for _ in range(1000):
            self.answer_all()
            timer = talk.next_timer()
            if timer is None or timer[0] > end:
                talk.now = talk.node.now = end
                return
            talk.now = max(talk.now, timer[0])
            talk.fire(timer[1])
        raise AssertionError('timer %r fires again and again' % (timer,))

    def jump(self, seconds: float) -> None:
        """Like `run`, but the timers only fire at the end."""
        self.talk.now += seconds
        for peer in self.talk.parties.values():
            if peer.open:
                peer.say(packets.Ping())
                peer.take(packets.Ping.Answer)
        self.run(0)

    def ask(self, peer: Party, packet: Any) -> Any:
        peer.say(packet)
        self.answer_all()
        return peer.last(packet.Answer)[0]

    def order(self, packet: Any) -> Any:
        return self.ask(self.admin, packet)

    def refusal(self, peer: Party, packet: Any) -> str:
        peer.say(packet)
        return peer.take(packets.Error)[0].message

    def delay(self, kind: type, *peers: Party) -> None:
        """Leave these packets to the test; by default, those for all storages."""
        self.withheld |= {(peer, kind) for peer in peers or self.storages}

    def write(self, **content: Any) -> int:
        finish(self.client, begin(self.client), self.storages, **content)
        self.answer_all()
        return self.client.take(packets.Finish.Answer)[0].tid

    def has_logged_order(self, text: str) -> bool:
        return any(text in line and '(ordered by A1)' in line for line in self.talk.logged)

    def next_term(self, clock: float = 0, **changes: Any) -> None:
        """Recover from storages whose clocks are `clock` ahead, and whose table has `changes`."""
        master, last = self.talk.node, self.serving.transactions.last_told
        table = self.table.next().pack()._replace(**changes)
        master.begin_again('a test')
        self.talk.act()
        while not self.storages[0].hears(packets.RequestTerm):
            self.tick()
        for storage in self.storages:
            grant(storage, table, master.members.written(), last, clock=clock,
                  told=(RowTid(0, last), RowTid(1, last)), history=master.cluster.history)
        self.answers[packets.Settle] = packets.Settle.Answer(last)
        self.answer_all()
        if master.phase == ClusterState.RECOVERING:
            self.run(10)                # it waits a moment for absent storages
        assert master.phase == ClusterState.RUNNING
        for storage in self.storages:
            storage.say(packets.PackProgress(table.last_pack, 1000, 0))
        self.tables, self.client = master.tables, self.talk.client()


def figure(part: Any, name: str) -> int:
    """Return a figure from the status of a policy."""
    return {figure.name: figure.value for figure in part.status().figures}[name]
