"""The whole protocol, as one table.

A frame is `[code, request id, field…]`.  A packet that expects no answer has request id 0.
On one connection, packets arrive in the order in which they were sent; several rules below
rest on that.
"""
from .declare import packet, request
from .limits import (AROUND, CHECKS_AT_ONCE, CONFLICTS_KEPT, LOADS_AT_ONCE, MAX_MASTERS, MAX_NODES,
                     MAX_OPEN, MAX_PARTITIONS, RECORDS_AT_ONCE, SLOW_OF_ALL, SLOW_OF_CLIENT,
                     UNDO_OBJECTS, VOTE_TIMEOUT)
from .types import (Address, Backup, BackupAge, Ballot, Bool, CheckedRow, Checksum,
                    ClusterStateType, Conflicts, Copies, Count, Data, Database, DiskShortage,
                    Durations, EncodingType, ErrorCodeType, Filling, Imported, Label, Lag, List,
                    Loaded, Machine, MasterId, Member, Metadata, Name, New, NodeId, NodeInfo,
                    NodeKindType, ObjectSerial, Oid, Optional, Origin, Pack, Packing, Part,
                    ProtectionType, Record, RecordPosition, Revision, RowCopy, RowTid, Rows,
                    Session, SlowOperation, Span, Spent, StorageActivity, StorageId, StoredMetadata,
                    StoredRecord, Table, TableKey, Term, Text, Tid, Time, Ttid, Undone, Unfinished,
                    Unreached, Upstream, Uuid, Vitals)


# -- any node -------------------------------------------------------------------------------
@packet(code=0, route='any -> any')
class Error:
    """The answer to a request that was refused; unasked (request id 0), why the connection is
    about to be closed."""
    error: ErrorCodeType
    message: Text


@request(code=1, route='any -> any')
class Identify:
    """The first packet of who connects.  It is answered when the receiver can serve the sender,
    which may be later."""
    kind: NodeKindType
    id: Optional(NodeId)            # what the primary has called the sender before
    identity: Uuid                  # of a storage: for life; of others: of this process
    cluster: Name
    cluster_id: Optional(Uuid)      # None: of no cluster yet
    history: Optional(Uuid)
    term: Term                      # the highest the sender has promised or heard of
    name: Label                     # what the operator calls the sender, may be empty
    address: Optional(Address)      # where the sender listens
    clock: Time                     # seconds since 1970, as the sender sees it
    topology: Machine               # of a storage: the machine that it is lost with; else empty
    database: Database               # of a storage: what it keeps its data with; else empty

    class Answer:
        id: NodeId                  # of the receiver
        your_id: NodeId
        cluster_id: Optional(Uuid)
        history: Optional(Uuid)
        term: Term
        session: Session            # a storage that joined gets it, and tells it to its clients:
                                    # it grows with each joining
        last_tid: Tid               # for clients: the last transaction they may hear of
        partitions: Count           # 0: the cluster has not been created


@request(code=2, route='any -> any')
class Ping:
    """Are you there?"""
    class Answer:
        pass


# -- the primary tells everybody ------------------------------------------------------------
@packet(code=3, route='master -> storage, master -> admin, master -> client')
class NodesChanged:
    """Nodes that are new or have changed; `removed` are gone for good.  A storage serves only
    the clients announced so, and frees all that belongs to one which is gone."""
    nodes: List(NodeInfo)
    removed: List(NodeId)


@packet(code=4, route='master -> admin, master -> client, master -> storage')
class TableChanged:
    """The partition table in force, whole."""
    table: Table


@packet(code=5,
        route='master -> storage, master -> master, master -> admin, master -> client')
class ClusterStateChanged:
    """`reason` says in words what a cluster that does not run is waiting for.  Clients are told
    while they wait to be accepted, and not any more then."""
    state: ClusterStateType
    reason: Text
    awaits_start: New(Bool, False, since=3)     # a new cluster waits for `neoctl start`


@packet(code=7, since=2,
        route='master -> storage, master -> admin, master -> client')
class MastersKnown:
    """Where the masters of the cluster are, where there are several.  Who connects is told so
    before it is accepted, refused or kept waiting, and goes to `primary` if that is another one."""
    masters: List(Address, MAX_MASTERS)
    sender: Address                 # who connects may know it by another name
    primary: Optional(Address)      # None: not known


@packet(code=6, route='storage -> master')
class ConditionChanged:
    """What is wrong with the sender, in words for the operator; empty: nothing is.  In the rows
    `broken` it lacks some records, until they are mended.  The copies `without` have none of what
    it lacks there, as their storages have said."""
    condition: Text
    broken: New(Rows, ())
    without: New(List(RowCopy), ())
    protection: New(ProtectionType, 0)
    disk: New(Optional(DiskShortage), None, since=3)


