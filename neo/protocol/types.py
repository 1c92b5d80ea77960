"""Types of the fields of packets.

A type is its own check: `reader(name)` gives lines of Python that return None unless the value
called `name` may cross the border.  The codec compiles the lines of a packet into one function,
so that each value is checked once, when it arrives, and never again.  Sequences arrive as tuples.
"""
from collections import namedtuple
from copy import copy
from enum import IntEnum
from math import inf

from . import limits
from .versions import OLDER, OLDEST

# Bytes on the wire, at most: what comes before a text, bytes or an array; an integer or a float; a
# character.
HEADER = 5
INTEGER = 9
UTF8 = 4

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


class Type:
    """A named check of one value; `expression` uses `{0}` for the value, and says nothing of what
    is in it.

    `kind` and `detail` say the same to tools: 'int' and its maximum, 'bytes' or 'str' and the
    longest, 'Optional' or 'List' and the type of what is in it, 'Struct' and its class.

    What crosses the border as nested arrays is made of named tuples once it has been checked:
    `conversion` is the Python expression for that (None: the value is as it should be), which may
    use the classes of `classes`.

    `largest` is how many bytes it takes at most on the wire, and `most` how many items its
    longest array has; infinite if nothing but the frame bounds them.

    `to_older` maps each protocol version in which the type has fewer fields to the expression that
    converts a value to that version.  `from_older` has the way back, for a value that is not
    checked yet.  A field that exists only `since` some version is `New`, and has a `default`."""

    def __init__(self, name, expression, kind=None, detail=None, conversion=None, classes=(),
                 largest=INTEGER, most=0, to_older=None, from_older=None):
        self.name = name
        self.expression = expression
        self.kind = kind
        self.detail = detail
        self.conversion = conversion
        self.classes = frozenset(classes)
        self.largest = largest
        self.most = most
        self.to_older, self.from_older = to_older or {}, from_older or {}
        self.since, self.is_new, self.default = OLDEST, False, None

    def reader(self, name):
        """Lines that check the value called `name`, and give that name to what it is converted to.
        They have loops, as each comprehension would be a call."""
        if self.kind == 'Optional':
            return ['if %s is not None:' % name, *_indented(self.detail.reader(name))]
        lines = ['if not %s: return None' % self.expression.format(name)]
        if self.kind == 'List':
            lines += _read_items(self.detail, name)
        elif self.kind == 'Struct':
            lines += _read_fields(self.detail, name)
        return lines

    def convert(self, value):
        return value if self.conversion is None else self.conversion.format(value)

    def __repr__(self):
        return self.name


def _indented(lines):
    return ['    ' + line for line in lines]


def _read_items(inner, name):
    item, items = name + '_', name + '_all'
    loop = ['for %s in %s:' % (item, name), *_indented(inner.reader(item))]
    if inner.conversion is None:
        return loop
    return ['if %s:' % name, *_indented([
        '%s = []' % items, *loop, '    %s.append(%s)' % (items, item),
        '%s = _tuple(%s)' % (name, items)])]


def _read_fields(cls, name):
    types = cls.FIELDS.values()
    names = ['%s_%d' % (name, place) for place in range(len(types))]
    fields = '(%s,)' % ', '.join(names)
    return ['%s = %s' % (fields, name),
            *[line for t, field in zip(types, names) for line in t.reader(field)],
            '%s = _new(%s, %s)' % (
                name, cls.__name__, fields if any(t.conversion for t in types) else name)]


def type_of(declared):
    """The Type of an annotation: itself, or that of a class made by `Struct`."""
    return getattr(declared, 'TYPE', declared)


def New(declared, default, since=2):
    """Declare a field that exists only `since` a protocol version: one of the last in its packet or
    Struct.  `default`, a plain value, stands in for it where an older version is spoken."""
    new = copy(type_of(declared))
    new.since, new.is_new, new.default, new.declared = since, True, default, type_of(declared)
    return new


def shortened(types, names, version):
    """Return expressions for the fields called `names`, as an older protocol version has them."""
    return [t.to_older.get(version, '{0}').replace('{0}', name)
            for t, name in zip(types, names) if t.since <= version]


def completed(types, names, version):
    """Return expressions for all fields, from those that an older protocol version has."""
    return [repr(t.default) if t.since > version else
            t.from_older.get(version, '{0}').replace('{0}', name) for t, name in zip(types, names)]


