"""Which part of the current backup has expired, and what packs have removed from that part.

The local clock can be wrong, and so can a master's: a file is old only if both agree.
"""
from collections.abc import Iterator
from typing import NamedTuple

from ...cluster.ids import time_of
from ...cluster.table.facts import Facts
from ..source.source import State
from ..store.branches import Branch
from ..store.directory import Directory
from ..store.file_format import Summary

# A consolidation reads all expired files.  So it waits until the new ones among them …
SHARE = .05                     # … have this share of the bytes or of the blobs,
LONGEST_WAIT = 30 * 86400       # … or for so many seconds, but no longer than `--keep`

Link = tuple[Summary, int]      # as in Branch.chain


class Horizon(NamedTuple):
    """`chain` leads to the oldest point that has to stay restorable, at which the cluster had these
    `facts`.  The points before `facts.whole_from` can be given up."""
    chain: list[Link]
    facts: Facts


def age(state: State, written: float, tid: int) -> float:
    """Return an age in seconds: by the local clock or by the tids, whichever is less."""
    return min(state.time - written, float(time_of(state.last) - time_of(tid)))


def facts_of(file: Summary) -> Facts:
    return file.facts or Facts(file.packed)


def without_rejected_copies(directory: Directory) -> list[Branch]:
    """Leave out the full backups that have only rejected branches.  They share no file with the
    others, and expire on their own."""
    copies = {branch.copy for branch in directory.branches if not branch.is_rejected}
    return [branch for branch in directory.branches if branch.copy in copies]


def rolling_branch(directory: Directory) -> Branch | None:
    """Return the current branch if its files may be rewritten.  An older full backup would still
    have to be compared with all that this one has."""
    current = directory.current
    branches = without_rejected_copies(directory)
    if (current is None or current.problem or current is not branches[-1]
            or any(branch.copy != current.copy or branch.is_rejected for branch in branches)):
        return None
    return current


def expired_branches(directory: Directory, current: Branch, state: State,
                     keep: float) -> list[Branch]:
    """Return the branches that ended, and were succeeded, before the retention period."""
    old = _old_links(current, state, keep)
    return [branch for branch in directory.branches if old and not branch.is_rejected
            and branch.number < old[-1][0].name.branch and age(state, 0, branch.end) >= keep]


def find_horizon(directory: Directory, current: Branch, state: State, keep: float) -> Horizon:
    """Return the latest horizon whose packs are part of every branch that would offer a point."""
    expired = expired_branches(directory, current, state, keep)
    related = [(shared(branch, current), branch) for branch in directory.branches
               if branch.copy == current.copy]
    chain = _old_links(current, state, keep)
    while chain:
        known = [facts_of(file) for file, last in chain if file.name.last == last]
        packed = max(facts.packed for facts in known)
        facts = Facts(packed, max(facts.collected for facts in known),
                      pruned=min(packed, max(facts.pruned for facts in known))).up_to(chain[-1][1])
        forks = [fork for fork, branch in related if fork < facts.whole_from
                 and (branch not in expired or facts.whole_from <= branch.end)]
        if not forks:
            return Horizon(chain, facts)
        chain = _to_whole_file([link for link in chain if link[1] <= min(forks)])
    return Horizon([], Facts())


def shared(one: Branch, other: Branch) -> int:
    """Return the tid up to which two branches have the same files."""
    return max([min(ours[1], theirs[1]) for ours, theirs in zip(one.chain, other.chain)
                if ours[0].name == theirs[0].name], default=0)


def _old_links(branch: Branch, state: State, keep: float) -> list[Link]:
    """Return the chain up to its last old file.  A wrong clock may have dated an earlier one."""
    old = (at for at, (file, last) in reversed(list(enumerate(branch.chain, 1)))
           if age(state, file.time, last) >= keep)
    return _to_whole_file(branch.chain[:next(old, 0)])


def _to_whole_file(chain: list[Link]) -> list[Link]:
    """Cut a chain after its last file that covers any tids, and that no fork divides."""
    while chain and not chain[-1][0].name.after < chain[-1][0].name.last == chain[-1][1]:
        chain.pop()
    return chain


def consolidated(branch: Branch) -> int:
    """Return the tid up to which nothing more is to be gained from packs."""
    first = branch.chain[0][0]
    return max([0 if first.name.rewrite else facts_of(first).whole_from,
                *[file.omitted.done for file, _ in branch.chain]])


def newly_packed(branch: Branch, done: int) -> Iterator[Summary]:
    """Yield the files that know of a pack beyond the tid `done`."""
    return (file for file, last in branch.chain
            if file.name.last == last > done and facts_of(file).whole_from > done)


def packed_files(directory: Directory) -> list[Summary]:
    """Return the files that may still lose something to the packs that the backup has seen."""
    current = rolling_branch(directory)
    if current is None:
        return []
    whole_from = facts_of(current.chain[-1][0]).whole_from
    if whole_from <= consolidated(current):
        return []
    return [file for file, _ in current.chain if file.name.after < whole_from]


def longest_wait(keep: float) -> float:
    return min(keep, LONGEST_WAIT)


def is_due(directory: Directory, current: Branch, horizon: Horizon, state: State,
           keep: float) -> bool:
    """Return whether so much has expired that it pays to read the files up to the horizon."""
    done, whole_from = consolidated(current), horizon.facts.whole_from
    if whole_from <= done:
        return False
    files = [file for file, _ in horizon.chain]
    if any(hole.start == 1 and hole.stop > done for file in files for hole in file.holes):
        return True                     # the previous run has begun it
    fresh = [file for file in files if not file.name.rewrite and done < file.name.last
             and file.name.after < whole_from]
    is_overdue = any(age(state, file.time, file.name.last) >= keep + longest_wait(keep)
                     for file in newly_packed(current, done))
    if is_overdue:
        return True
    fresh_bytes = directory.size([file.name for file in fresh])
    all_bytes = directory.size([file.name for file in files])
    return (fresh_bytes >= SHARE * all_bytes
            or sum(file.blobs for file in fresh) > SHARE * sum(file.blobs for file in files))
