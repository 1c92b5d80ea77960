"""Types of the fields of packets.  type_system.py compiles their checks."""
from enum import IntEnum

from . import limits
from .cluster_versions import CLUSTER_2_9, CLUSTER_VERSIONS
from .type_system import (HEADER, UTF8, Default, Enum, Integer, List, New, Optional, Sized, Struct,
                          Type)
from .versions import NEO_2_9, NEO_3_0

MAX_ID = (1 << 63) - 1          # oids, tids and ttids are below 2^63
ZERO = 0                        # the root object; and "before any transaction" as a tid
# The chunks of blobs have oids from here on: the number that the primary has given for one, and
# this.  So none is that of an object that comes from elsewhere, and an oid tells what it is.
CHUNKS = 1 << 62
# The highest that anybody may use: above it there is room for what follows a last one, such as the
# next tid, a mark above an oid, or `tid + 1` as the end of a range.
MAX_OID = CHUNKS - (1 << 32)    # of objects; chunks end as far below MAX_ID
MAX_TID = MAX_ID - (1 << 48)
# So many seconds an import may be ahead of the clock, so that a history that once was can be
# restored.  All that is committed later has to be later still, until the clock has caught up.
MOST_AHEAD = 366 * 86400.0
# Likewise the oid of an object that is stored, unless higher ones are in use: it uses up all below.
MOST_OIDS_AHEAD = 1 << 40

Oid = Integer('Oid', MAX_ID)
Tid = Integer('Tid', MAX_ID)
Ttid = Integer('Ttid', MAX_ID)
Count = Integer('Count', MAX_ID)
Part = Integer('Part', 1000)    # of what is to be done: thousandths
MAX_TERM = (1 << 20) - 1        # the upper bits of a ttid
Term = Integer('Term', MAX_TERM)
# So many there can't have been elsewhere while a cluster is served: who says so is not believed.
MOST_TERMS_AHEAD = 1 << 12
Session = Integer('Session', MAX_ID)
Bool = Type('Bool', '(type({0}) is bool)')
# A moment that tids can be made of, and that can be written as a date: until the year 4147.
MAX_TIME = 1 << 36
Time = Type('Time', '(type({0}) is float and 0 <= {0} <= %d)' % MAX_TIME)
Expiry = Integer('Expiry', 1 << 38)     # of a certificate, in seconds: beyond the year 9999
Text = Sized('Text', 'str', limits.MAX_TEXT)
Status = Sized('Status', 'str', 1)              # of a transaction, as ZODB has it
Label = Sized('Label', 'str', limits.MAX_NAME)
Machine = Sized('Machine', 'str', limits.MAX_MACHINE)
Database = Sized('Database', 'str', limits.MAX_DATABASE)
Name = Type('Name', '(type({0}) is str and 0 < len({0}) <= %d)' % limits.MAX_NAME,
            largest=Label.largest)


def _id(name, letters):
    """Of one kind of node, or of several."""
    return Type(name, "(type({0}) is str and 1 < len({0}) <= 12 and {0}[0] in '%s'"
                      " and {0}[1:].isdecimal())" % letters, largest=HEADER + 12 * UTF8)


NodeId = _id('NodeId', 'MSAC')
StorageId = _id('StorageId', 'S')
MasterId = _id('MasterId', 'M')
VoterId = _id('VoterId', 'MS')
Uuid = Type('Uuid', '(type({0}) is bytes and len({0}) == 16)', largest=HEADER + 16)
BucketId = Type('BucketId', '(type({0}) is bytes and len({0}) == 8)', largest=HEADER + 8)
Checksum = Type('Checksum', '(type({0}) is bytes and len({0}) == 16)', largest=HEADER + 16)
Data = Sized('Data', 'bytes', limits.MAX_OBJECT)
Run = Type('Run', '(type({0}) is int and 0 < {0} <= %d)' % limits.MAX_RUN, largest=HEADER)
# NEO 2.9 cannot decode a higher version than its own.  Its `neoctl` and the other site are served
# even by a finalized cluster.
Version = Type('Version', '(type({0}) is int and {0} in %s)' % (CLUSTER_VERSIONS,), largest=HEADER,
               to_older={NEO_2_9: 'min({0}, %d)' % CLUSTER_2_9})
Trail = Sized('Trail', 'bytes', 8 * limits.TRAIL)       # oids of 8 bytes each, little-endian
IndexData = Sized('IndexData', 'bytes', limits.INDEX_BLOCK)
Bytes = Sized('Bytes', 'bytes', limits.MAX_METADATA)


def as_label(value):
    """The beginning of these bytes, such as the user of a transaction, as a text."""
    return value[:UTF8 * limits.MAX_NAME].decode(errors='replace')[:limits.MAX_NAME]


def as_reason(text):
    """As much of it as may be told to everybody."""
    packed = text.encode(errors='replace')
    if len(packed) <= limits.MAX_REASON:
        return text
    return packed[:limits.MAX_REASON - 3].decode(errors='ignore') + '…'


class NodeKind(IntEnum):
    MASTER, STORAGE, ADMIN, CLIENT, CTL = range(5)


class NodeState(IntEnum):
    """PENDING: running, but not in the partition table yet.  UNKNOWN: in the table, but never
    seen."""
    RUNNING, DOWN, PENDING, UNKNOWN = range(4)