def differing(types):
    """Return the older protocol versions that have other fields."""
    return [version for version in OLDER
            if any(t.since > version or version in t.to_older for t in types)]


def _integer(name, maximum):
    return Type(name, '(type({0}) is int and 0 <= {0} <= %d)' % maximum, 'int', maximum)


def _sized(name, kind, maximum):
    largest = HEADER + maximum * (UTF8 if kind == 'str' else 1)
    return Type(name, '(type({0}) is %s and len({0}) <= %d)' % (kind, maximum),
                kind, maximum, largest=largest)


Oid = _integer('Oid', MAX_ID)
Tid = _integer('Tid', MAX_ID)
Ttid = _integer('Ttid', MAX_ID)
Count = _integer('Count', MAX_ID)
Part = _integer('Part', 1000)   # of what is to be done: thousandths
MAX_TERM = (1 << 20) - 1        # the upper bits of a ttid
Term = _integer('Term', MAX_TERM)
# So many there can't have been elsewhere while a cluster is served: who says so is not believed.
MOST_TERMS_AHEAD = 1 << 12
Session = _integer('Session', MAX_ID)
Bool = Type('Bool', '(type({0}) is bool)')
# A moment that tids can be made of, and that can be written as a date: until the year 4147.
MAX_TIME = 1 << 36
Time = Type('Time', '(type({0}) is float and 0 <= {0} <= %d)' % MAX_TIME)
Text = _sized('Text', 'str', limits.MAX_TEXT)
Status = _sized('Status', 'str', 1)             # of a transaction, as ZODB has it
Label = _sized('Label', 'str', limits.MAX_NAME)
Machine = _sized('Machine', 'str', limits.MAX_MACHINE)
Database = _sized('Database', 'str', limits.MAX_DATABASE)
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
Checksum = Type('Checksum', '(type({0}) is bytes and len({0}) == 16)', largest=HEADER + 16)
Data = _sized('Data', 'bytes', limits.MAX_OBJECT)
Bytes = _sized('Bytes', 'bytes', limits.MAX_METADATA)


def as_label(value):
    """The beginning of these bytes, such as the user of a transaction, as a text."""
    return value[:UTF8 * limits.MAX_NAME].decode(errors='replace')[:limits.MAX_NAME]


def as_reason(text):
    """As much of it as may be told to everybody."""
    packed = text.encode(errors='replace')
    if len(packed) <= limits.MAX_REASON:
        return text
    return packed[:limits.MAX_REASON - 3].decode(errors='ignore') + '…'


def Optional(inner):
    inner = type_of(inner)
    return Type('Optional(%s)' % inner, '({0} is None or %s)' % inner.expression,
                'Optional', inner, _unless_none(inner.conversion), inner.classes, inner.largest,
                inner.most, *_wrapped(inner, _unless_none))


def _wrapped(inner, wrap):
    """Return `to_older` and `from_older` for a container of `inner`."""
    return [{version: wrap(expression) for version, expression in expressions.items()}
            for expressions in (inner.to_older, inner.from_older)]


def _unless_none(expression):
    return expression and '(None if {0} is None else %s)' % expression


def _for_each(expression):
    """One comprehension per level; the level shows in the name, which grows with each."""
    return expression and '_tuple([%s for {0}_ in {0}])' % expression.replace('{0}', '{0}_')


def List(inner, limit=None):
    """A sequence of values of one type, and of `limit` of them at most (None: of what fits in a
    frame)."""
    inner = type_of(inner)
    bound = '' if limit is None else ' and len({0}) <= %d' % limit
    most = inf if limit is None else limit
    return Type('List(%s)' % inner, '(type({0}) is tuple%s)' % bound,
                'List', inner, _for_each(inner.conversion), inner.classes,
                HEADER + most * inner.largest, max(most, inner.most),
                *_wrapped(inner, _for_each))


def scope_of(classes):
    """The names that a `conversion` uses."""
    return {'_new': tuple.__new__, '_tuple': tuple, **{cls.__name__: cls for cls in classes}}


