"""The second witness of a copy: the objects that the source serves to its application
(docs/design/migration.md, "The second witness")."""
import zlib
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import suppress
from enum import Enum

from transaction.interfaces import TransientError
from ZODB.POSException import POSKeyError

from ..cli.progress import Progress
from ..client.blobs.detection import COMPRESSED
from ..client.packing.references import persistent_ids
from ..cluster.formatting import count
from ..history.errors import Interrupted, MigrationError, reason
from ..history.records import Past
from ..protocol.types import MAX_TID
from .migration import Differ
from .oid_sets import OidSet
from .readers import Listed, Reader, Served

ROOT = 0
BATCH = 200                     # objects that are prefetched together
LISTED = 10_000                 # objects between two looks at the clock and at signals


class Unchecked(Enum):
    """What cannot be compared: a noun, and why."""
    CHANGED = 'object', ' that the source has since changed or packed'
    ABSENT = 'object', ' that the source refers to, but does not have'
    UNREADABLE = 'record', ' whose data or references cannot be read'
    WEAK = 'weak or foreign reference', ''


class Misread(Differ):
    """The source serves something other than its iterator has given."""


class Witness:
    """Compares the serials of the reachable objects, and their data if `with_data`.

    The first `check` covers all objects, unless an earlier run has checked the copy up to the tid
    `since`.  Later ones cover the transactions that `note` has been told of."""

    def __init__(self, source: Reader, target: Reader, names: tuple[str, str], with_data: bool,
                 progress: Progress, stop: Callable[[], bool], since: int = 0) -> None:
        self._source, self._target = source, target
        self._source_name, self._target_name = names
        self._with_data, self._progress, self._stop = with_data, progress, stop
        self._since = since
        self._before = 0                # the tid below which the running check reads
        self._seen = OidSet()
        self._waiting = OidSet()        # seen or changed, and not compared yet
        self._loose = OidSet()          # found through a revision of another time: maybe garbage
        self._compared = 0
        self._unchecked = Counter[Unchecked]()
        self._changed = OidSet()        # until a later check has compared them

    def note(self, past: Past) -> None:
        """Note a transaction that was copied."""
        if not (self._since or self._before):   # the first check is still to come
            return
        oids = [oid for oid, data, _ in past.revisions if data is not None]
        self._seen.update(oids)
        self._waiting.update(oids)
        for oid in past.oids().difference(oids):
            self._waiting.discard(oid)

    def distrust(self) -> None:
        """Have the next check cover all objects."""
        self._since, self._seen, self._waiting = 0, OidSet(), OidSet()

    def check(self, last: int) -> None:
        """Compare the states at this tid.  Raises Misread, or Interrupted.  After any error, the
        next call continues."""
        if last <= self._since:
            return
        self._before = last + 1
        try:
            self._source.sync()
        except Exception as error:
            raise self._unreadable(error)
        self._target.sync()
        if self._since or not self._lists_agree():
            self._walk()
        self._progress.clear()
        self._since = last

    def unchecked(self) -> list[str]:
        numbers = self._unchecked + Counter({Unchecked.CHANGED: len(self._changed)})
        return [count(numbers[kind], kind.value[0]) + kind.value[1]
                for kind in Unchecked if numbers[kind]]

    def _lists_agree(self) -> bool:
        """Compare all objects, which is much faster than finding the reachable ones."""
        ours = self._source.objects(self._before, self._with_data)
        theirs = self._target.objects(self._before, self._with_data)
        if ours is None or theirs is None:
            return False
        for number, (one, other) in enumerate(paired(ours, theirs), 1):
            if not number % LISTED:
                self._advance(LISTED)
            if one == other or one[1] is None and other is None:    # that one was created later
                continue
            if one[1] is not None:
                return False
            self._changed.update([one[0]])
        return True

    def _walk(self) -> None:
        if not self._since:
            self._refer_to([ROOT])
        while oids := self._waiting.take(BATCH):
            try:
                self._advance(len(oids))
                self._prefetch(oids)
                while oids:
                    self._visit(oids[-1])
                    oids.pop()
            finally:
                self._waiting.update(oids)

    def _prefetch(self, oids: list[int]) -> None:
        if len(oids) > 1:
            with suppress(Exception):   # the loads will say what is wrong
                self._source.prefetch(oids, self._before)
            self._target.prefetch(oids, self._before)

    def _visit(self, oid: int) -> None:
        served = self._served(oid, self._before)
        if isinstance(served, Served):
            self._compare(oid, served)
            if served.serial > self._since:
                self._follow(served.data, is_firm=served.is_current)
        elif served is Unchecked.ABSENT and self._may_be_collected(oid):
            self._changed.update([oid])
            self._seen.discard(oid)     # a current revision may yet refer to it
        elif served is Unchecked.CHANGED:
            self._changed.update([oid])
            present = self._served(oid, MAX_TID)    # it still leads to most of the others
            if isinstance(present, Served):
                self._follow(present.data, is_firm=False)
        elif oid != ROOT or served is not Unchecked.ABSENT:
            self._unchecked[served] += 1

    def _may_be_collected(self, oid: int) -> bool:
        """Return whether a pack explains that the source lacks this object."""
        if oid in self._loose:
            self._loose.discard(oid)
            return True
        if not self._since and self._source.last_tid() < self._before:
            return False                # it is still reachable from the root
        try:
            return self._target.load_before(oid, self._before) is not None
        except POSKeyError:
            return False

    def _served(self, oid: int, before: int) -> Served | Unchecked:
        try:
            served = self._source.load_before(oid, before)
        except POSKeyError:
            return Unchecked.ABSENT
        except MigrationError:
            raise
        except Exception as error:      # damage can raise anything
            if _is_of_connection(error):
                raise self._unreadable(error)
            return Unchecked.UNREADABLE
        if served is None:
            return Unchecked.CHANGED
        return served if served.data else Unchecked.ABSENT

    def _compare(self, oid: int, served: Served) -> None:
        try:
            copied = self._target.load_before(oid, self._before)
        except POSKeyError:
            copied = None
        if copied is None:
            how = 'lacks it'
        elif copied.serial != served.serial:
            how = 'has the revision %#018x' % copied.serial
        elif self._with_data and _plain(copied.data) != _plain(served.data):
            how = 'has other data'
        else:
            self._changed.discard(oid)
            return
        if not served.is_current or copied and copied.serial > self._source.last_tid():
            self._changed.update([oid])
            return
        raise Misread('%s serves object %#x with the revision %#018x, but %s %s' % (
            self._source_name, oid, served.serial, self._target_name, how))

    def _follow(self, data: bytes, is_firm: bool) -> None:
        try:
            references = persistent_ids(_plain(data))
            oids = [_oid_of(it) for it in references if type(it) is not list]
        except Exception:               # encrypted, or not a pickle
            self._unchecked[Unchecked.UNREADABLE] += 1
            return
        self._unchecked[Unchecked.WEAK] += len(references) - len(oids)
        if not is_firm:
            self._loose.update(oid for oid in oids if oid not in self._seen)
        self._refer_to(oids)

    def _refer_to(self, oids: list[int]) -> None:
        new = [oid for oid in oids if oid not in self._seen]
        self._seen.update(new)
        self._waiting.update(new)

    def _advance(self, objects: int) -> None:
        if self._stop():
            raise Interrupted
        self._compared += objects
        if not self._since and self._progress.is_due():
            self._progress.show('reading as an application  %d objects' % self._compared)

    def _unreadable(self, error: Exception) -> MigrationError:
        return MigrationError('%s cannot be read: %s' % (self._source_name, reason(error)))


def paired(ours: Iterator[Listed],
           theirs: Iterator[Listed]) -> Iterator[tuple[Listed, Listed | None]]:
    """Yield each of our objects, with theirs of the same oid or None.  Both are sorted."""
    other = next(theirs, None)
    for one in ours:
        while other is not None and other[0] < one[0]:
            other = next(theirs, None)
        yield one, other if other is not None and other[0] == one[0] else None


def _is_of_connection(error: Exception) -> bool:
    """Each SQL driver has its own exceptions, but the DB-API prescribes their names."""
    names = {kind.__name__ for kind in type(error).__mro__}
    return isinstance(error, (TransientError, ConnectionError, TimeoutError)) or bool(
        names & {'OperationalError', 'InterfaceError'})


def _oid_of(reference: tuple[bytes | str, object] | bytes | str) -> int:
    oid = reference[0] if isinstance(reference, tuple) else reference
    return int.from_bytes(oid.encode('ascii') if isinstance(oid, str) else oid)


def _plain(data: bytes) -> bytes:
    """Undo the compression of zc.zlibstorage, which one side may do and the other not."""
    if data.startswith(COMPRESSED):
        with suppress(zlib.error):
            return zlib.decompress(data[len(COMPRESSED):])
    return data