@packet(code=103, since=2, route='admin -> master, master -> master')
class ProtectionTold:
    """Who may connect to the sender, and what is wrong with its certificate, if anything is."""
    protection: ProtectionType
    condition: Text


# -- reachability (docs/design/reachability.md) -------------------------------------------------
@packet(code=123, since=3, route='client -> master')
class CannotReach:
    """All running storages that the sender cannot reach; replaces its previous report."""
    storages: List(Unreached, MAX_NODES)
    read_only: New(Bool, False, since=3)        # the sender was opened read-only


@packet(code=124, since=3, route='master -> master')
class ClientRedirected:
    """To the primary: this client was sent there a while ago, and still asks the sender."""
    identity: Uuid
    name: Label
    host: Optional(Name)
    read_only: New(Bool, False, since=3)        # by its certificate or secret


@request(code=125, since=3, route='master -> storage')
class ProbeStorage:
    """Connect to this storage at its announced address, and see that it is the one that answers."""
    storage: StorageId

    class Answer:
        failure: Optional(Text)     # None: it was reached


# -- election, recovery, verification (docs/architecture.md, "Cluster recovery") ---------------
@request(code=10, route='master -> storage, master -> master')
class RequestTerm:
    """Obey the sender, and nobody of a lower term, from now on; durable before the answer.  All
    that is neither voted nor locked is dropped, and clients are closed."""
    term: Term
    candidate: Uuid                 # identity of the master: a term is given to one only

    class Answer:
        granted: Bool
        promised: Term              # the highest term promised, to whomever
        table: Optional(Table)      # the newest the sender was sent
        in_force: Optional(Table)   # the newest it was told is in force
        members: List(Member)           # as written with the newest table
        # of a storage:
        last_tid: Tid               # the highest it has seen
        oid_mark: Oid               # no oid below may be given again, those of votes included
        unfinished: List(Unfinished)
        told: List(RowTid, MAX_PARTITIONS)      # of each row written by what it took part in
        clock: Time
        history: Optional(Uuid)     # None: of no cluster yet
        copies: Copies
        # Records of rows that it has, without an oid metadata, that can't be read there; at tid 0,
        # the row in which there are more than can be named.
        broken: New(List(RecordPosition), ())


@packet(code=121, since=3, route='master -> master')
class TidsAcknowledged:
    """The last acknowledged commit of each partition in this timeline, as far as the sender knows.
    The receiver keeps it in memory, and as primary serves no databases that lack it."""
    history: Uuid
    tids: List(RowTid, MAX_PARTITIONS)
    serving: Bool                   # the sender is the primary: this replaces what was known


@request(code=11, route='master -> storage, master -> master')
class WriteTable:
    """Keep this as the newest table; durable before the answer."""
    cluster_id: Uuid
    history: Uuid                   # before all cuts of the table
    partitions: Count
    table: Table
    members: List(Member)           # whose the ids in the table are

    class Answer:
        key: TableKey


@packet(code=12, route='master -> storage, master -> master')
class TableInForce:
    """The table written last with this key is in force.  Kept durably; nobody waits for it."""
    key: TableKey


@request(code=13, route='master -> storage')
class Settle:
    """End what a former primary left: lock those of these that are only voted here, drop all other
    voted and locked ones.  Durable before the answer.  They are unlocked with `Unlock` once
    everybody has answered: until then each storage must be able to tell their tids to another
    primary."""
    keep: List(Unfinished)

    class Answer:
        last_tid: Tid


@request(code=14, route='master -> storage')
class ReserveOids:
    """No oid below `mark` may be given again; durable before the answer."""
    mark: Oid

    class Answer:
        mark: Oid


@request(code=15, route='master -> storage')
class FindTransactions:
    """Which of these have written anything here, and are not locked any more?"""
    transactions: List(Span)

    class Answer:
        found: List(Ttid)


@request(code=16, route='master -> storage')
class Drain:
    """The cluster is about to stop: begin no transaction any more.  Answered when all that was
    voted here has been locked or forgotten."""
    class Answer:
        pass


@packet(code=17, route='master -> storage, master -> admin')
class Leave:
    """The operator wants the process of the receiver to end."""
    reason: Text


