"""A client core, and a script that speaks for its master and its storages."""
import random

from ...client.core.client import Client
from ...client.exception import NEOStorageError
from ...client.importing.import_batch import Import, describe
from ...cluster.balancing.balance import first
from ...cluster.nodes import events
from ...protocol import limits
from ...protocol.checksum import checksum
from ...protocol.packets import (Error, Finish, Identify, ListTransactions, Load, NodesChanged,
                                 TableChanged, TakeOids, TakeTtids, Vote)
from ...protocol.types import (CellState, ErrorCode, NodeInfo, NodeKind, NodeState, Record,
                               StoredMetadata)
from ...simulation.turns import in_turns
from ..script import driven

MASTER = '127.0.0.1', 10000
CLUSTER_ID, HISTORY = b'c' * 16, b'h' * 16
FIRST_TTID = 1 << 43


def record(oid, base, data=b'data', tid=None):
    return Record(oid, base, tid, 0, checksum(data), data, None)


class Peer(driven.Party):
    """What the script says and hears on one connection."""

    def says(self, packet, request_id=0):
        self.say(packet, request_id)

    def hears(self, cls, **fields):
        """The next packet has to be this one; gives it and a function that answers it."""
        assert self.heard, 'nothing was sent, where %s was expected' % cls.__name__
        packet, request_id = self.heard.pop(0)
        assert type(packet) is cls, packet
        for field, value in fields.items():
            assert getattr(packet, field) == value, packet
        return packet, lambda answer: self.says(answer, request_id)

    def refuses(self, cls, error, message='no'):
        _, answer = self.hears(cls)
        answer(Error(error, message))

    def votes(self, round=0, **fields):
        vote, answer = self.hears(Vote, **fields)
        answer(Vote.Answer(vote.ttid, round))

    def loads(self, tid, next_tid=None, data=b'data', **fields):
        load, answer = self.hears(Load, **fields)
        answer(Load.Answer(load.oid, tid, next_tid, 0, checksum(data), data, None))

    def tells_missed(self, missed, next=None, agrees=True, **fields):
        """It has what the client was told of last, if it `agrees`."""
        packet, answer = self.hears(ListTransactions, **fields)
        if agrees:
            missed = [(self.driven.client.heard, ()), *missed]
        answer(ListTransactions.Answer(tuple(
            StoredMetadata(tid, tid, ' ', b'', b'', b'', oids) for tid, oids in missed
            if tid % 2 in packet.rows and packet.start <= tid < packet.stop), next))

    def breaks(self):
        self.heard.clear()
        self.leave('reset')


