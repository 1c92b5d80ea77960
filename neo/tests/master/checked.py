"""A cluster whose copies are compared."""
from neo.protocol.packets import Check, Digest, DigestRows, NodesChanged
from neo.protocol.types import MAX_TID, CheckedRow, Dispute, RecordPosition, RowDigest

from .conversation import Desk, begin, finish, lock, write_all

GOOD, OTHER = b'g' * 16, b'o' * 16


def digest(content=GOOD, count=1, broken=False):
    return Digest.Answer(content, count, broken, RecordPosition(9, None))


BROKEN = digest(count=1, broken=True)


class Checked(Desk):
    """A cluster with `storages` copies of each row, and something in its history."""

    def __init__(self, storages=2, partitions=2, **options):
        super().__init__(storages, partitions=partitions, replicas=storages - 1, **options)
        self.client = self.talk.client()
        finish(self.client, begin(self.client), self.storages, oids=(0, 1))
        for storage in self.storages:
            lock(storage)
        self.told = self.talk.node.serving.transactions.last_told

    def check(self, *rows, first=0, last=MAX_TID):
        asked = tuple(CheckedRow(*row) for row in rows or [(None, None)])
        self.admin.say(Check(asked, first, last))

    def tick(self):
        for name in [name for name in self.talk.timers if name in ('check', 'mend')]:
            self.talk.now = max(self.talk.now, self.talk.timers[name])
            self.talk.fire(name)

    def asked(self, number=0):
        """The next Digest of a storage, and its request id."""
        if not self.storages[number].hears(Digest):
            self.tick()
        return self.storages[number].take(Digest)

    def answer(self, *contents, upto=None):
        """All are asked for the same, and answer."""
        asked = [self.asked(number) for number in range(len(self.storages))]
        assert all(packet == asked[0][0] for packet, _ in asked)
        for storage, (packet, request_id), content in zip(self.storages, asked, contents):
            broken = content is None
            storage.say(Digest.Answer(content or GOOD, 1, broken, upto or packet.stop), request_id)
        return asked[0][0]

    def answer_together(self, differing=()):
        """Answer the next request for several partitions, and return it."""
        if not self.storages[0].hears(DigestRows):
            self.tick()
        for storage in self.storages:
            packet, request_id = storage.take(DigestRows)
            digests = tuple(RowDigest(partition, storage.identity) for partition in differing)
            storage.say(DigestRows.Answer(digests, (), packet.stop, 0, 0, 300), request_id)
        return packet

    def is_in_doubt(self):
        """That is all that has changed."""
        write_all(*self.storages)
        return self.table.disputes == (Dispute(1, None, 0, MAX_TID),) and (
            self.letters() == ['S1 UU', 'S2 UU'])

    def condition(self, number):
        conditions = [info.condition for packet, _ in self.admin.heard
                      if type(packet) is NodesChanged for info in packet.nodes
                      if info.id == self.storages[number].id]
        return conditions[-1] if conditions else ''