@packet(code=18, route='master -> storage')
class Fill:
    """Copy these out-of-date rows from who can read them, from `since` up to and including `upto`.
    0, as in a first order: from where they are complete; it replaces former orders.  Else what was
    committed between the `upto` of the order before and `since` was written here as well, and so is
    whatever is committed later.  No oid below `oid_mark` may be given again."""
    key: TableKey                   # of the table in force
    rows: Rows
    since: Tid
    upto: Tid
    oid_mark: Oid


@packet(code=19, route='storage -> master')
class Filled:
    """These rows are copied up to what the last `Fill` told, with that `upto`, and nothing that was
    stored before can be missing in them any more."""
    rows: Rows
    upto: Tid


@packet(code=49, since=2, route='storage -> master')
class CopiedFrom:
    """All that the sender has copied in the rows of `origins`, and where from, since they were last
    `FoundEqual`: a copy that is as wrong as its source is no witness for it."""
    origins: List(Origin)


@packet(code=51, since=2, route='master -> storage')
class FoundEqual:
    """All of these rows was compared, and the copies do not differ."""
    rows: Rows


# -- transactions (docs/architecture.md, "Life of a transaction") ------------------------------
@request(code=20, route='client -> master')
class TakeTtids:
    """Ttids for transactions to come: `count` consecutive ones."""
    count: Count

    class Answer:
        first: Ttid
        count: Count


@request(code=21, route='client -> master')
class TakeOids:
    """Oids nobody else has or will have: `count` consecutive ones."""
    count: Count

    class Answer:
        first: Oid
        count: Count


@request(code=112, route='client -> master', since=3)
class NextOid:
    """Ask which oids may have been given out: those below `next_oid`."""
    class Answer:
        next_oid: Oid


@request(code=113, route='client -> master', since=3, writes=True)
class AdoptFacts:
    """The cluster is a copy of a history that was `packed` and `collected` so far, and in which the
    oids below `next_oid` may have been given out; 0 claims nothing.  Durable before the answer.
    Without `next_oid`, so is the storages' knowledge of which transactions were acknowledged.
    With `restoring`, a restore begins or has finished, and nothing else is adopted."""
    packed: Tid
    collected: Tid
    next_oid: Oid
    restoring: New(Optional(Bool), None, since=3)

    class Answer:
        pass


@request(code=22, route='client -> storage', writes=True)
class Store:
    """Records of a transaction, and serials to be checked.  Answered at once: the answer is
    for flow control.  What conflicts is told with `Conflict`; what meets a lock waits."""
    ttid: Ttid
    records: List(Record, RECORDS_AT_ONCE)
    checks: List(ObjectSerial, CHECKS_AT_ONCE)

    class Answer:
        ttid: Ttid


@request(code=23, route='client -> storage', writes=True)
class Vote:
    """The last records, and the promise to be able to commit.  Answered when every record and
    check sent here has been granted; a conflict leaves it waiting for another `Store`.

    `oids` are all that this storage must hold of the transaction, checked ones not included; one
    that lacks any refuses.  Nothing is durable yet: *lock* makes it so.  `transactions` is the
    metadata if its row is here: one, or many for an import, each with its tid then."""
    ttid: Ttid
    records: List(Record, RECORDS_AT_ONCE)
    checks: List(ObjectSerial, CHECKS_AT_ONCE)
    oids: List(Oid)
    transactions: List(Metadata)
    # The ttids under which it has voted before, whose locks it takes over.
    formers: New(List(Ttid, MAX_OPEN), (), since=3)

    class Answer:
        ttid: Ttid
        round: Count                # how often the sender has given way before
        # For whose lock it had to wait here, last.
        behind: New(Optional(NodeId), None)
        spent: New(Optional(Spent), None)


@packet(code=24, route='storage -> client')
class Conflict:
    """These were not made from the current revision.  `serial` is the current one.  Locks are kept,
    so that resolved data, stored again with that base, are granted.  What is needed for that comes
    along, as LoadSome gives it."""
    ttid: Ttid
    round: Count
    conflicts: List(ObjectSerial)
    current: New(List(Loaded), ())
    behind: New(Optional(NodeId), None)     # as in the answer to Vote
    spent: New(Optional(Spent), None)


@packet(code=25, route='storage -> client')
class GiveWay:
    """An older transaction waits for locks of this one."""
    ttid: Ttid


@packet(code=26, route='client -> storage', writes=True)
class GaveWay:
    """What others wait for is to be granted anew, older ones first, and the vote of this
    transaction here undone.  The storage keeps the records, and answers again with the next round.
    """
    ttid: Ttid
    round: Count                    # of the answers that count from here: 1, then 2…