def Struct(name, doc='', /, **fields):
    """A class of named tuples, which cross the border as arrays with a type for each place.  `of`
    makes one of nested tuples that were one before, `of_version(version, value)` of those that a
    protocol version had, and `as_version(version, value)` gives these."""
    types = [type_of(field) for field in fields.values()]
    cls = namedtuple(name, fields, defaults=[t.default for t in types if t.is_new])
    cls.__doc__ = doc
    names = ['{0}_%d' % i for i in range(len(fields))]
    expression = '(type({0}) is tuple and len({0}) == %d)' % len(fields)
    conversion = '_new(%s, {0})' % name
    if any(t.conversion for t in types):
        converted = ', '.join((t.conversion or '{0}').replace('{0}', n)
                              for t, n in zip(types, names))
        conversion = '[_new(%s, (%s,)) for %s in ({0},)][0]' % (name, converted, ', '.join(names))
    to_older, from_older = {}, {}
    for version in differing(types):
        rewrite = '[(%%s,) for %s, in ({0},)][0]'
        there = ', '.join(n for t, n in zip(types, names) if t.since <= version)
        to_older[version] = rewrite % ', '.join(names) % ', '.join(shortened(types, names, version))
        from_older[version] = rewrite % there % ', '.join(completed(types, names, version))
    cls.TYPE = Type(name, expression, 'Struct', cls, conversion,
                    {cls}.union(*(t.classes for t in types)),
                    HEADER + sum(t.largest for t in types),
                    max(len(types), *(t.most for t in types)), to_older, from_older)
    cls.FIELDS = dict(zip(fields, types))
    scope = scope_of(cls.TYPE.classes)
    cls.of = staticmethod(eval('lambda value: ' + cls.TYPE.convert('value'), scope))
    complete, shorten = _by_version(from_older, scope), _by_version(to_older, scope)
    cls.of_version = staticmethod(lambda version, value: cls.of(complete(version, value)))
    cls.as_version = staticmethod(shorten)
    return cls


def _by_version(expressions, scope):
    """Return `convert(version, value)`; versions without an expression leave the value as it is."""
    functions = {version: eval('lambda value: ' + expression.format('value'), scope)
                 for version, expression in expressions.items()}
    return lambda version, value: functions[version](value) if version in functions else value


def Enum(cls):
    return _integer(cls.__name__, max(cls))


class NodeKind(IntEnum):
    MASTER, STORAGE, ADMIN, CLIENT, CTL = range(5)


class NodeState(IntEnum):
    """PENDING: running and not in the table yet; UNKNOWN: known by the table, never seen."""
    RUNNING, DOWN, PENDING, UNKNOWN = range(4)


class Protection(IntEnum):
    """Who may connect to a node.  OPEN: everybody who reaches it, as far as it knows; TRUSTED: only
    its own machine can, or the operator says that whoever can may; ACCEPTS and CONNECTS: with and
    without TLS, while that is changed, and CONNECTS uses it itself; UNKNOWN: it did not say."""
    UNKNOWN, OPEN, TRUSTED, SECRET, ACCEPTS, CONNECTS, TLS = range(7)


class Reach(IntEnum):
    """PARTIAL: some peers cannot reach a node that runs; BLOCKING: so most applications cannot
    commit."""
    OK, PARTIAL, BLOCKING = range(3)


class CellState(IntEnum):
    UP_TO_DATE, OUT_OF_DATE, FEEDING, CORRUPTED = range(4)


class ClusterState(IntEnum):
    RECOVERING, VERIFYING, RUNNING, STOPPING, STARTING_BACKUP, BACKINGUP, STOPPING_BACKUP = range(7)


class Encoding(IntEnum):
    """What the stored bytes of a revision are: its data, as they are or compressed; BLOB: a list of
    the objects that hold the parts of a blob, and its data; CHUNK: one of these parts.  A deletion
    has none: it is PLAIN, or COLLECTED if a pack has found that nothing refers to the object."""
    PLAIN, ZLIB, ZSTD, BLOB, CHUNK, COLLECTED = range(6)


# The encoding of a deletion that stands, in a follower, for what a pack has removed upstream.
REMOVED_BY_PACK = Encoding.CHUNK


class ErrorCode(IntEnum):
    """Why a request was refused; the client maps these to exceptions."""
    PROTOCOL = 0        # what was sent makes no sense; the connection is closed
    NOT_READY = 1       # try again a little later, or elsewhere
    REFUSED = 2         # will not be done; the message says why
    NO_OBJECT = 3       # no such object
    NO_REVISION = 4     # the object exists, and has no revision that was asked for
    NOT_HERE = 5        # this storage has no readable cell for it
    UNKNOWN_TTID = 6    # the transaction is not, or no longer, known here
    RETRY = 7           # the transaction can't be committed as it was routed; begin it again
    BROKEN_DATA = 8     # stored data do not match their checksum
    FULL = 9            # below the reserve of free space
    READ_ONLY = 10
    ANOTHER_CLUSTER = 11
    VERSION = 12        # no protocol version in common