class Protection(IntEnum):
    """Who may connect to a node.  OPEN: anyone who can reach it, as far as it knows.  TRUSTED: only
    its own machine can reach it, or the operator trusts all that can.  ACCEPTS and CONNECTS: with
    or without TLS, while TLS is being enabled; with CONNECTS, its own connections use TLS.
    UNKNOWN: not reported."""
    UNKNOWN, OPEN, TRUSTED, SECRET, ACCEPTS, CONNECTS, TLS = range(7)


class Reach(IntEnum):
    """PARTIAL: some peers cannot reach a running node.  BLOCKING: as a result, most applications
    cannot commit."""
    OK, PARTIAL, BLOCKING = range(3)


class Severity(IntEnum):
    """WARNING: something needs attention.  CRITICAL: applications cannot commit, or both sites do.
    The values are the exit statuses of monitoring plugins."""
    OK, WARNING, CRITICAL = range(3)


class Departure(IntEnum):
    """How a storage left the cluster: DROPPED by the operator, or REPLACED automatically.  A
    replaced storage keeps its data if it returns."""
    NONE, DROPPED, REPLACED = range(3)


class CellState(IntEnum):
    UP_TO_DATE, OUT_OF_DATE, FEEDING, CORRUPTED = range(4)


class ClusterState(IntEnum):
    RECOVERING, VERIFYING, RUNNING, STOPPING, STARTING_BACKUP, BACKINGUP, STOPPING_BACKUP = range(7)


class ClientKind(IntEnum):
    """What a client is.  A STANDBY belongs to another site.  A WORKER is a job or a command of this
    site: a pack, a restore, or the replication that writes to a standby."""
    APPLICATION, STANDBY, BACKUP, WORKER = range(4)


class HoldKind(IntEnum):
    """What needs the history: a reader, a running backup or export, a standby, or an import."""
    SNAPSHOT, BACKUP, STANDBY, IMPORT = range(4)


class TurnRequest(IntEnum):
    """What a member wants of the turn to write a backup.  INSIST takes it from another member."""
    NONE, ASK, INSIST, RELEASE = range(4)


class PlaceState(IntEnum):
    """What a neoserver knows of the place of its backup.  NONE: it has no backup.  FREE: no site is
    there.  TAKEN: a site is there, or a restore has set one aside.  OWN: its cluster's site is."""
    NONE, FREE, UNKNOWN, UNREADABLE, TAKEN, OWN = range(6)


class ServerOrder(IntEnum):
    """SET_ASIDE stops the master and the storage of a neoserver, and sets their files aside.  BEGIN
    starts them on new files.  SAVE makes it back up the waiting commits now, and is only for a
    server that says that it `is_writing`."""
    SET_ASIDE, BEGIN, SAVE = range(3)


class Incomplete(IntEnum):
    """Why a cluster does not have all of its data."""
    NO, EMPTIED, RESTORE, MIGRATION, FIRST_COPY, UPSTREAM, PROMOTED = range(7)


class RefusalCause(IntEnum):
    """Why applications are kept out: an unfinished RESTORE in place, the primary's own SERVER, an
    unfinished REFRESH, or a new cluster beside an EARLIER_BACKUP.  No primary reports UNKNOWN."""
    UNKNOWN, RESTORE, SERVER, REFRESH, EARLIER_BACKUP = range(5)


class Encoding(IntEnum):
    """The format of a stored revision: its data, plain or compressed; BLOB: a list of the objects
    that hold the chunks of a blob, plus its data; CHUNK: one of those chunks.  A deletion has no
    bytes, and is PLAIN, or COLLECTED if a pack found the object unreachable."""
    PLAIN, ZLIB, ZSTD, BLOB, CHUNK, COLLECTED = range(6)


# The encoding of a deletion that stands, in a standby, for what a pack has removed upstream.
REMOVED_BY_PACK = Encoding.CHUNK


class Outcome(IntEnum):
    """How a run of the collecting worker has ended.  IMPOSSIBLE: it cannot tell what is garbage."""
    DONE, FAILED, IMPOSSIBLE = range(3)


class ErrorCode(IntEnum):
    """Why a request was refused; the client maps these to exceptions."""
    PROTOCOL = 0        # the packet is invalid; the connection is closed
    NOT_READY = 1       # try again a little later, or elsewhere
    REFUSED = 2         # refused outright; the message says why
    NO_OBJECT = 3       # no such object
    NO_REVISION = 4     # the object exists, but not the requested revision
    NOT_HERE = 5        # this storage has no readable cell for it
    UNKNOWN_TTID = 6    # the transaction is not, or no longer, known here
    RETRY = 7           # the transaction cannot be committed as routed; begin it again
    BROKEN_DATA = 8     # stored data does not match its checksum
    FULL = 9            # free space is below the reserve
    READ_ONLY = 10
    ANOTHER_CLUSTER = 11
    VERSION = 12        # no protocol version in common


Address = Struct('Address', host=Name, port=Integer('Port', 65535))
NodeKindType = Enum(NodeKind)
NodeStateType = Enum(NodeState)
ProtectionType = Enum(Protection)
ReachType = Enum(Reach)
SeverityType = Enum(Severity)
DepartureType = Enum(Departure)
CellStateType = Enum(CellState)
ClusterStateType = Enum(ClusterState)
ClientKindType = Enum(ClientKind)
HoldKindType = Enum(HoldKind)
TurnRequestType = Enum(TurnRequest)
PlaceStateType = Enum(PlaceState)
ServerOrderType = Enum(ServerOrder)
IncompleteType = Enum(Incomplete)
RefusalCauseType = Enum(RefusalCause)
EncodingType = Enum(Encoding)
ErrorCodeType = Enum(ErrorCode)