@request(code=117, route='storage -> client', since=3)
class HasVoted:
    """The locks of these transactions, which voted here under a former primary, are reserved.  The
    answer names those that the client will begin again; the locks of the others are released."""
    ttids: List(Ttid)

    class Answer:
        ttids: List(Ttid)


@packet(code=27, route='client -> storage')
class Abort:
    """Forget these transactions.  Not sent once *finish* has been."""
    ttids: List(Ttid)


@request(code=28, route='client -> master', writes=True)
class Finish:
    """Commit.  `table` is the one that routed it, `voted` each storage that voted and the session
    of it in which it did.  For an import `imposed` gives the tids, increasing, and what each
    wrote."""
    ttid: Ttid
    table: TableKey
    oids: List(Oid)                 # written ones, without those of `imposed`
    checked: List(Oid)              # oids whose serial was checked
    voted: List(Ballot)
    imposed: List(Imported)

    class Answer:
        ttid: Ttid
        tid: Tid
        # The storage that took longest to make it durable, how long, and what it has said.
        slowest: New(Optional(StorageId), None)
        microseconds: New(Count, 0)
        spent: New(Optional(Spent), None)


@packet(code=101, route='client -> master, client -> storage', since=2, writes=True)
class MayBeAhead:
    """What the sender imports may have tids far ahead of the clock, and oids far above all others:
    its user says so.  Only who gives orders is believed."""


@request(code=29, route='master -> storage')
class Lock:
    """Make a voted transaction durable, with its tid; reads above it wait until it is unlocked.
    For an import, `first` and `tid` are the first and the last one of those imposed, else the
    same.  `rows` are those of the partition table in which it writes, in any storage."""
    ttid: Ttid
    first: Tid
    tid: Tid
    rows: Rows

    class Answer:
        ttid: Ttid
        spent: New(Optional(Spent), None)


@request(code=102, route='master -> storage', since=2)
class DropLocked:
    """Another storage has not voted for this transaction, as its client said: take it out of the
    history again.  Durable before the answer."""
    ttid: Ttid

    class Answer:
        ttid: Ttid


@packet(code=30, route='master -> storage')
class Unlock:
    """Everybody involved has locked it, and it may have been told: let it be read.  Durable with
    whatever is committed next."""
    ttid: Ttid


@packet(code=31, route='master -> client')
class Invalidate:
    """A transaction of another client: in tid order, and in order with answers to *finish*."""
    tid: Tid
    oids: List(Oid)


@request(code=32, route='client -> master, master -> storage')
class WhatBecameOf:
    """The tid of a transaction if it was committed; None: it certainly was not, nor will be."""
    ttid: Ttid

    class Answer:
        ttid: Ttid
        tid: Optional(Tid)


@request(code=33, route='client -> master')
class Sync:
    """The last tid anybody has heard of.  What came before it has been sent before the answer."""
    class Answer:
        last_tid: Tid


@packet(code=34, route='storage -> master')
class ClientIsSilent:
    """This client holds locks that others wait for, and has said nothing for too long."""
    client: NodeId


@request(code=35, route='storage -> client')
class DoesWait:
    """This transaction has locks that others wait for, and nothing was said about it for a while.
    Does it wait for other nodes, or other transactions, and not for its application?"""
    ttid: Ttid

    class Answer:
        waits: Bool


@packet(code=37, route='client -> master')
class TableTaken:
    """No transaction of the sender is routed by a table older than this any more, those in *finish*
    included.  A client that joins begins with the one in force."""
    key: TableKey


@packet(code=36, route='client -> master', since=2)
class UndosTaken:
    """As `TableTaken`, of those transactions only that undo: a pack waits for no others."""
    key: TableKey


@request(code=38, route='master -> client', since=2)
class EndIdle:
    """Others wait for these transactions of the receiver, if they have written: those routed by a
    table older than `key`, those that undo and are routed by one older than `undos`, and those that
    are `blocking`.  End each that has done nothing for `timeout` seconds, or for `vote_timeout`
    if it has voted (0: none)."""
    key: TableKey
    undos: TableKey
    blocking: List(Ttid)
    timeout: Count
    vote_timeout: New(Count, VOTE_TIMEOUT, since=3)

    class Answer:
        ended: List(Ttid, MAX_OPEN)
        left: Optional(Ttid)        # of those that go on, the one that has done nothing for longest
        idle: Count                 # seconds since it has done something
        age: Count                  # seconds since it has begun to write


@packet(code=39, route='storage -> master', since=2)
class TransactionBlocks:
    """This transaction has locks here that others wait for, and waits for nothing itself, or for
    suspiciously long; for so many seconds nothing was said about it."""
    client: NodeId
    ttid: Ttid
    seconds: Count


