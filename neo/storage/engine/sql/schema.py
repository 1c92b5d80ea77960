"""Tables and statements that SQL databases share; a dialect says what differs.

There is no column for the partition: statements compute it (neo/cluster/placement.py), so that
nothing has to be rewritten when cells move.
"""
from collections import namedtuple
from types import SimpleNamespace

from ....cluster.placement import OID_SQL, TID_SQL
from ....protocol.limits import POINTER_SIZE
from ....protocol.types import CHUNKS, Encoding
from ..interface import SMALL, EngineError

VERSION = 6     # of the schema; kept in the database

# Data above this many bytes stand in a table of their own: they are written once, not moved when a
# transaction is locked, and not read when rows are looked through.
INLINE = SMALL

# Kinds of columns; a dialect names a type for each.
ID = 'id'               # oid, tid, ttid, term…: an integer below 2^63
SMALL = 'small'         # an integer below 256
NAME = 'name'           # a short text that can be a key
SUM = 'sum'             # a checksum
BYTES = 'bytes'         # as long as metadata can be
DATA = 'data'           # as long as an object can be
OPTIONAL_ID = 'optional id'
OPTIONAL_DATA = 'optional data'

Table = namedtuple('Table', 'columns key indexes', defaults=((),))

# `large` names the row of that table which has the data, where they are not here.
_REVISION = dict(encoding=SMALL, checksum=SUM, data=OPTIONAL_DATA, data_tid=OPTIONAL_ID,
                 large=OPTIONAL_ID)
_METADATA = dict(status=NAME, user=BYTES, description=BYTES, extension=BYTES, oids=DATA,
                 checksum=SUM)

# In pending_*, `tid` is the imposed one, or NOT_IMPOSED: a null can't be part of a key.  `number`
# names a transaction within one process: what another one has left is of nobody.
NOT_IMPOSED = -1
TABLES = dict(
    config=Table(dict(name=NAME, value=DATA, checksum=SUM), ['name']),
    trans=Table(dict(tid=ID, ttid=ID, **_METADATA), ['tid'], [['ttid']]),
    obj=Table(dict(oid=ID, tid=ID, **_REVISION), ['oid', 'tid'], [['tid', 'oid']]),
    large=Table(dict(id=ID, data=DATA), ['id']),
    pending_obj=Table(dict(number=ID, oid=ID, tid=ID, **_REVISION), ['number', 'oid', 'tid']),
    # What has become locked, told and dropped, and how many objects there are then, in one row
    # for each commit: see locked.py.
    lock_journal=Table(dict(number=ID, changes=DATA, checksum=SUM), ['number']),
    # Ranges of tids that are not in the history, whatever the tables have of them.
    hidden=Table(dict(first=ID, last=ID, checksum=SUM), ['first']),
)

# Conditions on the partition.  Their first parameter has a byte for each partition: 1 if wanted.
OID_WANTED = f"SUBSTR(?, {OID_SQL} + 1, 1) = x'01'"
TID_WANTED = f"SUBSTR(?, {TID_SQL} + 1, 1) = x'01'"
_revision = 'encoding, checksum, data, data_tid, large'
_inline = 'encoding, checksum, data'         # of nearly all of them: the rest is null
_special = 'oid, tid, encoding, checksum, data_tid, large'
_metadata = 'status, user, description, extension, oids, checksum'
_moved = 'FROM pending_obj WHERE number = ? AND (oid, tid) > (?, ?) AND (oid, tid) <= (?, ?)'
# Mentioning `t` makes the database compute the partition for each object, not for each revision.
_serials = ('SELECT oid AS o, MAX(tid) AS t FROM obj WHERE oid >= ? AND oid < ? AND tid < ?'
            f' GROUP BY oid HAVING t IS NULL OR {OID_WANTED} ORDER BY oid')

# Revisions that have no data with them, or have or had them from another one: few of all.
SPECIAL = '(data IS NULL OR data_tid IS NOT NULL)'
# The same without those whose data are just large, which can be most revisions of an object.
POINTING = '(data IS NULL AND large IS NULL OR data_tid IS NOT NULL)'
COLLECTED = 'encoding = %d' % Encoding.COLLECTED
AMONG = 'oid IN (SELECT value FROM JSON_EACH(?))'
BLOB = 'encoding = %d' % Encoding.BLOB
MAYBE_BLOB = f'(encoding NOT BETWEEN 0 AND {Encoding.ZSTD:d} OR {POINTING})'

