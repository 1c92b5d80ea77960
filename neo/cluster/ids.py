"""Transaction ids and node ids (docs/architecture.md, "Ids").

Below the ZODB face, oids and tids are integers below 2^63; `p64` and `u64` of ZODB.utils convert.
"""
from datetime import datetime, timezone
from functools import lru_cache

from ..protocol.limits import TTID_BITS
from ..protocol.types import CHUNKS, MAX_OID, MAX_TID, MOST_OIDS_AHEAD, NodeKind
from .placement import UNPARTITIONED

LETTERS = {NodeKind.MASTER: 'M', NodeKind.STORAGE: 'S', NodeKind.ADMIN: 'A', NodeKind.CLIENT: 'C'}

# Of a node: what may be claimed leaves room for those that are given after it.
MAX_NUMBER = 10 ** 9
LAST_BACKUP = 'last-backup'     # the id of a backup without a directory, such as an export


def node_id(kind, number):
    return '%s%d' % (LETTERS[kind], number)


def number_of(id, kind):
    """The number of a node id of this kind; None: it is not one of this kind, or not as `node_id`
    writes it, or its number is beyond all reason."""
    number = int(id[1:])
    return number if 0 < number <= MAX_NUMBER and id == node_id(kind, number) else None


def node_order(id):
    """Sort key: S2 before S10."""
    return id[0], int(id[1:])


def standby_key(cluster_id):
    """Return the number by which an upstream cluster tells this standby from others."""
    return int.from_bytes(cluster_id[:4], 'big')


def may_be(oid):
    """Is there room for what follows it?"""
    return oid % CHUNKS <= MAX_OID


def highest_oid(next_oid, may_be_ahead):
    """… of an object that may be stored, or without CHUNKS of a chunk, where no oid from `next_oid`
    on is in use."""
    return MAX_OID if may_be_ahead else min(MAX_OID, max(next_oid, MOST_OIDS_AHEAD))


def without_chunks(oids):
    """Those of the objects that applications know."""
    if not oids or max(oids) < CHUNKS:
        return oids
    return tuple([oid for oid in oids if oid < CHUNKS])


def tid_at(seconds):
    """The ZODB TimeStamp of a moment, in seconds since 1970, as an integer."""
    whole = seconds // 1
    carry, microsecond = divmod(round((seconds - whole) * 1e6), 10 ** 6)
    minute, second = divmod(int(whole) + carry, 60)
    return _tid_of_minute(minute) + int((second + microsecond / 1e6) * (1 << 32) / 60)


@lru_cache(maxsize=1)
def _tid_of_minute(minute):
    at = datetime.fromtimestamp(60 * minute, timezone.utc)
    return (((((at.year - 1900) * 12 + at.month - 1) * 31 + at.day - 1) * 24
             + at.hour) * 60 + at.minute) << 32


def time_of(tid):
    """Seconds since 1970 of a tid, with the resolution of a microsecond."""
    minutes, fraction = divmod(tid, 1 << 32)
    hours, minute = divmod(minutes, 60)
    days, hour = divmod(hours, 24)
    months, day = divmod(days, 31)
    year, month = divmod(months, 12)
    # Made up tids may name the 31st of February: the days are added instead.
    first = datetime(year + 1900, month + 1, 1, tzinfo=timezone.utc).timestamp()
    return first + ((day * 24 + hour) * 60 + minute) * 60 + fraction * 60 / (1 << 32)


def moment(tid):
    """When a transaction was, in words; None if there was none."""
    if not tid:
        return None
    at = datetime.fromtimestamp(time_of(tid), timezone.utc)
    return at.strftime('%Y-%m-%d %H:%M:%S.%f UTC')


def utc(seconds):
    """A moment, in seconds since 1970, for people."""
    return datetime.fromtimestamp(seconds, timezone.utc).strftime('%Y-%m-%d %H:%M:%S UTC')


def tid_text(tid):
    """A tid, for people: with its time."""
    return '%#018x (%s)' % (tid, utc(time_of(tid))) if tid else 'no transaction'


def tid_after(last, seconds, like=0, placement=UNPARTITIONED):
    """The first tid above `last` and not before `seconds`, in the partition of `like`."""
    tid = placement.tid_like(like, max(last + 1, tid_at(seconds)))
    if tid > MAX_TID:
        raise OverflowError('no tids are left after %#x' % last)
    return tid


def first_ttid(term):
    """The first transaction of a primary: no other primary ever gives the same ones."""
    return term << TTID_BITS


def term_of(ttid):
    return ttid >> TTID_BITS