Address = Struct('Address', host=Name, port=_integer('Port', 65535))
NodeKindType = Enum(NodeKind)
NodeStateType = Enum(NodeState)
ProtectionType = Enum(Protection)
ReachType = Enum(Reach)
CellStateType = Enum(CellState)
ClusterStateType = Enum(ClusterState)
EncodingType = Enum(Encoding)
ErrorCodeType = Enum(ErrorCode)

# -- nodes and the partition table ------------------------------------------------------------
TableKey = Struct('TableKey', """The order of two tables: of a later primary, or later of the same
one.""", term=Term, ptid=Count)
Cell = Struct('Cell', storage=StorageId, state=CellStateType)
Cut = Struct('Cut', """A truncation or a forced start: the cluster goes from the history `former` to
`history`, which has nothing above `tid` of what was committed before, up to `last`.  A start was
forced with the storages and masters of the identities `kept`, and without all others.  What was
removed may come back with its tids if there is a `term`, that of the primary which has removed it;
`packed` is the tid of the last pack before.""",
             former=Uuid, history=Uuid, tid=Tid, last=Tid, kept=List(Uuid, limits.MAX_NODES),
             term=New(Term, 0), packed=New(Tid, 0))
Pack = Struct('Pack', """What goes from the history: what is not needed to read it as of `tid` or
later, and objects that were collected by a transaction up to `collected`.  When it was ordered,
`last` was the last transaction.  With `tid` 0 it removes no revision: the history was packed up to
`last` before it was copied here.""", tid=Tid, last=Tid, collected=Tid)
NO_PACK = Pack(0, 0, 0)
Dispute = Struct('Dispute', """Copies of a row that are to be compared, in what was committed from
tid `first` to `last`: that of `right` is right, as the operator says, and stays until then.  None:
they differ, nobody knows which one is right, and all stay.""",
                 row=Count, right=Optional(StorageId), first=Tid, last=Tid)
Upstream = Struct('Upstream', """The cluster that this one follows, and the `history` of it that was
copied.  What is above `whole`, if that is given, lacks what a pack has removed there, and is not
shown yet.  Once following has `ended`, that is the history with which this cluster went on, and
`whole` the last transaction that it had copied.""",
                  cluster=Name, cluster_id=Uuid, history=Uuid, whole=Optional(Tid),
                  ended=Optional(Uuid))
Table = Struct('Table', """`masters` are those with a durable state: they vote, as storages with a
readable cell do.  `cuts` are those of its history, the last one last.  Nothing up to `packed` may
be undone any more; `last_pack` is what storages carry out.  Those that are `leaving` give their
rows to others, and then leave the cluster.  The `drained` among them stay there without rows.
`restoring`: a restore has begun, and has not finished.""",
               term=Term, ptid=Count, replicas=_integer('Replicas', limits.MAX_REPLICAS),
               rows=List(List(Cell, limits.MAX_CELLS), limits.MAX_PARTITIONS),
               masters=List(MasterId, limits.MAX_MASTERS), cuts=List(Cut, limits.MAX_CUTS),
               packed=Tid, last_pack=Pack, leaving=New(List(StorageId, limits.MAX_NODES), ()),
               collects=New(Bool, True),
               disputes=New(List(Dispute, limits.MAX_PARTITIONS), ()),
               drained=New(List(StorageId, limits.MAX_NODES), ()),
               upstream=New(Optional(Upstream), None), restoring=New(Bool, False, since=3))
Rows = List(Count, limits.MAX_PARTITIONS)       # of a partition table
Member = Struct('Member', """Which storage or master has an id: it is known by its identity before
it knows its id itself.  By its last name and address, people know it while it is away.  Storages
that were not `added` have no part in the cluster yet.""",
                id=VoterId, identity=Uuid, name=Label, address=Optional(Address), added=Bool)
