"""Expiry when a pack, a fork or a hole falls exactly on the end of a file."""
import os
import sys
from math import inf
from typing import Any

import pytest

from neo.backup.retention.consolidation import consolidate, dead_ends
from neo.backup.retention.horizon import Horizon, find_horizon, newly_packed
from neo.backup.retention.merging import SOME, doubled, remove_merged
from neo.backup.retention.survey import Survey
from neo.backup.retention.unused_contents import sweep
from neo.backup.store.directory import Directory
from neo.backup.store.entries import CHUNK, STORED, STORED_BLOB, Entry
from neo.backup.store.file_format import Hole
from neo.client.blobs.record import wrap
from neo.cluster.ids import tid_text
from neo.cluster.table.facts import Facts
from neo.protocol.limits import MiB
from neo.protocol.types import CHUNKS, Encoding, Record

from .handmade import add, begun, entries_of, summary
from .nights import FORK, KEEP, night, run, state_on, tid
from .test_sweep import replace_a_full_backup


def horizon_on(folder: Directory, day: int) -> Horizon:
    return find_horizon(folder, folder.branches[-1], state_on(day), KEEP)


def surveyed(folder: Directory) -> Survey:
    survey = Survey(folder, horizon_on(folder, 30))
    list(survey.read())
    return survey


def expire(folder: Directory) -> list[str]:
    messages: list[str] = []
    list(consolidate(folder, state_on(30), KEEP, messages.append))
    return messages


# -- the horizon ----------------------------------------------------------------------------------
@pytest.mark.parametrize('other_ends, packed, horizon', [(25, 1, 3), (25, 2, 1), (2, 2, 1),
                                                         (2, 3, 3)])
def test_the_horizon_stays_at_a_fork_while_the_pack_would_harm_the_other_branch(
        folder: Directory, other_ends: int, packed: int, horizon: int) -> None:
    night(folder, 1, {})
    night(folder, other_ends, {}, after=1)
    night(folder, 3, {}, packed=packed, **FORK)
    assert horizon_on(folder, 30).chain[-1][1] == tid(horizon)


def test_a_file_without_tids_is_no_horizon(folder: Directory) -> None:
    first = night(folder, 1, {})
    add(folder, summary(tid(1), tid(1)))
    assert [file.name for file, _ in horizon_on(folder, 30).chain] == [first]


def test_a_new_pack_and_its_file_both_lie_beyond_what_is_done(folder: Directory) -> None:
    names = [night(folder, day, {}, packed) for day, packed in [(1, 2), (2, 1), (3, 2)]]
    assert [file.name for file in newly_packed(folder.branches[0], tid(1))] == names[2:]


def test_only_files_between_two_packs_make_a_consolidation_due(folder: Directory) -> None:
    night(folder, 1, {1: 50_000}, packed=1)
    night(folder, 2, {2: 10})
    night(folder, 3, {3: 50_000}, packed=2)
    assert not run(folder, 14)


# -- rewrites -------------------------------------------------------------------------------------
def test_files_between_the_pack_and_the_horizon_are_not_read(folder: Directory) -> None:
    first, _, last = [night(folder, day, {}, packed=1) for day in (1, 2, 3)]
    assert surveyed(folder).findings.keys() == {first, last}


def test_the_last_pruned_transaction_stays_even_if_it_is_empty(folder: Directory) -> None:
    night(folder, 1, {})
    night(folder, 2, {}, packed=2)
    assert expire(folder) == [
        'the points before %s have expired: rewrote 2 files' % tid_text(tid(2))]
    assert list(entries_of(folder, folder.branches[0].chain, tid(2))) == [begun(tid(2))]


@pytest.mark.parametrize('count, left', [(SOME - 1, SOME - 1), (SOME, 1)])
def test_enough_files_are_joined_without_any_gain(folder: Directory, count: int, left: int) -> None:
    for day in range(1, count + 1):
        night(folder, day, {day: 10}, packed=day - 1 + (day == count))
    expire(folder)
    assert len(folder.branches[0].files) == left


def blob(chunk: int) -> list[Entry]:
    record = wrap(Record(1, 0, None, 0, b'', b'pickle', None), MiB, MiB, [chunk])
    return [(STORED_BLOB, 1, Encoding.BLOB, record.checksum, record.data, None, MiB, None),
            (CHUNK, bytes(MiB))]


