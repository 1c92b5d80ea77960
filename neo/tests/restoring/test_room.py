"""Whether a restore fits, from what the storages report."""
import random
from collections import Counter
from pathlib import Path

import pytest

from ...copying.backup.verification import Size, Stretch
from ...protocol.limits import KiB, MiB
from ...protocol.types import DiskUse, Room
from ...restoring import price
from ...restoring.room import Disk, backup_disk, backup_shortage, shortage, unknown
from ...storage.engine.mysql.mysql_space import PRICING as INNODB
from ...storage.engine.sqlite.sqlite_pricing import PRICING as SQLITE
from ..locations import located

GiB = 1024 * MiB
DISK = 100 * GiB
# Each record takes a page of 8 KiB: 8 GiB in all.
SIZE = Size(records=Counter({4200: MiB}), in_files=4 * GiB)


def room(free: int, used: int = 0, unused: int = 0, file_system: str | None = None,
         **fields: int) -> Room:
    disk = DiskUse(DISK, free * GiB, used * GiB, unused * GiB, SQLITE, file_system)
    return Room('S1', (free + used) * GiB, disk, **fields)


def lacks(room: Room, size: Size = SIZE, erases: bool = True, disk: Disk | None = None,
          blobs_in_bucket: bool = False, new_backup: bool = False) -> str | None:
    return shortage([room], size, erases=erases, blobs_in_bucket=blobs_in_bucket, disk=disk,
                    new_backup=new_backup)


def test_the_engine_prices_the_records() -> None:
    assert not lacks(room(9))
    assert lacks(room(8)) == (
        'the restored data needs about 8.1 GiB, but storage S1 has room only for 8.0 GiB')


def test_only_an_erasure_frees_the_present_data() -> None:
    assert not lacks(room(1, used=8))
    assert lacks(room(1, used=8), erases=False)


def test_erased_pages_are_of_no_use_to_open_transactions() -> None:
    size = Size(records=SIZE.records, stretches=[Stretch(250, MiB)] * 4096)
    assert not lacks(room(1, used=50), size)
    assert 'outside the database' in str(lacks(room(0, used=50), size))
    assert 'outside the database' in str(lacks(room(1, used=50, unused=1), size))


def test_a_storage_needs_its_share_of_the_data_on_its_share_of_the_disk() -> None:
    assert not lacks(room(5, cells=6, partitions=12))
    assert lacks(room(5, cells=6, partitions=12, tenants=2))


def test_small_blobs_stay_in_the_cluster() -> None:
    large = Size(blobs=Counter({MiB: 2048}))
    assert lacks(room(1), large)
    assert not lacks(room(1), large, blobs_in_bucket=True)
    assert lacks(room(1), Size(blobs=Counter({128 * KiB: 16384})), blobs_in_bucket=True)


def test_the_next_backup_counts_on_the_same_disk() -> None:
    assert not lacks(room(5, used=8), disk=Disk(DISK, 5 * GiB))
    assert 'on the same disk, 4.0 GiB' in str(lacks(room(4, used=8), disk=Disk(DISK, 4 * GiB)))
    assert not lacks(room(4, used=8), disk=Disk(DISK + 4096, 4 * GiB))


def test_another_disk_of_the_same_size() -> None:
    for free in 1, 90:
        assert not lacks(room(4, used=8), disk=Disk(DISK, free * GiB))
    assert not lacks(room(4, used=8, file_system='data'), disk=Disk(DISK, 4 * GiB, 'backup'))


def test_a_stale_report_hides_neither_the_sharing_nor_the_last_backup() -> None:
    disk = Disk(DISK, 4 * GiB, 'both')
    assert lacks(room(20, used=8, file_system='both'), disk=disk)
    assert not lacks(room(20, used=8, unused=16, file_system='both'), disk=disk)


def test_erased_pages_are_of_no_use_to_the_next_backup() -> None:
    assert 'the next backup needs' in str(lacks(room(3, used=50), disk=Disk(DISK, 3 * GiB)))


def test_only_a_new_backup_copies_the_blobs() -> None:
    size = Size(in_files=GiB, contents=2 * GiB)
    disk = Disk(DISK, 2 * GiB)
    assert not lacks(room(2), size, disk=disk)
    assert lacks(room(2), size, disk=disk, new_backup=True)
    assert not backup_shortage(size, disk, new_backup=False)
    assert not backup_shortage(size, None, new_backup=True)
    assert backup_shortage(size, disk, new_backup=True) == (
        'the next backup needs about 3.0 GiB, but its disk has only 2.0 GiB free')


@pytest.mark.parametrize('length', [50, 1000, 2800, 4096, 4200, 8100, 8200, 17000, 33000, MiB])
def test_the_default_price_is_the_highest(length: int) -> None:
    size = Size(records=Counter({length: 10_000}))
    default = price.stored(size, price.DEFAULT)
    assert default >= max(price.stored(size, SQLITE), price.stored(size, INNODB))


def test_no_order_of_rows_costs_more_than_the_price() -> None:
    rnd = random.Random(0)
    for _ in range(200):
        lengths = [rnd.randrange(SQLITE.inline) for _ in range(rnd.randint(1, 5))] * 200
        pages = left = 0
        for length in lengths:
            row = SQLITE.header + length
            if row > left:
                pages += 1
                left = SQLITE.usable
            left -= row
        size = Size(records=Counter(lengths))
        assert price.stored(size, SQLITE._replace(index=0)) >= pages * SQLITE.page


def test_consecutive_short_rows_need_more_room_in_flight() -> None:
    def working(*rows: int) -> int:
        return price.working(Size(stretches=[Stretch(count, MiB) for count in rows]), SQLITE, 0)

    assert working(*[1000, 10] * 8) == 4040 * SQLITE.promise
    assert working(*[1000] * 8, *[10] * 8) == 8000 * SQLITE.promise


def test_a_storage_that_cannot_see_its_disk_is_named() -> None:
    blind = Room('S2', None, DiskUse(None, None, 0, 0, SQLITE))
    assert not lacks(blind)
    assert not unknown([room(1)], SIZE, blobs_in_bucket=False)
    assert unknown([room(1), blind], SIZE, blobs_in_bucket=False) == (
        'the free space of storage S2 is unknown. The restored data needs about 8.1 GiB there')


def test_the_disk_of_a_backup(tmp_path: Path) -> None:
    assert backup_disk(located('s3://bucket/prefix')) is None
    present, future = backup_disk(located(tmp_path)), backup_disk(located(tmp_path / 'not' / 'yet'))
    assert present and future and present.size == future.size