DiskShortage = Struct('DiskShortage', """A storage's disk is `full`, or nearly so.  `text` is the
part of its condition that reports this.""", full=Bool, text=Text)
NodeInfo = Struct('NodeInfo', """`topology` is the machine of a storage that is there, `condition`
says in words what is wrong with the node, if anything is, and `database` with what a storage keeps
its data.  In the rows `broken` it lacks some records, until they are mended.  The `identity` of a
client is told to storages only: who knows it is that client.  Unless `reach` is OK, the first part
of `condition` says who cannot reach the node.""",
                  id=NodeId, kind=NodeKindType, address=Optional(Address),
                  state=NodeStateType, name=Label, topology=Machine, condition=Text,
                  database=Database, broken=New(Rows, ()), protection=New(ProtectionType, 0),
                  identity=New(Optional(Uuid), None), reach=New(ReachType, 0, since=3),
                  disk=New(Optional(DiskShortage), None, since=3))
Unreached = Struct('Unreached', storage=StorageId, reason=Text)
Filling = Struct('Filling', """A storage that fills rows: bytes copied by now, and seconds that it
still takes (None: not known yet).""", storage=NodeId, bytes=Count, seconds=Optional(Count))
Packing = Struct('Packing', """How far a storage has come with the last pack: thousandths of what it
has, 1000 once that has ended, how many revisions it has removed, and seconds that it still takes
(None: not known yet).""",
                 storage=NodeId, done=Part, removed=Count, seconds=New(Optional(Count), None))
Backup = Struct('Backup', """A backup has all up to `tid`, which was the last transaction at that
`time`.""", tid=Tid, time=Time)
BackupAge = Struct('BackupAge', """The `last` backup, if any is known, is so many `seconds` old.  An
admin node adds how many are the `most` (0: no limit).""",
                   last=Optional(Backup), seconds=Count, most=Count)
Lag = Struct('Lag', """How far a cluster is behind the one that it follows: it has all that was
committed so many `milliseconds` ago, and lacks so many `transactions`, or `more` (None: not known).
`trouble` is why it can't go on.""",
             milliseconds=Optional(Count), transactions=Optional(Count), more=Bool, trouble=Text)
# Seconds: 1, 1.5, 2, 3, 5 and 7 times each power of ten, from 0.1 ms to 70 s.
BOUNDS = tuple([float('%se%d' % (factor, power)) for power in range(-4, 2)
                for factor in ('1', '1.5', '2', '3', '5', '7')])
Durations = Struct('Durations', """How long something took: how often it was not above each of 0.1,
0.15, 0.2, 0.3, 0.5, 0.7, 1… ms, up to 70 s, and above the one before, then how often it was more;
and the sum of all.""", counts=List(Count, len(BOUNDS) + 1), microseconds=Count)
StorageActivity = Struct('StorageActivity', """What a storage has done since it joined: objects that
it gave to clients, their bytes, and how long the primary has waited for it to make commits
durable.""", storage=StorageId, objects=Count, bytes=Count, commits=Durations)
Vitals = Struct('Vitals', """The process of a daemon: microseconds since it began and those of a
processor that it has used, and its bytes of memory.  Of a storage that can see its disk: the bytes
that can still be written, and the size of the disk.""",
                node=Optional(NodeId), release=Label, uptime=Count, processor=Count, memory=Count,
                disk_free=Optional(Count), disk_size=Optional(Count))
Spent = Struct('Spent', """Microseconds that a request took in a storage: waiting for the `lock` of
another transaction, reading and writing in the database (`disk`), and for the commit of that
(`fsync`).  An answer has none if all that was next to nothing.""",
               lock=Count, disk=Count, fsync=Count)
SlowOperation = Struct('SlowOperation', """A commit, or the read of object `oid`, for which an
application has waited for long.  `client` is whose, as the primary says, and `where` in words what
took the time.""",
                       time=Time, client=Label, microseconds=Count, oid=Optional(Oid),
                       class_name=Label, user=Label, description=Label, where=Label)
Conflicts = Struct('Conflicts', """Of an object, or of a whole class if `oid` is None: how many were
`met`, by how many a transaction has `failed`, and how long commits took to learn of them.""",
                   oid=Optional(Oid), class_name=Label, met=Count, failed=Count,
                   microseconds=Count)