@pytest.mark.parametrize('chunk', [CHUNKS, CHUNKS + 1])
def test_the_deletion_of_a_chunk_stays_while_a_file_has_its_blob(folder: Directory,
                                                                 chunk: int) -> None:
    deletion = STORED, CHUNKS, 0, b'', None, None
    first = add(folder, summary(0, 1), [begun(1), *blob(chunk)])
    add(folder, summary(1, 2, facts=Facts(2)), [begun(2), *blob(CHUNKS + 2), deletion])
    assert surveyed(folder).findings[first].gain > MiB
    expire(folder)
    file, = folder.branches[0].files
    entries = [entry for entry in folder.file_entries(file.name) if entry[1] == CHUNKS]
    assert entries == [deletion] * (chunk == CHUNKS) and file.blobs == 1


def test_a_hole_that_ends_with_the_pack_becomes_part_of_it(folder: Directory) -> None:
    night(folder, 1, {1: 1000})
    night(folder, 2, {1: 1000}, packed=2, holes=(Hole(tid(1) + 1, tid(2), False),))
    expire(folder)
    assert [hole.start for hole in folder.branches[0].holes] == [0, 1]


def test_an_expired_branch_is_cut_right_after_the_fork(folder: Directory) -> None:
    add(folder, summary(0, 1))
    end = add(folder, summary(1, 3, holes=(Hole(2, 3, True),)))
    add(folder, summary(1, 5, 2, parent=1, fork=1, history=b'later'))
    (files, hole), = dead_ends(folder, folder.branches[1], state_on(30), KEEP)
    assert [file.name for file in files] == [end]
    assert expire(folder) == ['the end of branch 1 has expired']
    rewritten = folder.branches[0].files[-1]
    assert (rewritten.transactions, rewritten.holes) == (0, (hole,))


def test_a_merged_file_also_replaces_the_one_that_ends_with_it(folder: Directory) -> None:
    small = [add(folder, summary(after, after + 1)) for after in (0, 1)]
    merged = add(folder, summary(0, 2, level=1))
    assert list(doubled(folder)) == [(merged, small)]


def test_removed_files_cannot_return_once_their_contents_go(folder: Directory) -> None:
    replace_a_full_backup(folder)
    calls, messages, profiler = [], list[str](), sys.getprofile()

    def watch(frame: Any, event: str, function: Any) -> None:
        if event == 'c_call' and function in (os.fsync, os.remove):
            calls.append(function)
    sys.setprofile(watch)
    try:
        list(sweep(folder, messages.append))
    finally:
        sys.setprofile(profiler)
    assert calls[:2] == [os.fsync, os.remove] and messages == ['removed 1 old blob, 0.0 MB']


# -- on a full disk -------------------------------------------------------------------------------
def rewritten_with(folder: Directory, room: float) -> list[int]:
    """Return the last tids of the files that a consolidation with this room adds."""
    before = set(folder.intact)
    list(consolidate(folder, state_on(14), KEEP, lambda _: None, room))
    return sorted(name.last for name in folder.intact.keys() - before)


def test_on_a_full_disk_a_small_gain_is_enough(folder: Directory) -> None:
    night(folder, 1, {1: MiB, 2: 1000})
    night(folder, 2, {2: 1000}, packed=2)
    run(folder, 12)
    assert not list(consolidate(folder, state_on(14), KEEP, print, MiB))
    night(folder, 3, {2: 1000}, packed=3)
    assert rewritten_with(folder, inf) == []
    assert rewritten_with(folder, MiB) == [tid(3)]


def test_a_file_that_does_not_fit_waits_for_those_that_do(folder: Directory) -> None:
    night(folder, 1, {1: MiB, 2: 300_000})
    night(folder, 2, {3: 50_000, 4: 100_000})
    night(folder, 3, {1: 150_000, 3: 10}, packed=3)
    assert rewritten_with(folder, 200_000) == [tid(2)]
    list(remove_merged(folder, inf))
    with pytest.raises(OSError, match='No space left'):
        rewritten_with(folder, 200_000)
    assert rewritten_with(folder, 400_000) == [tid(1)]