# -- reads ----------------------------------------------------------------------------------
@request(code=40, route='client -> storage')
class Load:
    """The last revision below `before`.  Errors: NO_OBJECT, NO_REVISION, NOT_HERE, BROKEN_DATA.
    A deletion is NO_OBJECT, if no revision follows it, else NO_REVISION.

    The first ones of the objects that it refers to come along, so many as are wanted `around` it at
    most, as LoadSome gives them; `elsewhere` are those in rows that the sender can't read."""
    oid: Oid
    before: Tid
    around: New(Count, 0)

    class Answer:
        oid: Oid
        tid: Tid
        next_tid: Optional(Tid)     # of the following revision; None: this one is current
        encoding: EncodingType
        checksum: Checksum
        data: Data
        data_tid: Optional(Tid)     # where the data come from, if not from `tid` itself
        around: New(List(Loaded, AROUND), ())
        elsewhere: New(List(Oid, AROUND), ())
        spent: New(Optional(Spent), None)


@request(code=52, route='client -> storage', since=2)
class LoadSome:
    """The last revisions below `before` of these objects, in any order.  Left out is what is large,
    broken or deleted, what can't be read here, and what would have to wait.  The answer is about
    `looked_at` of the objects, the first ones: there was no room for more.

    If these are fewer than are wanted `around`, those that they refer to come along, up to that
    number in all."""
    oids: List(Oid, LOADS_AT_ONCE)
    before: Tid
    around: Count

    class Answer:
        records: List(Loaded, LOADS_AT_ONCE)
        looked_at: Count


@request(code=41, route='client -> storage')
class ObjectHistory:
    """Revisions of an object below `before`, newest first, `limit` at most."""
    oid: Oid
    before: Tid
    limit: Count

    class Answer:
        oid: Oid
        revisions: List(Revision)


@request(code=42, route='client -> storage, storage -> storage')
class ListTransactions:
    """Metadata of transactions of these rows with start <= tid < stop, in tid order.  `next`
    is where to go on, or None at the end.  Where the first one can't be read, the answer is
    BROKEN_DATA, or just that for who wants to go `around` it."""
    start: Tid
    stop: Tid
    rows: Rows
    around: New(Bool, False)

    class Answer:
        transactions: List(StoredMetadata)
        next: Optional(Tid)
        broken: New(Optional(Tid), None)    # this one is, and nothing else is told
        origins: New(List(Origin), ())      # for a storage: of what the sender has in these rows


@request(code=43, route='client -> storage, storage -> storage')
class ListRecords:
    """Revisions of objects of these rows with start <= tid < stop, by (tid, oid), from `after_oid`
    on within the first tid (None: from its first).  `next` says where to go on, or None.  Clients
    are not given the chunks of blobs, but told when these were deleted.

    A storage copies what is left by the pack `packed`: who has not come so far, or knows of another
    one, refuses.  Clients get what is there.  Where the first one can't be read, the answer is
    BROKEN_DATA, or just that for who wants to go `around` it."""
    start: Tid
    after_oid: Optional(Oid)
    stop: Tid
    rows: Rows
    packed: Pack
    around: New(Bool, False)
    background: New(Bool, False)    # of a client: it waits while other clients need the time

    class Answer:
        records: List(StoredRecord)
        next: Optional(RecordPosition)
        broken: New(Bool, False)    # the one at `next` is, and nothing else is told


@request(code=50, route='storage -> storage')
class RowsTold:
    """The highest tid that the receiver knows was told in each of these rows, which it can read,
    once nothing below `stop` is left of which it does not know that."""
    stop: Tid
    rows: Rows

    class Answer:
        told: List(RowTid, MAX_PARTITIONS)


@request(code=44, route='client -> storage')
class Measure:
    """How much this storage holds."""
    class Answer:
        objects: Count
        bytes: Count


@request(code=47, route='client -> storage')
class ListObjects:
    """Of each object of these rows, from oid `start` on and in the order of oids, the last revision
    below `before`, deletions included.  Parts of blobs come without their data.  `next` is the oid
    to go on from, or None at the end."""
    start: Oid
    before: Tid
    rows: Rows
    background: New(Bool, False)    # as in `ListRecords`

    class Answer:
        records: List(StoredRecord)
        next: Optional(Oid)


@packet(code=45, route='client -> master')
class FoundBroken:
    """A storage has given a revision that does not match its checksum, or could not give it."""
    oid: Oid
    tid: Tid
    storage: NodeId