# -- nodes and the partition table ------------------------------------------------------------
TableKey = Struct('TableKey', """Orders partition tables: by term, then by version within the
term.""", term=Term, ptid=Count)
Cell = Struct('Cell', storage=StorageId, state=CellStateType)
Cut = Struct('Cut', """A branch point: a truncation or a forced start.  The cluster moves from the
timeline `former` to `history`, which omits the earlier commits above `tid` and up to `last`.  A
forced start kept only the storages and masters whose identities are in `kept`.  If `term` is set
(that of the primary that removed them), the removed transactions may return with their tids.
`packed` is the tid of the last pack before the branch point.""",
             former=Uuid, history=Uuid, tid=Tid, last=Tid, kept=List(Uuid, limits.MAX_NODES),
             term=Default(Term, 0), packed=Default(Tid, 0))
Pack = Struct('Pack', """A pack removes revisions that are not needed to read the database as of
`tid` or later, and objects garbage-collected by a transaction up to `collected`.  `last` was the
last transaction when it was requested.  With `tid` 0 it removes no revision: the history was packed
up to `last` before it was copied here.""", tid=Tid, last=Tid, collected=Tid)
NO_PACK = Pack(0, 0, 0)
Dispute = Struct('Dispute', """A partition whose copies must be compared from tid `first` to `last`.
The copy on `right` is authoritative, by the operator's decision, and is kept until then.  With
None, the copies differ, the correct one is unknown, and all are kept.""",
                 row=Count, right=Optional(StorageId), first=Tid, last=Tid)
Upstream = Struct('Upstream', """The upstream cluster of this standby, and the timeline (`history`)
that was replicated.  If `whole` is set, later transactions lack what an upstream pack removed, and
are not visible yet.  After promotion, `ended` is the timeline on which this cluster continued, and
`whole` is the last transaction that it replicated.""",
                  cluster=Name, cluster_id=Uuid, history=Uuid, whole=Optional(Tid),
                  ended=Optional(Uuid))
Offer = Struct('Offer', """The switchover `id` offers the next site epoch `to` the standby with
this cluster id.  Once the `last` transaction of the timeline `history` is named, the offer is
granted for good.""",
               id=Uuid, to=Uuid, history=Uuid, last=Optional(Tid))
Site = Struct('Site', """The highest site `epoch` that this cluster knows of.  It began at the UNIX
`time`, when a standby was promoted to the timeline `promotion`.  A `fenced` cluster refuses writes,
because its other site has taken over, or has an `offer`.""",
              epoch=Count, promotion=Optional(Uuid), fenced=Bool, time=Default(Count, 0),
              offer=Default(Optional(Offer), None))
Claim = Struct('Claim', """This cluster is the active site, in the epoch of `site`.  `copy_of` is
the cluster id of its former upstream.""",
               cluster=Name, cluster_id=Uuid, copy_of=Optional(Uuid), site=Site)
NO_SITE = Site(0, None, False)
Bucket = Struct('Bucket', """A `prefix` in the S3 bucket `name`, at the `endpoint` URL (empty: the
default one).  Blob records name it by its `id`, which stays when the objects are copied elsewhere.
""", id=BucketId, name=Name, prefix=Label, endpoint=Label)
BucketRound = Struct('BucketRound', """The `id` of the last round of deletion that was committed for
a bucket, and those of `earlier` ones.  The id 0 marks a bucket that is forgotten.""",
                     bucket=BucketId, id=Count, earlier=List(Count, limits.EARLIER_ROUNDS))
PinnedStandby = Struct('PinnedStandby', """A cluster that has copied references to buckets.""",
                       cluster=Name, cluster_id=Uuid)
BlobSettings = Struct('BlobSettings', """New blobs of more than `above` bytes go to the bucket
`current`, under names of this `generation`; with None, all stay in the cluster.  `buckets` are all
that records may name.  An unneeded object is kept for `grace` seconds.  `suspended` says why
nothing is deleted, or is empty.""", current=Optional(BucketId), above=Count,
                      buckets=List(Bucket, limits.MAX_BUCKETS), generation=Count, grace=Count,
                      suspended=Label, rounds=List(BucketRound, limits.MAX_BUCKETS),
                      standbys=List(PinnedStandby, limits.MAX_STANDBYS))
NO_BUCKETS = BlobSettings(None, 256 * limits.KiB, (), 0, 7 * 86400, '', (), ())
Policies = Struct('Policies', """The settings by which the cluster looks after itself: seconds, or
None if that is off.  With `prunes`, packs remove the metadata of transactions that have no record
left.  The policies named in `suspended` have no effect until they are set again.
`placeholders` marks a copy that was made without the contents of its blobs.""",
                  rebuild_after=Optional(Count), check_every=Optional(Count),
                  keep_history=Optional(Count), collect_every=Optional(Count), prunes=Bool,
                  suspended=List(Name, limits.MAX_POLICIES), placeholders=Bool, blobs=BlobSettings)
NO_POLICIES = Policies(None, None, None, None, False, (), False, NO_BUCKETS)
RowCopy = Struct('RowCopy', """One storage's copy of a partition.""", row=Count, storage=StorageId)
Replacement = Struct('Replacement', """The storage `new` takes the place of `old`, which keeps its
cells until the other copies are verified.""", old=StorageId, new=StorageId)
Rebuild = Struct('Rebuild', """What `rebuild-after` has changed.  The cells in `stand_ins` were
added for absent storages, and are removed once their partitions have enough other copies.""",
                 stand_ins=List(RowCopy, limits.MAX_STAND_INS),
                 replacements=List(Replacement, limits.MAX_NODES))
