"""A source with sizes or ids that no cluster accepts is refused before anything is copied."""
from ..cluster.ids import moment, tid_at
from ..history.errors import MigrationError
from ..protocol.limits import CLOCK_TOLERANCE, MAX_METADATA, MAX_OBJECT
from ..protocol.types import MAX_OID, MAX_TID, MOST_AHEAD, MOST_OIDS_AHEAD
from .errors import OidTooHigh, not_in_order

METADATA_NAMES = 'user name', 'description', 'extension'


class Limits:
    """Is shown the transactions of the source `name` in order.  `tid` and `oid` are the highest so
    far.  Each method raises MigrationError."""

    def __init__(self, name: str, tid: int = 0, oid: int = 0) -> None:
        self._name = name
        self.tid = tid
        self.oid = oid

    def begin(self, tid: int) -> None:
        """Note the next transaction."""
        if tid <= self.tid:
            raise not_in_order(self._name, tid, self.tid)
        self.tid = tid

    def check_metadata(self, user: bytes, description: bytes, extension: bytes) -> None:
        for name, value in zip(METADATA_NAMES, (user, description, extension)):
            if value and len(value) > MAX_METADATA:
                raise MigrationError(
                    'the %s of transaction %#018x has %d bytes in %s: the limit of a cluster is %d.'
                    ' Nothing was copied' % (name, self.tid, len(value), self._name, MAX_METADATA))

    def check_record(self, oid: int, size: int) -> None:
        if oid > self.oid:
            self.oid = oid
        if size > MAX_OBJECT:
            raise MigrationError(
                '%s has an object of %d bytes, %#x in transaction %#018x: the limit of a cluster is'
                ' %d. Nothing was copied' % (self._name, size, oid, self.tid, MAX_OBJECT))

    def check_ids(self, now: float, future: bool) -> str | None:
        """Refuse ids that leave a cluster no room, and those that are far ahead unless `future`.
        Return a warning if the last tid is ahead of `now`, the seconds since 1970."""
        warning = self._check_tid(now, future)
        if self.oid > MAX_OID:
            raise OidTooHigh('%s has object %#x, above the limit of a cluster, %#x. Nothing was'
                             ' copied' % (self._name, self.oid, MAX_OID), self.oid)
        if self.oid > MOST_OIDS_AHEAD and not future:
            raise OidTooHigh(
                '%s has object %#x, and new objects would get even higher oids. Nothing was copied.'
                ' To accept that, use --future' % (self._name, self.oid), self.oid)
        return warning

    def _check_tid(self, now: float, future: bool) -> str | None:
        last = '%s has transaction %#018x, of %s' % (self._name, self.tid, moment(self.tid))
        if self.tid > MAX_TID:
            raise MigrationError('%s: a cluster cannot assign a later tid. Nothing was copied'
                                 % last)
        if self.tid > tid_at(now + MOST_AHEAD) and not future:
            raise MigrationError(
                '%s, more than a year ahead of the clock of this machine. New transactions would'
                ' get even later timestamps. Nothing was copied. To accept that, use --future'
                % last)
        if self.tid > tid_at(now + CLOCK_TOLERANCE):
            return ('%s, ahead of the clock of this machine. New transactions will get even later'
                    ' timestamps until the clock has caught up' % last)
        return None