# Parameters are `?`.  Bounds are inclusive above, so that each fits into 63 bits.
STATEMENTS = dict(
    config='SELECT name, value, checksum FROM config',
    value='SELECT value FROM config WHERE name = ?',
    put='REPLACE INTO config (name, value, checksum) VALUES (?, ?, ?)',

    first_pended='SELECT MIN(number) FROM pending_obj',
    last_pended='SELECT MAX(number) FROM pending_obj',
    pend=f'REPLACE INTO pending_obj (number, oid, tid, {_revision})'
         ' VALUES (?, ?, ?, ?, ?, ?, ?, ?)',
    pend_inline=f'REPLACE INTO pending_obj (number, oid, tid, {_inline})'
                ' VALUES (?, ?, ?, ?, ?, ?)',
    pended_large='SELECT large FROM pending_obj WHERE number = ? AND oid = ? AND tid = ?',
    last_large='SELECT MAX(id) FROM large',
    add_large='INSERT INTO large (id, data) VALUES (?, ?)',
    large='SELECT data FROM large WHERE id = ?',
    large_size='SELECT LENGTH(data) FROM large WHERE id = ?',
    drop_large='DELETE FROM large WHERE id = ?',

    move_end='SELECT oid, tid FROM pending_obj WHERE number = ? AND (oid, tid) > (?, ?)'
             ' ORDER BY number, oid, tid LIMIT 1 OFFSET ?',
    move_new=f'SELECT COUNT(DISTINCT oid) {_moved} AND oid < {CHUNKS}'
             ' AND (SELECT tid FROM obj WHERE obj.oid = pending_obj.oid LIMIT 1) IS NULL',
    move=f'INSERT INTO obj (oid, tid, {_revision}) SELECT oid,'
         f' CASE WHEN tid < 0 THEN ? ELSE tid END, {_revision} {_moved} ORDER BY number, oid, tid',
    moved=f'DELETE {_moved}',

    pack='SELECT oid, tid FROM obj WHERE (oid, tid) > (?, ?) ORDER BY oid, tid LIMIT ?',
    special=f'SELECT {_special} FROM obj WHERE {SPECIAL} AND (oid, tid) >= (?, ?)'
            ' AND (oid, tid) <= (?, ?)',
    pointing=f'SELECT {_special} FROM obj WHERE {POINTING} AND oid = ? AND tid > ?',
    # Of a set of objects, up to a tid; `pointing_of` above it.
    keys_of=f'SELECT oid, tid FROM obj WHERE {AMONG} AND tid <= ? ORDER BY oid, tid LIMIT ?',
    special_of=f'SELECT {_special} FROM obj WHERE {SPECIAL} AND {AMONG} AND tid <= ?',
    pointing_of=f'SELECT {_special} FROM obj WHERE {POINTING} AND {AMONG} AND tid > ?',
    written='SELECT tid, oid FROM obj WHERE (tid, oid) > (?, ?) AND tid <= ?'
            ' ORDER BY tid, oid LIMIT ?',
    collected_oids=f'SELECT oid FROM obj WHERE {COLLECTED} AND oid > ? ORDER BY oid LIMIT ?',
    recorded='SELECT value FROM JSON_EACH(?) WHERE EXISTS'
             f' (SELECT 1 FROM obj WHERE tid = value AND {OID_WANTED})',
    take_data='UPDATE obj SET encoding = ?, checksum = ?, data = ?, data_tid = NULL, large = ?'
              ' WHERE oid = ? AND tid = ?',

    lock_journal='SELECT number, changes, checksum FROM lock_journal ORDER BY number',
    add_to_journal='INSERT INTO lock_journal (number, changes, checksum) VALUES (?, ?, ?)',
    shorten_journal='DELETE FROM lock_journal WHERE number < ?',
    hidden='SELECT first, last, checksum FROM hidden',
    hide='INSERT INTO hidden (first, last, checksum) VALUES (?, ?, ?)',
    show='DELETE FROM hidden WHERE first = ?',

    some_pended='SELECT number, oid, tid, large FROM pending_obj WHERE (number, oid) >= (?, ?)'
                ' AND number <= ? ORDER BY number, oid, tid LIMIT ?',
    drop_pended='DELETE FROM pending_obj WHERE number = ? AND oid = ? AND tid = ?',
    records_between='SELECT oid, tid, large FROM obj WHERE (tid, oid) >= (?, ?) AND tid <= ?'
                    ' ORDER BY tid, oid LIMIT ?',
    drop_record='DELETE FROM obj WHERE oid = ? AND tid = ?',
    metadata_between='SELECT tid FROM trans WHERE tid >= ? AND tid <= ? ORDER BY tid LIMIT ?',
    drop_metadata='DELETE FROM trans WHERE tid = ?',

    add_record=f'INSERT INTO obj (oid, tid, {_revision}) VALUES (?, ?, ?, ?, ?, ?, ?)',
    add_inline=f'INSERT INTO obj (oid, tid, {_inline}) VALUES (?, ?, ?, ?, ?)',
    add_metadata=f'INSERT INTO trans (tid, ttid, {_metadata}) VALUES (?, ?, ?, ?, ?, ?, ?, ?)',
    # How many of these oids have no revision.
    missing='SELECT COUNT(*) FROM JSON_EACH(?) WHERE NOT EXISTS'
            ' (SELECT 1 FROM obj WHERE oid = value)',

    newest=f'SELECT tid, {_revision} FROM obj WHERE oid = ? ORDER BY tid DESC LIMIT 1',
    older=f'SELECT tid, {_revision}, (SELECT MIN(tid) FROM obj WHERE oid = ? AND tid > ?)'
          ' FROM obj WHERE oid = ? AND tid <= ? ORDER BY tid DESC LIMIT 1',
    # A JSON array with as many pairs of oid and highest tid as are wanted is one parameter.
    outlines='SELECT place, tid, encoding, checksum, data IS NOT NULL OR large IS NOT NULL,'
             " data_tid FROM (SELECT key AS place, JSON_EXTRACT(value, '$[0]') AS o,"
             " JSON_EXTRACT(value, '$[1]') AS t FROM JSON_EACH(?)) AS wanted CROSS JOIN obj"
             ' ON oid = o AND tid = (SELECT MAX(tid) FROM obj WHERE oid = o AND tid <= t)',
    # Of a JSON array of oids, those that have their data with them.
    small='SELECT o, tid, (SELECT MIN(tid) FROM obj WHERE oid = o AND tid > ?), encoding, checksum,'
          ' data FROM (SELECT value AS o FROM JSON_EACH(?)) AS wanted CROSS JOIN obj ON oid = o'
          ' AND tid = (SELECT MAX(tid) FROM obj WHERE oid = o AND tid <= ?)'
          ' WHERE data IS NOT NULL AND data_tid IS NULL',
    revision=f'SELECT {_revision} FROM obj WHERE oid = ? AND tid = ?',
    current='SELECT MAX(tid) FROM obj WHERE oid = ?',
    # For each of a JSON array of oids.
    currents='SELECT value, (SELECT MAX(tid) FROM obj WHERE oid = value) FROM JSON_EACH(?)',
    below='SELECT MAX(tid) FROM obj WHERE oid = ? AND tid <= ?',
    above='SELECT MIN(tid) FROM obj WHERE oid = ? AND tid >= ?',
    history='SELECT tid, LENGTH(data), data_tid, large FROM obj WHERE oid = ? AND tid <= ?'
            ' ORDER BY tid DESC LIMIT ?',
    earlier='SELECT tid FROM trans WHERE tid < ? ORDER BY tid DESC LIMIT 1 OFFSET ?',
    first_metadata='SELECT MIN(tid) FROM trans WHERE tid < ?',
    tid_of='SELECT MAX(tid) FROM trans WHERE ttid = ?',
    last_tid='SELECT MAX(tid) FROM obj WHERE tid <= ?',
    last_metadata_tid='SELECT MAX(tid) FROM trans WHERE tid <= ?',
    last_oid=f'SELECT MAX(oid) FROM obj WHERE oid < {CHUNKS}',

    # The row number `scan` of a range, where a look for rows of some partitions ends.
    transactions_end='SELECT tid FROM trans WHERE tid >= ? AND tid <= ? ORDER BY tid'
                     ' LIMIT 1 OFFSET ?',
    transactions=f'SELECT tid, ttid, {_metadata} FROM trans WHERE tid >= ? AND tid <= ?'
                 ' ORDER BY tid LIMIT ?',
    # A map with one byte per partition is one parameter, however many are wanted.
    some_transactions=f'SELECT tid, ttid, {_metadata} FROM trans WHERE tid >= ? AND tid <= ?'
                      f" AND {TID_WANTED} ORDER BY tid LIMIT ?",
    records_end='SELECT tid, oid FROM obj WHERE (tid, oid) > (?, ?) AND (tid, oid) <= (?, ?)'
                ' ORDER BY tid, oid LIMIT 1 OFFSET ?',
    records=f'SELECT oid, tid, {_revision} FROM obj WHERE (tid, oid) > (?, ?)'
            ' AND (tid, oid) <= (?, ?) ORDER BY tid, oid LIMIT ?',
    some_records=f'SELECT oid, tid, {_revision} FROM obj WHERE (tid, oid) > (?, ?)'
                 f" AND (tid, oid) <= (?, ?) AND {OID_WANTED}"
                 ' ORDER BY tid, oid LIMIT ?',
    sizes=f'SELECT tid, SUM(CASE WHEN {POINTING} THEN {POINTER_SIZE} ELSE LENGTH(data) END),'
          " GROUP_CONCAT(CASE WHEN data_tid IS NULL THEN large END, ' ')"
          ' FROM obj WHERE (tid, oid) > (?, ?) AND (tid, oid) <= (?, ?)'
          f' AND oid < {CHUNKS} AND {OID_WANTED} GROUP BY tid',
    keys='SELECT oid, tid FROM obj WHERE (tid, oid) > (?, ?) AND (tid, oid) <= (?, ?)'
         f" AND {OID_WANTED} ORDER BY tid, oid",
    some_keys='SELECT oid, tid, large FROM obj WHERE (tid, oid) > (?, ?) AND (tid, oid) <= (?, ?)'
              f" AND {OID_WANTED} ORDER BY tid, oid LIMIT ?",
    some_tids='SELECT tid FROM trans WHERE tid >= ? AND tid <= ?'
              f" AND {TID_WANTED} ORDER BY tid LIMIT ?",
    transaction_sums='SELECT tid, checksum FROM trans WHERE tid >= ? AND tid < ?'
                     f" AND {TID_WANTED}",
    transaction='SELECT tid, ttid, status, user, description, extension, oids, checksum FROM trans'
                ' WHERE tid = ?',
    collected=f'SELECT COUNT(DISTINCT oid) FROM obj WHERE {COLLECTED} AND oid < {CHUNKS}',
    revisions='SELECT oid, tid FROM obj WHERE (oid, tid) > (?, ?) AND oid <= ?'
              ' ORDER BY oid, tid LIMIT ?',
    large_of='SELECT large FROM obj WHERE oid = ? AND tid = ?',
    first_oid='SELECT MIN(oid) FROM obj WHERE oid >= ?',
    serials_end='SELECT oid FROM obj WHERE oid >= ? AND oid < ? ORDER BY oid LIMIT 1 OFFSET ?',
    serials=_serials,
    index_ids='SELECT id FROM large WHERE id >= ? AND id <= ? ORDER BY id DESC LIMIT ?',
    put_index_block='REPLACE INTO large (id, data) VALUES (?, ?)',
    # An encoding that is corrupt may have been that of a blob.
    blobs='SELECT DISTINCT oid FROM obj WHERE oid >= ? AND oid < ?'
          f' AND {MAYBE_BLOB} ORDER BY oid LIMIT ?',
    # The inner part reads an index only, however many revisions there are.
    objects=f'SELECT o, t, {_revision} FROM ({_serials} LIMIT ?) AS found'
            ' CROSS JOIN obj ON oid = o AND tid = t',
    # Of the first one of these, what stands in an index, so that the row is not read.
    first_record='SELECT tid, oid FROM obj WHERE (tid, oid) > (?, ?) AND (tid, oid) <= (?, ?)'
                 f" AND {OID_WANTED} ORDER BY tid, oid LIMIT 1",
    # Not needed where the rows are stored in their primary key: every scan goes through it.
    unindexed=None,
)


def check_version(path, version):
    """EngineError if a database with this version of the schema can't be used."""
    if version > VERSION:
        raise EngineError('%s was created by a newer version of NEO (schema %d, expected %d)'
                          % (path, version, VERSION))
    if version < VERSION:
        raise EngineError('%s was created by an unreleased version of NEO (schema %d, expected'
                          ' %d)' % (path, version, VERSION))


class Dialect:
    """How one database wants these."""

    types = {}          # kind of column -> its name for it
    others = {}         # name -> a statement that it wants to be another one
    tables = TABLES

    def adapt(self, statement):
        return statement

    def statements(self):
        return SimpleNamespace(**{
            name: text and self.adapt(text) for name, text in (STATEMENTS | self.others).items()})

    def create(self):
        """The statements that make all tables."""
        for name, table in self.tables.items():
            columns = ', '.join('%s %s' % (column, self.types[kind])
                                for column, kind in table.columns.items())
            yield 'CREATE TABLE %s (%s, PRIMARY KEY (%s))' % (name, columns, ', '.join(table.key))
            for index in table.indexes:
                yield 'CREATE INDEX %s_%s ON %s (%s)' % (name, '_'.join(index), name,
                                                         ', '.join(index))