NO_REBUILD = Rebuild((), ())
Maintenance = Struct('Maintenance', """A `node` is in maintenance until the cluster has served for
so many `seconds` since the table `ptid`.""", node=VoterId, ptid=Count, seconds=Count)
Listed = Struct('Listed', """A master in the stored list.  It has this `id` unless its state file
says otherwise.""", id=MasterId, address=Address)
MasterList = Struct('MasterList', """The `listed` masters of the committed table with this
`key`; without any, the configured lists apply.  The list with the highest key is current.""",
                    key=TableKey, listed=List(Listed, limits.MAX_MASTERS))
NO_LIST = MasterList(TableKey(0, 0), ())
Table = Struct('Table', """The partition table.  `masters` lists those with a state file: they vote,
as do storages with a readable cell.  `cuts` lists the branch points, oldest first.  Nothing up to
`packed` can be undone; `last_pack` is the pack that storages carry out.  Storages in `leaving` hand
their partitions to others and then leave the cluster, except the `drained` ones, which stay without
partitions.  `restoring` means that the data is incomplete.  `run` consecutive oids share a
partition: 1 for the placement `modulo`.  Transactions up to `pruned` that have no record left may
lack their metadata too.  `listed` is empty until a command changes the masters.  `version` is the
cluster version (cluster_versions.py).""",
               term=Term, ptid=Count, replicas=Integer('Replicas', limits.MAX_REPLICAS),
               rows=List(List(Cell, limits.MAX_CELLS), limits.MAX_PARTITIONS),
               masters=List(MasterId, limits.MAX_MASTERS), cuts=List(Cut, limits.MAX_CUTS),
               packed=Tid, last_pack=Pack, leaving=Default(List(StorageId, limits.MAX_NODES), ()),
               collects=Default(Bool, True),
               disputes=Default(List(Dispute, limits.MAX_PARTITIONS), ()),
               drained=Default(List(StorageId, limits.MAX_NODES), ()),
               upstream=Default(Optional(Upstream), None), restoring=Default(Bool, False),
               run=Default(Run, 1),
               policies=Default(Policies, (*NO_POLICIES[:-1], tuple(NO_BUCKETS))),
               pruned=Default(Tid, 0), rebuild=Default(Rebuild, tuple(NO_REBUILD)),
               maintenance=Default(List(Maintenance, limits.MAX_NODES), ()),
               site=Default(Site, tuple(NO_SITE)),
               listed=Default(List(Listed, limits.MAX_MASTERS), ()),
               version=Default(Version, CLUSTER_2_9))
Rows = List(Count, limits.MAX_PARTITIONS)       # of a partition table
Member = Struct('Member', """Maps an id to a storage or master, which is recognized by its identity
before it learns its id.  Its last name, address and topology identify it while it is down.  A
storage that was not `added` is not part of the cluster yet, or has `left` it.""",
                id=VoterId, identity=Uuid, name=Label, address=Optional(Address), added=Bool,
                topology=Default(Machine, ''), left=Default(DepartureType, 0))
DiskShortage = Struct('DiskShortage', """A storage's disk is `full`, or nearly so.  `text` is the
part of its condition that reports this.""", full=Bool, text=Text)
Pricing = Struct('Pricing', """What data costs in a storage's engine, in bytes.  A `page` has
`usable` space for rows.  A row has a `header` beside its data, and takes `index` more in other
trees.  Data longer than `inline` has a row of its own.  A row longer than `local` continues on
pages that hold `overflow` each, and leaves a `stub` behind; with `splits`, also what would not fill
such a page.  Values from `in_file` on may be padded to a `block`.  Pages of records may be only
`fill` percent full.  A restore needs up to `working` space besides, and a `promise` for each row in
flight.""",
                 page=Count, usable=Count, header=Count, index=Count, inline=Count, local=Count,
                 overflow=Count, stub=Count, splits=Bool, in_file=Count, block=Count, fill=Count,
                 working=Count, promise=Count)
DiskUse = Struct('DiskUse', """The `size` of a storage's disk, the bytes that are `free` for more
data, and those that its data has `used`.  None: unknown.  Of the free bytes, so many are `unused`
inside the database.  Other programs recognize the disk by its `file_system`.""",
                 size=Optional(Count), free=Optional(Count), used=Optional(Count),
                 unused=Default(Optional(Count), None),
                 pricing=Default(Optional(Pricing), None),
                 file_system=Default(Optional(Label), None))
UNKNOWN_DISK = DiskUse(None, None, None)
DatabaseServer = Struct('DatabaseServer', """The machine of a storage's database server, as the
server reports it.  The `id` distinguishes machines that have the same `host` name.""",
                        host=Label, id=Label)
Figure = Struct('Figure', """A number for monitoring, which may concern one `node`.""",
                name=Name, node=Optional(NodeId), value=Count)
Problem = Struct('Problem', """Something that needs the operator's attention.  Its `subject` is a
node id or a keyword, and empty where a node's problems are listed.  Its `item` names what several
nodes have in common, such as a certificate.""",
                 kind=Name, subject=Label, severity=SeverityType, text=Text,
                 figures=Default(List(Figure, limits.MAX_FIGURES), ()), item=Default(Label, ''))
