"""Live objects that an older full backup has and a newer one lacks.

If every copy has lost a record in the packed range, the cluster cannot tell that from a deletion.
An older backup can: a pack never removes the last revision of an object unless it is a deletion.
"""
from collections.abc import Generator, Iterable, Iterator
from contextlib import suppress
from itertools import islice

from .branches import Branch
from .entries import BLOB, RECORD, REMOVED, TRANSACTION
from .errors import Damaged, LostObjects
from .directory import Directory
from .restore import Oids
from .source import State

NAMED = 10                      # oids in a message


def check_no_loss(directory: Directory, old: Branch, new: Branch, state: State) -> Iterator[None]:
    """Raise LostObjects if `new` lacks the last revision of an object, and `old` has its data.

    This is a chore: it yields after each entry.  Raises Damaged if `new` is corrupt.
    """
    if not new.packed_holes() or old.origin is None or state.lacks_deletions(old.origin.history):
        return
    lost, point = Oids(), new.latest()
    older = _stored(directory, old, point)
    tid = old_tid = 0
    had: set[int] = set()
    for entry in directory.entries(new.chain, point):
        yield
        if entry[0] == TRANSACTION:
            tid = entry[1]
        elif entry[0] in (RECORD, BLOB):
            lost.set(entry[1], False)
        elif entry[0] == REMOVED:
            while old_tid < tid:
                old_tid, had = next(older, (point + 1, set()))
                yield
            lost.set(entry[1], old_tid == tid and entry[1] in had)
    older.close()
    if named := list(islice(lost, NAMED)):
        raise LostObjects(_message(named, sum(1 for _ in lost), old))


def _stored(directory: Directory, branch: Branch, point: int) -> Generator[
        tuple[int, set[int]], None, None]:
    """Yield each tid of a branch with the oids whose data it has.  Corrupt files are skipped."""
    for link in branch.chain:
        tid, oids = 0, set[int]()
        with suppress(Damaged):
            for entry in directory.entries([link], point):
                if entry[0] == TRANSACTION:
                    yield tid, oids
                    tid, oids = entry[1], set()
                elif entry[0] in (RECORD, BLOB) and entry[2] is not None:
                    oids.add(entry[1])
                elif entry[0] == REMOVED:
                    oids.discard(entry[1])
            yield tid, oids


def _message(named: Iterable[int], count: int, old: Branch) -> str:
    oids = ', '.join(map(hex, named)) + ' and %d more' % (count - NAMED) * (count > NAMED)
    return ('the cluster has lost %s %s, which no transaction has deleted. Run `neoctl check`, and'
            ' restore what is still missing with --restore --object OID --at %#018x --branch %d'
            % ('object' if count == 1 else 'objects', oids, old.latest(), old.number))
