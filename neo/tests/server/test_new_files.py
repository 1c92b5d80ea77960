"""When a restore replaces the files of the nodes, and when it may delete them."""
from collections import Counter
from dataclasses import replace

import pytest

from ...copying.backup.verification import Size
from ...protocol.limits import MiB
from ...protocol.types import NO_BUCKETS
from ...restoring.room import Disk
from ...server.restores.new_files import Disks, Findings, Fit, fit

DAMAGED = Findings(has_data=True, is_damaged=True)
FAILING = Findings(is_failing=True)
OUTDATED = Findings(has_data=True, is_foreign=True)
BLOBS = Size(blobs=Counter({10 * MiB: 100}), contents=1000 * MiB)


@pytest.mark.parametrize('findings, why', [
    (Findings(), None),
    (Findings(has_data=True), None),
    (Findings(is_foreign=True, was_continued=True), None),      # a new volume
    (Findings(is_restoring=True), None),
    (FAILING, 'cannot run'),
    (Findings(awaits='waiting for S1'), 'does not start on its present files (waiting for S1)'),
    (OUTDATED, 'does not belong'),
    (Findings(is_restoring=True, was_continued=True), 'has continued the backup'),
    (DAMAGED, 'is damaged'),
])
def test_why_the_files_are_replaced(findings: Findings, why: str | None) -> None:
    found = findings.why_replace()
    if why is None:
        assert found is None
    else:
        assert found and why in found


@pytest.mark.parametrize('findings, concerns_all', [
    (OUTDATED, True),
    (Findings(is_restoring=True, was_continued=True), True),
    (DAMAGED, False),
    (Findings(is_foreign=True, was_continued=True, is_damaged=True), False),
    (Findings(is_restoring=True, is_damaged=True), False),
    (replace(OUTDATED, is_failing=True), False),
    (replace(OUTDATED, awaits='waiting for S1'), False),
])
def test_a_fault_of_one_volume_does_not_cost_the_others(findings: Findings,
                                                        concerns_all: bool) -> None:
    assert findings.concerns_all == concerns_all


def outcome(free: int, files: int, findings: Findings, reserve: int = 0,
            backup: Disk | None = None, servers: int = 1) -> str:
    """Sizes are in MiB.  The bare data has 1000, and the estimate is about 1050."""
    disks = Disks(Disk(9000 * MiB, free * MiB, 'volume'), backup, files * MiB, reserve * MiB,
                  servers=servers)
    found = fit(BLOBS, NO_BUCKETS, disks, findings)
    if not found.is_possible:
        return 'refused'
    return ('kept' if found.keeps_files else 'deleted') + (', risky' if found.shortage else '')


@pytest.mark.parametrize('free, files, findings, expected', [
    (1200, 1000, DAMAGED, 'kept'),
    (1200, 1000, OUTDATED, 'kept'),
    (1070, 1000, DAMAGED, 'deleted'),
    (1070, 1, DAMAGED, 'kept, risky'),
    (1070, 1000, FAILING, 'kept, risky'),
    (1070, 1000, OUTDATED, 'refused'),
    (500, 1000, DAMAGED, 'deleted'),
    (500, 570, DAMAGED, 'deleted, risky'),
    (500, 100, DAMAGED, 'refused'),
    (500, 1000, FAILING, 'refused'),
    (500, 1000, OUTDATED, 'refused'),
    (500, 1000, Findings(is_damaged=True, is_foreign=True), 'refused'),
])
def test_only_damaged_files_with_a_backup_of_their_own_make_room(
        free: int, files: int, findings: Findings, expected: str) -> None:
    assert outcome(free, files, findings) == expected


@pytest.mark.parametrize('free, expected',
                         [(1275, 'kept'), (1085, 'kept, risky'), (900, 'refused')])
def test_one_of_three_members_needs_room_for_all_and_deletes_nothing(free: int,
                                                                     expected: str) -> None:
    assert outcome(free, 1000, DAMAGED, servers=3) == expected


def test_the_reserve_of_the_old_storage_becomes_free() -> None:
    assert outcome(1070, 1000, OUTDATED, reserve=64) == 'kept'


def test_a_backup_on_the_same_disk_needs_room_too() -> None:
    same = Disk(9000 * MiB, 1200 * MiB, 'volume')
    assert outcome(1200, 1000, OUTDATED, backup=same._replace(id='other')) == 'kept'
    assert outcome(1200, 1000, OUTDATED, backup=same) == 'refused'
    assert outcome(1200, 1000, DAMAGED, backup=same) == 'deleted'
    assert outcome(1200, 1000, DAMAGED, backup=Disk(9000 * MiB, MiB, 'other')) == 'kept'


def test_nothing_is_deleted_on_a_disk_of_unknown_size() -> None:
    assert fit(BLOBS, NO_BUCKETS, Disks(None, None, MiB, 0), DAMAGED) == Fit(True)