Problems = List(Problem, limits.MAX_PROBLEMS)
NodeInfo = Struct('NodeInfo', """`topology` is the machine of a daemon, as far as known,
`condition` describes the node's problem, if any, and `database` names a storage's backend.  The
partitions in `broken` lack some records until they are repaired.  A client's `identity` acts as its
credential, and is sent only to storages.  Unless `reach` is OK, `condition` begins with the peers
that cannot reach the node.  If peers have `refused` its certificate, it begins with that.
`problems` has its parts as fields.  Clients wait for the vote of a slow storage that `is_awaited`,
although it is only catching up.""",
                  id=NodeId, kind=NodeKindType, address=Optional(Address),
                  state=NodeStateType, name=Label, topology=Machine, condition=Text,
                  database=Database, broken=Default(Rows, ()),
                  protection=Default(ProtectionType, 0), identity=Default(Optional(Uuid), None),
                  reach=Default(ReachType, 0), disk=Default(Optional(DiskShortage), None),
                  refused=Default(Bool, False),
                  lacks_files=Default(Bool, False),
                  server=Default(Optional(DatabaseServer), None),
                  problems=Default(Problems, ()),
                  is_awaited=Default(Bool, False))
NodeProtocol = Struct('NodeProtocol', """The protocol `version` that a node or client speaks with
the primary.""", id=NodeId, version=Count)
Certificate = Struct('Certificate', """The common `name` of a TLS certificate, and when its validity
starts and ends, in seconds since 1970.""", name=Label, start=Expiry, end=Expiry)
Trust = Struct('Trust', """What a node would use for a new connection, as digests: its `certificate`
and the `issuers` of its chain; the `authorities` in its ca.crt, and the certificates that these
have `revoked`.  `is_valid` says that the node would accept its own certificate now.""",
               certificate=Uuid, issuers=List(Uuid, limits.MAX_NODES), is_valid=Bool,
               authorities=List(Uuid, limits.MAX_NODES), revoked=List(Uuid, limits.MAX_NODES))
Unreached = Struct('Unreached', storage=StorageId, reason=Text)
Filling = Struct('Filling', """Replication progress of a storage: bytes copied, and seconds
remaining (None: not known yet).""", storage=NodeId, bytes=Count, seconds=Optional(Count))
Packing = Struct('Packing', """Progress of the last pack on a storage: thousandths done (1000 once
finished), revisions removed, and seconds remaining (None: not known yet).""",
                 storage=NodeId, done=Part, removed=Count, seconds=Default(Optional(Count), None))
Backup = Struct('Backup', """A backup that is complete up to `tid`, which was the last transaction
at `time`.""", tid=Tid, time=Time)
BackupAge = Struct('BackupAge', """The `last` backup, if one is known, and its age in `seconds`.  An
admin node adds the maximum age, `most` (0: no limit).  A backup that is not one of the present data
is left out, and `obsolete` says why.""",
                   last=Optional(Backup), seconds=Count, most=Count,
                   obsolete=Default(Label, ''))
JobProblem = Struct('JobProblem', """A `job` that has failed or is unfinished: "backup check",
"diverged backup", "backup expiry", "migration", "copy" or "awaited restore".  A migration
`is_in_use` if applications have committed since (None: unknown, or another job).""",
                    job=Name, text=Text,
                    is_in_use=Default(Optional(Bool), None))
Refusal = Struct('Refusal', """Why a running cluster admits no application that may write.""",
                 cause=RefusalCauseType, text=Text)
Lag = Struct('Lag', """Replication lag of a standby: it has everything committed until
`milliseconds` ago, and lacks `transactions`, or `more` (None: unknown).  `trouble` says why it
cannot continue.""",
             milliseconds=Optional(Count), transactions=Optional(Count), more=Bool, trouble=Text)
Attempt = Struct('Attempt', """A switchover: what it waits for, or why it has `failed`.""",
                 id=Uuid, failed=Bool, text=Text)
SiteReport = Struct('SiteReport', """A cluster's state, for its other site.  It has recent reports
of the cluster id that it `watches`, which named the offer `saw_offer`.  The `attempt` of a standby
is a request to its upstream.  `obstacle` says why it cannot take part in a switchover; if that
`is_transient`, the command is repeated.""",
                    cluster=Name, cluster_id=Uuid, history=Uuid, site=Site,
                    upstream=Optional(Upstream), last_tid=Tid, pack=Pack, collects=Bool,
                    policies=Policies, lag=Optional(Lag), watches=Optional(Uuid),
                    saw_offer=Optional(Uuid), attempt=Optional(Attempt), obstacle=Text,
                    version=Default(Version, CLUSTER_2_9),
                    in_drill=Default(Optional(Bool), None),
                    incomplete=Default(Optional(IncompleteType), None),
                    is_importing=Default(Bool, False),
                    is_transient=Default(Bool, False))
SiteStatus = Struct('SiteStatus', """A fence or a drill (`problem`), the last switchover, and
a recent report of the `other` site.  If the pair `is_split`, both sites accept writes.""",
                    problem=Text, attempt=Optional(Attempt), other=Optional(SiteReport),
                    is_split=Default(Bool, False))
PolicyStatus = Struct('PolicyStatus', """What the policy `name` is doing and will do next (`text`),
and what needs the operator's attention (`problem`).  Either may be empty.""",
                      name=Name, text=Text, problem=Text,
                      figures=List(Figure, limits.MAX_POLICIES * limits.MAX_NODES))
OutcomeType = Enum(Outcome)
OidList = Sized('OidList', 'bytes', limits.MAX_CANDIDATES)
Candidates = Struct('Candidates', """The objects that a collection found unreferenced on the
timeline `history`, and has spared.  None had been written after `tid`.  `oids` is compressed.""",
                    key=Count, history=Uuid, tid=Tid, oids=OidList)
