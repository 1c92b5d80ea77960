"""The deadline of `--keep`: what a pack has removed leaves the backup within two periods.

An *erasure* is a consolidation that rewrites every file with such data, however little that frees.
"""
from ...cluster.ids import time_of, utc
from ...cluster.table.facts import Facts
from ..source.source import State
from ..store.branches import Branch, by_survey
from ..store.directory import UNSWEPT, Directory
from ..store.file_format import Erasure, Summary
from .horizon import Horizon, age, expired_branches, facts_of, find_horizon, is_due, rolling_branch
from .merging import LONG_GRACE, doubled
from .unused_contents import is_in_doubt

PERIODS = 2                     # of `--keep`


def latest_erasure(files: list[Summary]) -> Erasure | None:
    """Return the last erasure that these files record, preferably from the file that ended it."""
    recorded = [file.erasure for file in files if file.erasure]
    return max(recorded, key=lambda it: (it.number, it.is_finished), default=None)


def last_erasure(branch: Branch) -> Erasure:
    """Return the last erasure of a branch.  Its full backup counts as number 0."""
    files = [file for file, _ in branch.chain]
    erasure = latest_erasure(files)
    if erasure is None:
        # It claims no pack, because one may have been running while the first file was read.
        return Erasure(0, min(file.began for file in files), is_finished=True)
    if sum(by_survey(files)) < erasure.omitted:
        # One of its files was corrupt, and the originals are in use again.
        return erasure._replace(is_finished=False, omitted=0)
    return erasure


def due_erasure(directory: Directory, current: Branch, horizon: Horizon, state: State,
                keep: float) -> Erasure | None:
    """Return the erasure that has to begin or resume now, if any."""
    last = last_erasure(current)
    facts = horizon.facts
    if _is_packed_further(last, facts):
        return None                     # a longer `--keep`, or a fork, has moved the horizon back
    if not last.is_finished:
        return last
    if not _is_packed_further(facts, last):
        return None
    deadline = last.time + PERIODS * keep
    if is_due(directory, current, horizon, state, keep):
        deadline -= LONG_GRACE          # after that rewrite, the erasure would have to wait
    # A time in the future comes from a wrong clock, and must not extend the deadline.
    if last.time <= state.time < deadline:
        return None
    newest, _ = horizon.chain[-1]
    return Erasure(last.number + 1, newest.time, facts.packed, facts.collected, facts.pruned)


def _is_packed_further(one: Facts | Erasure, other: Facts | Erasure) -> bool:
    return one.packed > other.packed or one.collected > other.collected or one.pruned > other.pruned


def _has_replaced_files(directory: Directory) -> bool:
    return any(name.rewrite for name, _ in doubled(directory))


def confirmation(directory: Directory) -> str | None:
    """Say which packs have been erased, once no file or blob is left that may have their data."""
    current = rolling_branch(directory)
    if current is None or is_in_doubt(directory) or _has_replaced_files(directory):
        return None
    if len(directory.sides) > 1 or UNSWEPT in directory.medium.names():
        return None
    last = last_erasure(current)
    if not (last.number and last.is_finished):
        return None
    return 'what packs removed before %s is erased' % utc(last.time)


def postponement(directory: Directory, state: State, keep: float,
                 doubts_clock: bool = False) -> str | None:
    """Return a warning if the deadline has passed, and a guard keeps the data in the backup."""
    rejected = [branch for branch in directory.branches if branch.is_rejected]
    others = [branch for branch in directory.branches if not branch.is_rejected]
    in_rejected = _overdue(rejected + others, state, keep) if rejected else None
    last_by_then = in_rejected or _overdue(others, state, keep)
    if last_by_then is None:
        return None
    current = rolling_branch(directory)
    if directory.undecided:
        reason = 'the backup has forked, and nobody has decided between its branches: see --list'
    elif directory.unconfirmed:
        reason = 'a clone may have made the latest full backup: see --list'
    elif state.incomplete or directory.ends_incomplete:
        reason = 'the cluster or its last backup has only a part of the data'
    elif doubts_clock:
        reason = 'the clock may be wrong: see --trust-clock'
    elif is_in_doubt(directory):
        reason = 'a file is damaged or missing. Run --check'
    elif in_rejected:
        reason = 'a rejected branch has not expired yet: see --list'
    elif current is None:
        reason = 'another full backup or an unfinished branch is still kept: see --list'
    elif age(state, 0, last_by_then) < keep:
        reason = ('the site is idle, and only commits prove that time has passed. Commit any change'
                  ' every day')
    elif not any(last >= last_by_then
                 for _, last in find_horizon(directory, current, state, keep).chain):
        reason = _held_by_branch(directory, current, state, keep)
    elif _has_replaced_files(directory):
        reason = ('files that were replaced must be removed first, which waits for %d hours, and'
                  ' for restores and checks' % (LONG_GRACE / 3600))
    else:
        return None
    return 'the erasure of what packs have removed is postponed, because ' + reason


def _held_by_branch(directory: Directory, current: Branch, state: State, keep: float) -> str:
    """Say what ends the restriction that other branches put on the horizon."""
    expired = expired_branches(directory, current, state, keep)
    others = [branch for branch in directory.branches if branch is not current]
    if others != expired:
        return 'a branch from before a fork has not expired yet: see --list'
    end = max([branch.end for branch in expired], default=0)
    return ('the last pack has stopped before the end of an abandoned branch. Pack the cluster up'
            ' to a time after %s' % utc(time_of(end)))


def _overdue(branches: list[Branch], state: State, keep: float) -> int | None:
    """Return the last tid at the time of a pack whose deadline has passed, if there is one."""
    branches = [branch for branch in branches if branch.chain]
    if not branches:
        return None
    oldest_copy = [branch for branch in branches if branch.copy == branches[0].copy]
    last = last_erasure(oldest_copy[-1])
    limit = state.time - PERIODS * keep
    if last.is_finished and last.time > limit:
        return None
    erased: Facts | Erasure = last
    first, _ = branches[0].chain[0]
    if not last.is_finished:
        erased = Facts()
    elif not (first.name.rewrite or first.level or last.number):
        erased = facts_of(first)
    chain = oldest_copy[-1].chain + branches[-1].chain
    packs = [(file.time, tid, facts_of(file)) for file, tid in chain]
    # No file records the packs since the last commit.
    packs.append((time_of(state.last), state.last, Facts(state.packed, state.collected)))
    return max([tid for time, tid, facts in packs
                if time <= limit and _is_packed_further(facts.up_to(tid), erased)], default=None)