@request(code=46, route='client -> storage')
class PrepareUndo:
    """What would it mean for these objects, which transaction `tid` has written, to undo it?  Parts
    of blobs are left out of the answer: they never change.  Errors: NO_REVISION, if any of them has
    none of `tid`."""
    tid: Tid
    oids: List(Oid, UNDO_OBJECTS)

    class Answer:
        tid: Tid
        objects: List(Undone, UNDO_OBJECTS)


@request(code=48, route='client -> storage')
class FindEarlier:
    """The tid of the transaction that comes `count` places before `before`, among those whose
    metadata are here, of whatever rows; that of the first one if there are fewer.  None: there is
    none."""
    before: Tid
    count: Count

    class Answer:
        tid: Optional(Tid)


# -- the operator ---------------------------------------------------------------------------
@request(code=60, route='ctl -> admin')
class DescribeCluster:
    """All that neoctl prints."""
    class Answer:
        state: ClusterStateType
        reason: Text
        cluster: Name
        cluster_id: Optional(Uuid)
        primary: Optional(NodeId)
        nodes: List(NodeInfo)
        partitions: Count
        table: Optional(Table)
        last_tid: Tid
        last_oid: Oid
        filling: List(Filling)
        packing: List(Packing)
        backup: New(Optional(BackupAge), None)
        lag: New(Optional(Lag), None)


@request(code=61, route='ctl -> admin, admin -> master')
class SetClusterState:
    """RUNNING: start.  STOPPING: end what is in progress, then all nodes leave.
    STARTING_BACKUP and STOPPING_BACKUP: follow another cluster, or serve again."""
    state: ClusterStateType

    class Answer:
        message: Text


@request(code=69, route='ctl -> admin, admin -> master')
class ForceStart:
    """Start the cluster with the nodes that are there, in a history of its own."""

    class Answer:
        message: Text


@request(code=114, route='ctl -> admin, admin -> master', since=3)
class PlanFollowing:
    """Ask what STARTING_BACKUP would do, and whether that `removes` transactions.  Nothing is
    changed."""
    class Answer:
        message: Text
        removes: Bool


@request(code=111, route='ctl -> admin, admin -> master', since=2)
class PlanForcedStart:
    """What would be lost by a ForceStart?  Nothing is changed."""
    class Answer:
        message: Text


@request(code=62, route='admin -> master')
class DescribeIds:
    """How far ids have got, which cluster they are of, how long rows are still being filled, and
    how far a pack has come."""
    class Answer:
        cluster_id: Optional(Uuid)
        last_tid: Tid
        last_oid: Oid
        filling: List(Filling)
        packing: List(Packing)
        backup: New(Optional(BackupAge), None)
        lag: New(Optional(Lag), None)


@request(code=104, route='master -> client, master -> storage', since=2)
class TellActivity:
    """What has the receiver done since it was asked last?"""
    class Answer:
        # of a client:
        commits: Durations          # for which its application has waited, in all that it committed
        reads: Durations            # the same for objects that were not in its cache
        conflicts: Count            # that it has met
        written: Count              # bytes that were committed
        # of a storage:
        objects: Count              # that it gave to clients …
        read: Count                 # … and their bytes
        # of a client, the last ones:
        slow: List(SlowOperation, SLOW_OF_CLIENT)


@request(code=105, route='admin -> master', since=2)
class DescribeActivity:
    """What has been done, all added up.  A number that is lower than it was has begun anew."""
    class Answer:
        commits: Durations          # these four as in `TellActivity`
        reads: Durations
        conflicts: Count
        written: Count
        storages: List(StorageActivity, MAX_NODES)
        slow: List(SlowOperation, SLOW_OF_ALL)      # the last one is the last


@packet(code=53, route='client -> master', since=2, writes=True)
class ConflictsMet:
    """Those that the sender has not told before, by object and by class."""
    conflicts: List(Conflicts, 2 * CONFLICTS_KEPT)


@request(code=54, route='ctl -> admin, admin -> master', since=2)
class DescribeConflicts:
    """The objects and the classes that have conflicted most since then, over all clients."""
    since: Time

    class Answer:
        since: Time                 # from when on they are counted: a full hour, or all it knows
        conflicts: List(Conflicts, 2 * CONFLICTS_KEPT)      # those that were met most come first


@request(code=57, route='master -> storage, master -> master, master -> admin', since=2)
class TellVitals:
    """How is the process of the receiver?"""
    class Answer:
        vitals: Optional(Vitals)    # None: it is not measured


