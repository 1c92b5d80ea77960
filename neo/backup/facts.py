"""The facts of the history that a backup has at a point in time (docs/design/backups.md)."""
from collections.abc import Iterator

from ..client.packing.deletions import is_of_pack
from ..cluster.facts import Facts
from ..protocol.types import MAX_TID, StoredMetadata
from .branches import Branch
from .entries import TRANSACTION
from .files import Summary
from .directory import Directory


def facts_at(directory: Directory, branch: Branch, point: int) -> Facts:
    """Return the facts for a restore of this point in time.  Later packs do not count; oids that
    were given out later do, and so does a later `pack-gc false`."""
    files = [(file, min(last, point), most) for file, last, most in _bounded(branch)
             if file.name.after < point]
    known = [Facts(file.packed) if file.facts is None else file.facts
             for file, last, _ in files if file.name.last <= last]
    packed = max([facts.packed for facts in known], default=0)
    collected = max([facts.collected for facts in known], default=0)
    for file, last, most in files:
        for hole in file.holes:
            if hole.packed and hole.start <= last:
                packed, collected = max(packed, min(hole.stop, most)), max(collected, hole.stop)
    for file, last, most in reversed(files):
        # The summary does not say when the pack ran, but its deletions do.
        if most > packed and (file.name.last > last or file.facts is None and file.level):
            packed = max(packed, min(most, _last_collection(directory, file, last)))
    newest = [branch.files[-1] for branch in directory.branches if branch.files][-1:]
    settings = [*[file for file, _, _ in files[-1:]], *newest]
    return Facts(packed, collected,
                 max([file.facts.next_oid for file in directory.intact.values() if file.facts],
                     default=0),
                 all(file.facts.collects for file in settings if file.facts)).up_to(point)


def _bounded(branch: Branch) -> Iterator[tuple[Summary, int, int]]:
    """Yield the chain, each file with the highest tid to which the cluster may have been packed
    when it was written.  NEO 2.1 recorded that only at the beginning of each file."""
    later = [*[file.packed for file, _ in branch.chain[1:]], MAX_TID]
    for (file, last), most in zip(branch.chain, later):
        yield file, last, most if file.facts is None else file.facts.packed


def _last_collection(directory: Directory, file: Summary, last: int) -> int:
    """Return the tid of the last transaction of a pack in this file, up to `last`; 0 if none."""
    return max((entry[1] for entry in directory.entries([(file, last)], last)
                if entry[0] == TRANSACTION and is_of_pack(StoredMetadata(entry[1], 0, *entry[2:]))),
               default=0)