# -- objects and transactions -----------------------------------------------------------------
Record = Struct('Record', """A revision on its way to a storage.  `base` is the tid it was made from
(0: a new object; None: whatever is there, for imports).  `tid` is imposed, or None for that of the
transaction.  Without data it is a deletion, or the same data as at `data_tid` (undo).""",
                oid=Oid, base=Optional(Tid), tid=Optional(Tid), encoding=EncodingType,
                checksum=Checksum, data=Optional(Data), data_tid=Optional(Tid))
StoredRecord = Struct('StoredRecord', """A revision as it is stored.""",
                      oid=Oid, tid=Tid, encoding=EncodingType, checksum=Checksum,
                      data=Optional(Data), data_tid=Optional(Tid))
Metadata = Struct('Metadata', """What describes a transaction, on its way to a storage; `tid` as in
Record.  `status` is what ZODB calls it: ' ' or 'p'.  The extension is ZODB's raw bytes.  `oids` are
those it wrote, in the order of their stores.""",
                  tid=Optional(Tid), status=Status, user=Bytes, description=Bytes, extension=Bytes,
                  oids=List(Oid))
StoredMetadata = Struct('StoredMetadata', """The same as it is stored.""",
                        tid=Tid, ttid=Ttid, status=Status, user=Bytes, description=Bytes,
                        extension=Bytes, oids=List(Oid))
Loaded = Struct('Loaded', """The last revision of an object below some tid, as in the answer to
Load.""", oid=Oid, tid=Tid, next_tid=Optional(Tid), encoding=EncodingType, checksum=Checksum,
                data=Data)
ObjectSerial = Struct('ObjectSerial', """An object, and the tid of its revision that is meant.""",
                      oid=Oid, serial=Tid)
Revision = Struct('Revision', """One entry of the history of an object; `size` in bytes as
stored.""", tid=Tid, size=Count)
Undone = Struct('Undone', """What undoing a transaction means for an object that it wrote: the tid
of the `current` revision, whether that has the `same` data, and the tid of the revision `before`,
which would be restored (None: there was none, or a deletion).""",
                oid=Oid, current=Tid, same=Bool, before=Optional(Tid))
RecordPosition = Struct('RecordPosition', """Where an iteration goes on: after this oid within this
tid, or with its first record.""", tid=Tid, after_oid=Optional(Oid))

RecordPosition.place = property(
    lambda self: (self.tid, -1 if self.after_oid is None else self.after_oid),
    doc='The highest (tid, oid) that is not behind it, for comparisons.')
RowCopy = Struct('RowCopy', """What a storage has of a row.""", row=Count, storage=StorageId)
CheckedRow = Struct('CheckedRow', """Copies to be compared: of a row (None: of all), and the storage
whose copy is right (None: most of them are).""", row=Optional(Count), reference=Optional(NodeId))

# -- commits and recovery ---------------------------------------------------------------------
Ballot = Struct('Ballot', """A storage that voted, and the session of it in which it did.""",
                storage=NodeId, session=Session)
Imported = Struct('Imported', """One transaction of an import: its imposed tid, and what it
wrote.""", tid=Tid, oids=List(Oid))
Unfinished = Struct('Unfinished', """A transaction that a storage has voted (without a tid), or
locked and not unlocked: `first` to `tid` are its tids, several for an import, `rows` the rows of
the table in which it wrote objects or metadata, in any storage.""",
                    ttid=Ttid, first=Optional(Tid), tid=Optional(Tid), rows=Rows)
Span = Struct('Span', """Where the records of a transaction are, if they are there: `first` to `tid`
are its tids, both included.""", ttid=Ttid, first=Tid, tid=Tid)
RowTid = Struct('RowTid', """A row of the table, and the highest tid that is known to have been told
to somebody of those that wrote in it.""", row=Count, tid=Tid)
Origin = Struct('Origin', """What a storage has of a row with tids from `since` to `upto` it has
copied from another one, wholly or in part.""", row=Count, storage=StorageId, since=Tid, upto=Tid)
Copies = Struct('Copies', """What a storage has.  A row that it can read by the table in force there
has everything up to `complete`, one that is being filled up to its tid in `filled`.  Of the rows it
`lacks` it has no more than that, whatever it was told of them.  Rows that were found wrong have
everything but that up to their tid in `doubted`.""",
                complete=Tid, filled=List(RowTid, limits.MAX_PARTITIONS),
                lacks=List(Count, limits.MAX_PARTITIONS),
                doubted=New(List(RowTid, limits.MAX_PARTITIONS), ()))