Collected = Struct('Collected', """The result of a run of the collecting worker at the pack time
`tid`: the `objects`, their `bytes` and the `chunks` that it removed, and the objects that it
`spared`.  `candidates` is the key of their list, or 0 if that is empty.""",
                   outcome=OutcomeType, message=Text, tid=Tid, objects=Count, bytes=Count,
                   chunks=Count, spared=Count, candidates=Count, has_chunks=Bool)
ConfirmedRound = Struct('ConfirmedRound', """This standby refers to nothing that the `round` has
condemned.""", cluster_id=Uuid, round=Count)
Swept = Struct('Swept', """The result of a round of deletion, unless it has a `failure`, which
`is_refusal` if trying again cannot help.  `owner` is empty for this cluster.  Of the `objects` that
are left, the `condemned` ones are unreferenced, and the `pinned` ones are also past their grace
period.  The `pin` that has not confirmed the oldest of them has blocked it for `blocked` seconds.
`missing` objects are referenced.""",
               failure=Text, is_refusal=Bool, owner=Label, objects=Count, bytes=Count,
               condemned=Count, condemned_bytes=Count, deleted=Count, deleted_bytes=Count,
               pinned=Count, pin=Label, holder=Label, blocked=Count, missing=Count)
NOT_SWEPT = Swept('', False, '', 0, 0, 0, 0, 0, 0, 0, '', '', 0, 0)
HolderInfo = Struct('HolderInfo', """A standby or backup that has `copied` everything up to a tid.
It holds the history at `tid` `until` a time (0: no longer), and may have this `pin` in buckets.
`contact` is when it was last heard from (0: unknown).""",
                    kind=HoldKindType, id=Name, name=Label, copied=Tid, contact=Expiry, tid=Tid,
                    until=Expiry, pin=Label)
Note = Struct('Note', """Numbers and texts that a primary leaves for its successors.  The version
with the highest `term`, then `serial`, counts.""",
              name=Name, term=Term, serial=Count, numbers=List(Count, limits.NOTE_NUMBERS),
              texts=Default(List(Label, limits.NOTE_TEXTS), ()))
Floor = Struct('Floor', """A commit needs two readable copies of each partition that it writes to,
except those that are `lifted`.  If it `holds_all`, commits to any partition wait until all have
their copies.""", lifted=List(Count, limits.MAX_PARTITIONS), holds_all=Bool)
WriterClaim = Struct('WriterClaim', """What a cluster knows of the writer's record in the backup of
a `site`: it has had `token` at `beat`, and may have `next_token`.  `rival` says which record of
another cluster it has seen since.""",
                     site=Name, beat=Count, token=Label, next_token=Label, rival=Label)
ServerState = Struct('ServerState', """What a neoserver says about itself.  Its volume has the
cluster `cluster_id`, which keeps so many `copies`, and `is_sole` if that has no other master.  It
`awaits_restore` until applications may connect, and `is_growing` until it has added the other
members.  `directory` identifies the backup in its directory, if it has one.  It `is_busy` with a
command, and `is_held` while it keeps its master and storage stopped.  `set_aside` is the directory
of their files between two orders, and `obstacle` says why those cannot move.  Its disk has `size`
bytes.  It `is_writing` the backup, and `is_stopping` after a signal.  While the cluster cannot
start, its storage has all data up to `last_commit` (0: it lacks a partition), `is_behind` if it
knows that it has missed commits, and its backup ends at `last_saved`.  None: unknown.
Its master has saved the `timeline`, which forced starts have made out of the
`left_timelines`.  Restores have replaced the `predecessors` with its cluster.  It keeps
applications out while it `is_looking` at its backup, or if by that the cluster `is_outdated`.  Its
master has the `identity`.  A scale-down has dropped the masters whose identities are `retired`, and
has left this server as the only one.""",
                     cluster=Name, masters=List(Address, limits.MAX_MASTERS),
                     cluster_id=Optional(Uuid),
                     copies=Count, is_sole=Bool, awaits_restore=Bool, is_growing=Bool,
                     place=PlaceStateType, directory=Label, is_busy=Bool, is_held=Bool,
                     set_aside=Text, obstacle=Text, size=Count, free=Count,
                     is_writing=New(Bool, False, since=NEO_3_0),
                     is_stopping=New(Bool, False, since=NEO_3_0),
                     last_commit=New(Optional(Tid), None, since=NEO_3_0),
                     is_behind=New(Bool, False, since=NEO_3_0),
                     last_saved=New(Optional(Tid), None, since=NEO_3_0),
                     timeline=New(Optional(Uuid), None, since=NEO_3_0),
                     left_timelines=New(List(Uuid, limits.MAX_CUTS), (), since=NEO_3_0),
                     predecessors=New(List(Uuid, limits.MAX_PREDECESSORS), (), since=NEO_3_0),
                     is_looking=New(Bool, False, since=NEO_3_0),
                     is_outdated=New(Bool, False, since=NEO_3_0),
                     identity=New(Optional(Uuid), None, since=NEO_3_0),
                     retired=New(List(Uuid, limits.MAX_MASTERS), (), since=NEO_3_0))
Staging = Struct('Staging', """The mark of a staging copy: its `source`, and the `time` at which its
last refresh began.""", source=Label, time=Time, is_unfinished=Bool)
RestoredFrom = Struct('RestoredFrom', """The source of a restore: a `point` in time of a `branch` in
a backup of the cluster `cluster_id`.  The branch `began` so many microseconds after 1970.""",
                      cluster_id=Uuid, branch=Count, began=Count, point=Tid)
