"""A master and the conversation with it: what tests of its steps are written in."""
import random

from neo.cluster.monitoring.problems import DATABASE_LOCKED, joined
from neo.cluster.nodes import events
from neo.master.node import Master
from neo.protocol.packets import (ConditionChanged, Digest, DigestRows, Error, Finish, Identify,
                                  Lock, NodesChanged, Ping, RequestTerm, Settle, TakeTtids,
                                  WriteTable)
from neo.protocol.types import (NO_PACK, Cell, CellState, ClusterState, Copies, ErrorCode, Member,
                                NodeKind, Protection, Table)
from neo.protocol.versions import PRESENT

from ..script import driven

CLUSTER = 'test'


class Party(driven.Party):
    """Whoever has a connection with the master."""

    def __init__(self, conversation, connection, kind, identity):
        super().__init__(conversation, connection)
        self.kind, self.identity = kind, identity
        self.id = None

    def take(self, kind):
        """The first packet of this kind that was heard and not taken yet, with its request id."""
        return self.pop(kind)

    def last(self, kind):
        """The last one of this kind, with its request id; those before are of the past."""
        found = self.take(kind)
        while self.hears(kind):
            found = self.take(kind)
        return found

    def reply(self, kind, *fields):
        """Answer the first request of this kind; the request is returned."""
        packet, request_id = self.take(kind)
        self.say(kind.Answer(*fields), request_id)
        return packet


class Conversation(driven.Driven):

    def __init__(self, **options):
        super().__init__(Master(random.Random(1), CLUSTER, ('127.0.0.1', 10000), **options), 1e9)
        self.start()

    def arrive(self, kind, identity=None, id=None, cluster=CLUSTER, cluster_id=None, history=None,
               term=0, address=None, clock=None, name='', topology='', version=PRESENT,
               role=None, host=None, database='', certificate=None):
        """Somebody connects and says who he is."""
        party = Party(self, len(self.parties) + 1, kind,
                      identity or bytes([100 + len(self.parties)]) * 16)
        self.parties[party.connection] = party
        self.step(events.Accepted(party.connection, host and (host, party.connection)))
        if version != PRESENT:
            self.step(events.Speaks(party.connection, version))
        if role is not None:
            self.step(events.Certified(party.connection, role, certificate))
        party.say(Identify(kind, id, party.identity, cluster, cluster_id, history, term, name,
                           address, clock or self.now, topology, database))
        if party.hears(Identify.Answer):
            party.welcome, _ = party.take(Identify.Answer)
            party.id = party.welcome.your_id
        return party

    def storage(self, **claims):
        claims.setdefault('address', ('127.0.0.1', 20000))
        return self.arrive(NodeKind.STORAGE, **claims)

    def known(self, number, storages=('S1', 'S2'), **state):
        """A storage of a cluster of these storages, which was in force."""
        storage = self.storage(
            identity=bytes([number]) * 16, id='S%d' % number, cluster_id=b'c' * 16,
            history=b'h' * 16, term=3, name='storage_%02d' % number,
            address=('10.0.0.%d' % number, 1234))
        members = tuple(Member(s, bytes([int(s[1:])]) * 16, 'storage_%02d' % int(s[1:]),
                               ('10.0.0.%d' % int(s[1:]), 1234), True) for s in storages)
        state.setdefault('table', table(*storages))
        grant(storage, members=members, **state)
        return storage

    def client(self, **claims):
        return self.arrive(NodeKind.CLIENT, **claims)

    def admin(self):
        return self.arrive(NodeKind.ADMIN)


UP = int(CellState.UP_TO_DATE)
OUT = int(CellState.OUT_OF_DATE)


def table(*storages, term=3, ptid=5, replicas=0, partitions=2, cuts=()):
    """All rows on all of these storages."""
    return Table(term, ptid, replicas, tuple(tuple(Cell(s, UP) for s in storages)
                                             for _ in range(partitions)), (), cuts, 0, NO_PACK)


def grant(storage, table=None, members=(), last_tid=0, mark=0, unfinished=(), told=(), clock=0.0,
          was_in_force=True, history=None, in_force=None, complete=0, filled=(),
          lacks=(), broken=(), last_read=()):
    """A storage obeys the term it is asked for; it has been told that `table` is in force, or
    `in_force`."""
    storage.has = (table, in_force or (table if was_in_force else None), members, last_tid, mark,
                   unfinished, told, storage.driven.now + clock, history,
                   Copies(complete, filled, lacks, (), last_read), broken)
    grant_again(storage)


def grant_again(*storages):
    """They obey, and have what they had before."""
    for storage in storages:
        packet, request_id = storage.last(RequestTerm)
        storage.say(RequestTerm.Answer(True, packet.term, *storage.has), request_id)


def write(storage):
    packet, request_id = storage.last(WriteTable)
    storage.say(WriteTable.Answer(packet.table[:2]), request_id)
    return packet


def write_all(*storages):
    """They write all they are told to; returns the last one of each."""
    written = {}
    while any(storage.hears(WriteTable) for storage in storages):
        for storage in storages:
            if storage.hears(WriteTable):
                written[storage] = write(storage)
    return [written.get(storage) for storage in storages]


def answer_pings(*storages):
    for storage in storages:
        while storage.hears(Ping):
            storage.reply(Ping)