@request(code=58, route='admin -> master', since=2)
class DescribeVitals:
    """What all daemons that are there have said last of their processes."""
    class Answer:
        nodes: List(Vitals, MAX_NODES)


@request(code=63, route='ctl -> admin, admin -> master')
class AddStorages:
    """These storages, which wait, belong to the cluster; without any, all that wait do."""
    nodes: List(NodeId)

    class Answer:
        message: Text


@request(code=64, route='ctl -> admin, admin -> master')
class Tweak:
    """Spread the rows evenly over the storages that run, but for those that are `leaving`.  With
    `dry_run` nothing is changed."""
    leaving: List(NodeId)
    dry_run: Bool

    class Answer:
        message: Text
        table: Table                # as it is or would be from now on


@request(code=65, route='ctl -> admin, admin -> master')
class DropStorage:
    """This storage does not belong to the cluster any more."""
    node: NodeId

    class Answer:
        message: Text


@request(code=90, route='ctl -> admin, admin -> master', since=2)
class Retire:
    """These storages leave the cluster once others have what they have, or are only `drained`: they
    stay without rows.  With `cancel` they can have rows again."""
    nodes: List(NodeId, MAX_NODES)
    cancel: Bool
    drained: New(Bool, False)

    class Answer:
        message: Text
        leaving: List(NodeId, MAX_NODES)    # all that have not left yet, and all that are drained


@request(code=110, route='ctl -> admin, admin -> master', since=2)
class SetPrimary:
    """This master is to lead, or to lead no more.  If that is not so already, the primary hands
    over, and answers once its successor asks for a term."""
    master: MasterId
    leads: Bool

    class Answer:
        message: Text


@request(code=66, route='ctl -> admin, admin -> master')
class SetReplicas:
    """So many copies of each row are wanted, beside the first one."""
    replicas: Count

    class Answer:
        message: Text


@request(code=67, route='ctl -> admin, admin -> master')
class KillNode:
    """End the process of a storage, or of another admin; disconnect a client."""
    node: NodeId

    class Answer:
        message: Text


@request(code=68, route='ctl -> admin, admin -> master')
class Truncate:
    """Bring the whole cluster back to this tid: what is above is removed."""
    tid: Tid

    class Answer:
        message: Text


@request(code=100, route='master -> storage', since=2)
class FindLast:
    """Which transaction is the last one up to this tid?"""
    upto: Tid

    class Answer:
        tid: Tid                    # 0: there is none


# -- several masters (docs/design/masters.md) ------------------------------------------------
@request(code=70, route='master -> storage, master -> master')
class Canvass:
    """Could the sender become primary?  Nothing changes by this question."""
    class Answer:
        promised: Term              # the highest term promised, to whomever
        led: Bool                   # by a primary, or a candidate, that the sender hears
        cluster_id: Optional(Uuid)  # of the cluster that the sender knows
        table: Optional(Table)      # these three as in `RequestTerm`
        in_force: Optional(Table)
        members: List(Member)


@request(code=71, route='master -> master')
class CompareMasters:
    """The masters that the sender was told of; who was told of others refuses."""
    masters: List(Address, MAX_MASTERS)
    durable: Bool                   # has it a state file?

    class Answer:
        identity: Uuid              # of the receiver, and the rest likewise
        durable: Bool
        name: Label
        protection: New(ProtectionType, 0)


@request(code=72, route='master -> storage, master -> master')
class ConfirmTerm:
    """Is this the highest term that the receiver has promised?"""
    term: Term

    class Answer:
        confirmed: Bool


@request(code=8, route='master -> client', since=2)
class HoldFinish:
    """Another master is to lead soon.  Who has answered sends no more
    *finish*, and begins its open transactions again under the next primary."""
    class Answer:
        pass


@request(code=9, route='master -> master', since=2)
class TakeOver:
    """Ask for a term now: the sender is the primary, and hands over.  Refused by a master that
    could not be elected."""
    class Answer:
        pass


# -- backups (docs/design/backups.md) ---------------------------------------------------------
@request(code=77, route='client -> master', since=2)
class ReportBackup:
    """A backup has all up to `tid`, which was the last transaction `age` seconds ago.  Who may only
    read can say so.  Answered when storages keep it."""
    tid: Tid
    age: Count

    class Answer:
        pass


@request(code=78, route='master -> storage', since=2)
class KeepBackup:
    """This is the last backup; durable before the answer."""
    backup: Backup

    class Answer:
        pass


@packet(code=79, route='storage -> master', since=2)
class BackupKept:
    """What the sender was told last by `KeepBackup`, if anything: before it grants a term."""
    backup: Backup