class Conversation(driven.Driven):

    pace = 0
    readers = None                      # for a SimulatedAccess

    def __init__(self, storages=1, partitions=2, replicas=0, masters=(MASTER,), former=None,
                 **options):
        self.client = Client(random.Random(1), 'test', masters, **options)
        if former is not None:
            self.client.succeed_to(former)
        super().__init__(self.client, 1000.0)
        self.closed = []                # connections
        self.connections = 0
        self.ids = ['S%d' % (i + 1) for i in range(storages)]
        self.table = first(1, partitions, replicas, {id: id for id in self.ids})
        self.topologies = {}            # by storage
        self.next_ttid, self.next_oid = FIRST_TTID, 100
        self.start()

    def sends(self, effect):
        if effect.connection in self.parties:
            super().sends(effect)

    def closes(self, effect):
        self.closed.append(effect.connection)
        del self.parties[effect.connection]

    def do(self, method, *args):
        self.client.now = self.now
        operation = getattr(self.client, method)(*args)
        self.act()
        return operation

    def run(self, function, *args):
        """Run a procedure until it has to wait, and return the operation that it waits for."""
        self.client.now = self.now
        for operation in in_turns(lambda wait: function(*args)):
            self.act()
            if not operation.done:
                return operation

    def import_batch(self, transactions, after=None):
        self.client.now = self.now
        operation = Import()
        self.client.imports.begin(self.client, operation, after)
        records = [record for *_, found in transactions for record in found]
        try:
            operation.add(self.client, records, describe(transactions, {}))
        except NEOStorageError as error:
            operation.fail(self.client, error)
        self.act()
        return operation

    def load(self, oid):
        """As ZODB does at the last snapshot."""
        return self.do('load_before', oid, self.client.last_tid + 1)

    def accepts(self, address, local=False):
        """The connection that the client has asked for."""
        self.connecting.remove(address)
        self.connections += 1
        peer = self.parties[self.connections] = Peer(self, self.connections)
        self.step(events.Connected(self.connections, address, local))
        return peer

    def address(self, id):
        return id.lower(), 20000

    def welcome(self, last_tid=0, history=HISTORY, term=1, id='C1'):
        """The primary accepts the client."""
        master = self.master = self.accepts(MASTER)
        _, answer = master.hears(Identify)
        answer(Identify.Answer('M1', id, CLUSTER_ID, history, term, 0, last_tid, 2))
        master.says(NodesChanged(tuple(
            NodeInfo(id, NodeKind.STORAGE, self.address(id), NodeState.RUNNING, 'store-' + id,
                     self.topologies.get(id, ''), '', '')
            for id in self.ids), ()))
        master.says(TableChanged(self.table.pack()))
        return master

    def changes_table(self, table):
        self.table = table
        self.master.says(TableChanged(table.pack()))

    def outdates(self, *ids):
        """The primary has left these storages behind."""
        self.changes_table(self.table.outdated(self.table.cells_of(ids)))

    def gives_ids(self):
        """The primary answers what is asked ahead, whatever it is."""
        for cls, attribute in (TakeTtids, 'next_ttid'), (TakeOids, 'next_oid'):
            for packet, request_id in list(self.master.heard):
                if type(packet) is cls:
                    self.master.heard.remove((packet, request_id))
                    first = getattr(self, attribute)
                    setattr(self, attribute, first + packet.count)
                    self.master.says(cls.Answer(first, packet.count), request_id)

    def catches_up(self, missed=(), ids=('S1',)):
        """These storages tell what was committed while the primary was lost: (tid, oids)…; gives
        them."""
        storages = [self.meet(id) for id in ids]
        for storage in storages:
            while storage.heard:
                storage.tells_missed(missed)
        self.gives_ids()
        return storages

    def meet(self, id, local=False):
        """Storage `id` accepts the client."""
        peer = self.accepts(self.address(id), local)
        identify, answer = peer.hears(Identify)
        answer(Identify.Answer(id, identify.id, CLUSTER_ID, HISTORY, 1, 7, 0, 2))
        return peer

    def up(self, last_tid=0, **options):
        """All that is needed to work; gives the storages."""
        self.welcome(last_tid, **options)
        self.gives_ids()
        return [self.meet(id) for id in self.ids]

    def begin(self):
        operation = self.do('begin')
        assert operation.done and operation.error is None
        self.gives_ids()
        return operation.result


METADATA = ' ', b'user', b'description', b''
NOT_READY = ErrorCode.NOT_READY
UP, OUT = CellState.UP_TO_DATE, CellState.OUT_OF_DATE
BIG = bytes(limits.STORE_BATCH)


def begun(**options):
    """(conversation, transaction, storages): two copies of one row."""
    c = Conversation(storages=2, partitions=1, replicas=1, **options)
    storages = c.up(last_tid=10)
    return c, c.begin(), storages


def one_is_filled():
    """(conversation, storages): S2 lacks all of the only row."""
    c = Conversation(storages=2, partitions=1, replicas=1)
    c.table = c.table.outdated(c.table.cells_of(['S2']))
    return c, c.up(last_tid=10)


def finishes(c, txn, *voted):
    """*Finish* names the votes of these."""
    finish = c.do('finish', txn)
    _, answer = c.master.hears(Finish, voted=tuple((id, 7) for id in voted))
    answer(Finish.Answer(txn.ttid, 20))
    assert finish.result == 20


def only_hears(c, *others, seconds):
    """These, and the master: who else is there is silent."""
    for _ in range(seconds):
        c.wait(1)
        for peer in *others, c.master:
            c.client.peers[peer.connection].heard = c.now