def running(storages=1, clock=0.0, version=PRESENT, **options):
    """A new cluster that runs, with its storages, whose clocks are ahead by `clock` seconds."""
    talk = Conversation(autostart=storages, **options)
    there = [talk.storage(version=version) for _ in range(storages)]
    for storage in there:
        grant(storage, clock=clock)
    for storage in there:
        storage.written = write(storage)
    for storage in there:
        storage.reply(Settle, 0)
    return talk, there


def report_lock(storage, is_locked=True):
    """It reports that another program has locked its database, or no longer."""
    found = [DATABASE_LOCKED.problem()] * is_locked
    storage.say(ConditionChanged(joined(found), (), (), Protection.UNKNOWN, None, False, None,
                                 found))


def begin(client):
    client.say(TakeTtids(1))
    return client.take(TakeTtids.Answer)[0].first


def finish(client, ttid, storages, oids=(), checked=(), imposed=(), table=None):
    table = table or client.driven.node.tables.in_force.key
    return client.say(Finish(ttid, table, oids, checked, tuple(
        (storage.id, storage.welcome.session) for storage in storages), imposed))


def lock(storage):
    return storage.reply(Lock, next(p.ttid for p, _ in storage.heard if type(p) is Lock))


def never_voted(storage):
    """It says so when it is to lock a transaction."""
    _, request_id = storage.take(Lock)
    storage.say(Error(ErrorCode.UNKNOWN_TTID, 'it was not voted'), request_id)


def refusal(client):
    error, _ = client.take(Error)
    return error.error


def back(talk, storage):
    """The same storage, in another session; it has written the table."""
    again = talk.storage(identity=storage.identity, id=storage.id,
                         cluster_id=talk.node.cluster.id, history=talk.node.cluster.history, term=1)
    grant(again)
    write(again)
    assert again.reply(Settle, 0).keep == ()
    return again


def grown():
    """S2 has row 1, and is to have row 0 as well; one client has a transaction of before."""
    talk, (first, second) = running(2, partitions=2)
    client = talk.client()
    tables = talk.node.tables
    tables.write(tables.newest._with([(0, 'S2')], CellState.OUT_OF_DATE))
    talk.act()
    write(first)
    write(second)
    return talk, client, first, second


class Desk:
    """An operator of a cluster that runs, with some storages."""

    def __init__(self, storages=2, **options):
        options.setdefault('partitions', 4)
        self.talk, self.storages = running(storages, **options)
        self.admin = self.talk.admin()

    @property
    def table(self):
        return self.talk.node.tables.in_force

    def letters(self):
        return ['%s %s' % (id, self.table.letters(id)) for id in self.table.storages()]

    def newcomer(self):
        """One that joins and waits to be added."""
        storage = self.talk.storage()
        grant(storage)
        # All others have to know its id before it does.
        while any(other.hears(WriteTable) for other in [*self.storages, storage]):
            write_all(*self.storages, storage)
        storage.reply(Settle, 0)
        self.storages.append(storage)
        return storage

    def order(self, packet):
        """What is said to it, once all storages have written what comes of it."""
        self.admin.heard.clear()
        self.admin.say(packet)
        connected = [storage for storage in self.storages if storage.open]
        write_all(*connected)
        if not self.admin.hears(type(packet).Answer):
            answer_pings(*connected)
        return self.admin.take(type(packet).Answer)[0]

    def change_primary(self):
        """The same storages with another one."""
        node = self.talk.node
        table, members = node.tables.in_force.pack(), node.members.written()
        self.talk = Conversation()
        self.storages = [self.talk.storage(
            identity=member.identity, id=member.id, cluster_id=node.cluster.id,
            history=node.cluster.history, term=1) for member in members]
        for storage in self.storages:
            grant(storage, table, members, history=node.cluster.history)
        write_all(*self.storages)
        for storage in self.storages:
            storage.reply(Settle, 0)
        write_all(*self.storages)
        assert self.talk.node.phase == ClusterState.RUNNING
        self.admin = self.talk.admin()

    def compare(self):
        """The master has copies compared: they are equal."""
        while self.talk.node.serving.checking.current:
            self.talk.now = max(self.talk.now, self.talk.timers['check'])
            self.talk.fire('check')
            for storage in self.storages:
                while storage.hears(Digest):
                    packet, request_id = storage.take(Digest)
                    storage.say(Digest.Answer(b'e' * 16, 1, False, packet.stop), request_id)
                while storage.hears(DigestRows):
                    packet, request_id = storage.take(DigestRows)
                    storage.say(DigestRows.Answer((), (), packet.stop, 0, 0, 300), request_id)
        write_all(*[storage for storage in self.storages if storage.open])

    def refusal(self, packet):
        """Why it is not done; nothing has changed then."""
        before = self.table, dict(self.talk.node.members.known)
        self.admin.heard.clear()
        self.admin.say(packet)
        assert not any(storage.hears(WriteTable) for storage in self.storages)
        assert (self.table, self.talk.node.members.known) == before
        return self.admin.take(Error)[0].message

    def states(self):
        """{id: its last state} of the nodes that the admin has heard of since the last order."""
        return {info.id: info.state for packet, _ in self.admin.heard
                if type(packet) is NodesChanged for info in packet.nodes}