BackupPoint = Struct('BackupPoint', """The point in time `tid` of a `branch` in the backup at
`location`.""", location=Label, branch=Count, tid=Tid)
RestorePlan = Struct('RestorePlan', """An in-place restore goes to `point`, and a restore of `undo`
reverses it.  The backups that it makes have no tid above `newest`.  The last backup that it knows
was `reported` with so many milliseconds after 1970.""",
                     point=BackupPoint, undo=Optional(BackupPoint), newest=Tid, reported=Count)
RestoreEnd = Struct('RestoreEnd', """A restore from a backup of the cluster id `source` has finished
on the timeline `history`, whose `last` transaction was then this one.  `time` is by the clock that
gives tids, and above `last`, the timeline's start, and the time of any earlier restore.""",
                    history=Uuid, time=Tid, last=Tid, source=Uuid)
ClockGap = Struct('ClockGap', """The tids after `first`, up to `last`, were so many seconds `behind`
the system's clock, or `ahead` of it.  If both are 0, the clock has come back, and the tids were
right.  While it `is_open`, `last` is the present.""",
                  first=Tid, last=Tid, behind=Count, ahead=Count, is_open=Bool)
ClockGaps = List(ClockGap, limits.MAX_CLOCK_GAPS)
Room = Struct('Room', """A `storage` could hold its part of a database of `size` bytes, in place of
its present data.  None: unknown.  It has `cells` of the `partitions`, and is one of so many
`tenants` of its `disk`.""", storage=StorageId, size=Optional(Count),
              disk=Default(Optional(DiskUse), None),
              tenants=Default(Count, 1), cells=Default(Count, 1),
              partitions=Default(Count, 1))
SentAlert = Struct('SentAlert', """The last alert that was delivered to a `destination` about a
problem, which `subject` and `kind` identify.  It `is_open` unless that alert reported its end.
`time` is in seconds since 1970, and `times` counts how often the problem was reported.  Damage
`needs_check` if a restart makes the cluster forget it.""",
                   destination=Count, subject=Label, kind=Label, text=Label, time=Count,
                   times=Count, is_open=Bool, needs_check=Bool)
Delivery = Struct('Delivery', """An attempt to send an alert through a `channel`.  Once it
`has_ended`, `failure` says why it has not reached every recipient, or is empty.""",
                  channel=Label, has_ended=Bool, failure=Text)
# Seconds: 1, 1.5, 2, 3, 5 and 7 times each power of ten, from 0.1 ms to 70 s.
BOUNDS = tuple([float('%se%d' % (factor, power)) for power in range(-4, 2)
                for factor in ('1', '1.5', '2', '3', '5', '7')])
Durations = Struct('Durations', """A histogram of durations, and their sum.  The buckets have the
upper bounds 0.1, 0.15, 0.2, 0.3, 0.5, 0.7, 1… ms, up to 70 s; a last bucket counts anything
longer.""", counts=List(Count, len(BOUNDS) + 1), microseconds=Count)
StorageActivity = Struct('StorageActivity', """Activity of a storage since it joined: objects and
bytes served to clients, and how long the primary waited for it to make commits durable.""",
                         storage=StorageId, objects=Count, bytes=Count, commits=Durations)
Vitals = Struct('Vitals', """Process statistics of a daemon: uptime and CPU time in microseconds,
and memory in bytes.  A storage that can see its disk adds the available and total bytes.""",
                node=Optional(NodeId), release=Label, uptime=Count, processor=Count, memory=Count,
                disk_free=Optional(Count), disk_size=Optional(Count))
Spent = Struct('Spent', """Microseconds that a request spent on a storage: waiting for another
transaction's `lock`, reading and writing the database (`disk`), and committing (`fsync`).  Omitted
from an answer if negligible.""",
               lock=Count, disk=Count, fsync=Count)
SlowOperation = Struct('SlowOperation', """A slow commit, or a slow read of `oid`.  `client` is set
by the primary, and `where` describes what took the time.""",
                       time=Time, client=Label, microseconds=Count, oid=Optional(Oid),
                       class_name=Label, user=Label, description=Label, where=Label)
Conflicts = Struct('Conflicts', """Conflicts on an object, or on a whole class if `oid` is None: how
many occurred (`met`), how many made a transaction fail (`failed`), and how long commits took to
detect them.  `description` is that of a recent transaction that failed.""",
                   oid=Optional(Oid), class_name=Label, met=Count, failed=Count,
                   microseconds=Count, description=Default(Label, ''))

# -- objects and transactions -----------------------------------------------------------------
Record = Struct('Record', """A revision sent to a storage.  `base` is the tid that it is based on
(0: a new object; None: unchecked, for imports).  `tid` is imposed, or None for the transaction's
tid.  Without data, it is a deletion or a back-pointer to `data_tid` (undo).""",
                oid=Oid, base=Optional(Tid), tid=Optional(Tid), encoding=EncodingType,
                checksum=Checksum, data=Optional(Data), data_tid=Optional(Tid))
StoredRecord = Struct('StoredRecord', """A stored revision.""",
                      oid=Oid, tid=Tid, encoding=EncodingType, checksum=Checksum,
                      data=Optional(Data), data_tid=Optional(Tid))
Columns = Struct('Columns', """Stored revisions that have their own data, one column per field.
`checksums` and `data` are concatenated; `sizes` are those of the data.""",
                 oids=List(Oid), tids=List(Tid), encodings=List(EncodingType), checksums=Data,
                 sizes=List(Count), data=Data)