# -- a cluster that follows another one (docs/design/standby.md) ----------------------------
@request(code=92, route='client -> storage', since=2)
class CopyHistory:
    """As `ListRecords`, with the chunks of blobs, or as `ListTransactions` for `metadata`."""
    metadata: Bool
    start: Tid
    after_oid: Optional(Oid)
    stop: Tid
    rows: Rows

    class Answer:
        parts: List(Data)           # together: the frame of the answer to that, compressed by zlib


@request(code=93, route='client -> master', since=2, writes=True)
class Follow:
    """The sender can copy from the upstream cluster, and has come so far.  One client at a time is
    appointed to do so, until it is lost, or has trouble while another one asks."""
    lag: Lag

    class Answer:
        appointed: Bool
        last_tid: Tid               # shown or not; nothing is in finish
        dry_run: New(Bool, False, since=3)      # the operator waits for PlanFollowing


@request(code=94, route='client -> master', since=2, writes=True)
class SetUpstream:
    """Of who is appointed, and knows that `last_tid` is the last transaction.  One table has this
    `upstream`, removes what is above `keep`, and begins this `pack` unless it is none.  `message`
    is for the operator who waits for STARTING_BACKUP.  The sender has checked that the cluster can
    follow with `last_pack`, and that this has left the state at `keep` intact."""
    upstream: Upstream
    last_tid: Tid
    keep: Optional(Tid)
    pack: Pack
    message: Text
    last_pack: New(Optional(Pack), None, since=3)
    dry_run: New(Bool, False, since=3)      # only answer PlanFollowing

    class Answer:
        pass


# -- copies of rows ---------------------------------------------------------------------------
@request(code=80, route='master -> storage')
class Digest:
    """What the receiver has in this row after `start` and up to `stop`, records or `metadata`, so
    that it can be compared with what others have.  It says how far that goes: a bounded part."""
    row: Count
    metadata: Bool
    start: RecordPosition
    stop: RecordPosition

    class Answer:
        digest: Checksum            # of all that is there, data included
        count: Count
        broken: Bool                # it is one that can't be read; with `count` 0, all that follows
        next: RecordPosition
        mends: New(Bool, False)     # the sender mends it, if another copy has it


@request(code=81, route='ctl -> admin, admin -> master')
class Check:
    """Compare the copies of these rows, with min_tid <= tid <= max_tid, and repair what is wrong.
    What comes of it is told by conditions and in the log."""
    rows: List(CheckedRow)
    min_tid: Tid
    max_tid: Tid

    class Answer:
        message: Text


@packet(code=91, route='storage -> master', since=2)
class DiskFull:
    """The sender has no space for what clients store: where others have what it has, it is to be
    left behind."""


@packet(code=82, route='storage -> master')
class FillProgress:
    """How far the sender has come with what `Fill` told, from time to time."""
    rows: Count                     # that are not copied yet
    bytes: Count                    # copied since that began
    done: Part                      # of all, as far as it can tell


@request(code=85, route='client -> master', writes=True)
class OrderPack:
    """Remove from the history what is not needed to read it as of `tid` or later, and objects that
    were collected by a transaction up to `collected`: nothing up to then refers to them.  Answered
    when all storages that are there have done so.  It may be said again, to another primary as
    well; refused while another pack runs."""
    tid: Tid
    collected: Tid

    class Answer:
        removed: Count              # revisions, each copy counted


@packet(code=86, route='master -> client')
class PackAdvanced:
    """How far the pack has come that the receiver has ordered, from time to time."""
    done: Part
    removed: Count                  # revisions, each copy counted


@packet(code=87, route='storage -> master')
class PackProgress:
    """How far the sender has come with this pack, from time to time, and at its end."""
    pack: Pack
    done: Part                      # 1000: all that can be read there is packed
    removed: Count                  # revisions, since that began


@request(code=88, route='ctl -> admin, admin -> master, master -> storage')
class Shrink:
    """Give back to the file system what a database does not use, in the background."""

    class Answer:
        message: Text


@request(code=89, route='ctl -> admin, admin -> master, client -> master', since=2, writes=True)
class SetPackGc:
    """Whether packs remove objects that nothing refers to, where who orders one does not say."""
    collects: Bool

    class Answer:
        message: Text


@request(code=84, route='master -> storage')
class RemoveAbove:
    """What was committed above `tid` up to `last`, if that is higher, is not in the history any
    more: the receiver is of this one now.  Durable before the answer."""
    history: Uuid
    tid: Tid
    last: Tid

    class Answer:
        last_tid: Tid               # the highest there is now