LastRevision = Struct('LastRevision', """An object's last revision, which may be a deletion.""",
                      oid=Oid, tid=Tid, exists=Bool)
Metadata = Struct('Metadata', """Transaction metadata sent to a storage; `tid` is as in Record.
`status` is the ZODB status, ' ' or 'p', and `extension` is ZODB's raw bytes.  `oids` lists the
objects written, in store order.""",
                  tid=Optional(Tid), status=Status, user=Bytes, description=Bytes, extension=Bytes,
                  oids=List(Oid))
StoredMetadata = Struct('StoredMetadata', """Stored transaction metadata.""",
                        tid=Tid, ttid=Ttid, status=Status, user=Bytes, description=Bytes,
                        extension=Bytes, oids=List(Oid))
Loaded = Struct('Loaded', """The last revision of an object below some tid, as in the answer to
Load.""", oid=Oid, tid=Tid, next_tid=Optional(Tid), encoding=EncodingType, checksum=Checksum,
                data=Data)
Found = Struct('Found', """The last revision of an object in a snapshot.""",
               oid=Oid, tid=Tid, encoding=EncodingType, checksum=Checksum, data=Data)
Ticket = Struct('Ticket', """A place in the queues for locks: the `sequence` of the last commit that
the client has learned of, and the time since.  The lowest ticket comes first.""",
                sequence=Count, microseconds=Count)
ObjectSerial = Struct('ObjectSerial', """An object, and the tid of one of its revisions.""",
                      oid=Oid, serial=Tid)
Subtotal = Struct('Subtotal', """The number and stored size of the records of one class, from `oid`
on.  `name` is an index into a list of class names, or None for deletions and undos.""",
                  tid=Tid, oid=Oid, name=Optional(Count), records=Count, bytes=Count)
Revision = Struct('Revision', """An entry in an object's history; `size` is the stored size in
bytes.""", tid=Tid, size=Count)
Undone = Struct('Undone', """The effect of an undo on one object: the tid of its `current` revision,
whether that has the `same` data as the undone one, and the tid of the revision `before`, which
would be restored (None: there was none, or it was a deletion).""",
                oid=Oid, current=Tid, same=Bool, before=Optional(Tid))
RecordPosition = Struct('RecordPosition', """Where an iteration resumes within `tid`: after this oid
or, with None, at the first record.""", tid=Tid, after_oid=Optional(Oid))

RecordPosition.place = property(
    lambda self: (self.tid, -1 if self.after_oid is None else self.after_oid),
    doc='The highest (tid, oid) that is not behind it, for comparisons.')
OidRange = Struct('OidRange', """Consecutive oids; both ends are included.""", first=Oid, last=Oid)
TombstoneSegment = Struct('TombstoneSegment', """Packs may have removed deletions of these objects,
none of them above `tid`.""", tid=Tid, ranges=List(OidRange, limits.TOMBSTONE_RANGES))
RowDigest = Struct('RowDigest', """The digest of a range of one partition.""",
                   row=Count, digest=Checksum)
Entry = Struct('Entry', """The digest of a record or, without `oid`, of a transaction's
metadata.""", tid=Tid, oid=Optional(Oid), digest=Checksum)
CheckedRow = Struct('CheckedRow', """A partition to check (None: all), and the storage whose copy is
authoritative (None: the majority decides).""", row=Optional(Count), reference=Optional(NodeId))

# -- commits and recovery ---------------------------------------------------------------------
Ballot = Struct('Ballot', """A storage that voted, and its session at the time.""",
                storage=NodeId, session=Session)
Imported = Struct('Imported', """One transaction of an import: its imposed tid, and the objects that
it wrote.""", tid=Tid, oids=List(Oid))
Unfinished = Struct('Unfinished', """An in-doubt transaction on a storage: voted (without a tid), or
locked but not unlocked.  Its tids are `first` to `tid` (several for an import).  `rows` lists the
partitions in which it wrote objects or metadata, on any storage.""",
                    ttid=Ttid, first=Optional(Tid), tid=Optional(Tid), rows=Rows)
Span = Struct('Span', """Where to look for a transaction's records: its tids are `first` to `tid`,
inclusive.""", ttid=Ttid, first=Tid, tid=Tid)
RowTid = Struct('RowTid', """A commit watermark: a partition, and the highest tid written in it that
is known to have been acknowledged.""", row=Count, tid=Tid)
Origin = Struct('Origin', """A storage replicated all or part of a partition's tids from `since` to
`upto` from this `storage`.""", row=Count, storage=StorageId, since=Tid, upto=Tid)
LastRead = Struct('LastRead', """A storage's copies of these `rows` were last readable in the table
with this key (term 0: never).  They have all transactions up to `tid`, locked or unlocked; it is 0
if they are being replicated from scratch.""",
                  term=Term, ptid=Count, tid=Tid, rows=List(Count, limits.MAX_PARTITIONS))
Copies = Struct('Copies', """What a storage holds.  A partition that is readable according to its
committed table has everything up to `complete`; one that is catching up, up to its tid in `filled`.
Partitions in `lacks` have no more than that, whatever their watermarks say.  Partitions that were
found wrong have everything else up to their tid in `doubted`.""",
                complete=Tid, filled=List(RowTid, limits.MAX_PARTITIONS),
                lacks=List(Count, limits.MAX_PARTITIONS),
                doubted=Default(List(RowTid, limits.MAX_PARTITIONS), ()),
                last_read=New(List(LastRead, limits.MAX_PARTITIONS), (), since=NEO_3_0))
