"""A boot with a wrong year expires nothing."""
import re
import time
from contextlib import closing
from pathlib import Path
from tempfile import mkdtemp

import pytest

from neo.backup.retention.clock import DAY, RECORD, ClockGuard, Runs
from neo.backup.store.directory import Directory
from neo.bucket.prefix import BucketClient
from neo.cluster.ids import tid_at
from neo.local.process import Process

from ..bucket_faults import FaultyStore, years_later
from ..buckets import new_prefix
from ..daemons import wait_for
from ..life.clocks import Clock
from .media import in_bucket
from .sites import Site, address
from .test_off_site import follow


@pytest.mark.parametrize('keep, days, suspended', [
    (10, [0, 5, 10], []),
    (10, [0, 6, 7, 12, 15, 16], [6, 7, 12, 15]),
    (10, [0, 365, 366, 730, 735, 740], [365, 366, 730, 735]),
    (10, [0, 365, 364.9, 1, 6, 11], [365, 364.9, 1, 6]),
    (10, [0, 7, 14, 21, 28, 400], [7, 14, 400]),
    (10, [0, 30, 35, 40, 45, 50, 81], [30, 35, 81]),
    (10, [0, 7, 14, 21, 21.1, 28, 28.1, 35], [7, 14]),
    (10, [0, 20, 1, 21, 26], [20, 1, 21, 26]),
    (1, [0, .3, 1, 1.3, 2, 2.3, 3, 3.3, 4], [1, 1.3, 3, 3.3]),
], ids=['half', 'pause', 'two wrong years', 'corrected', 'weekly', 'a pause is no schedule',
        'repeated runs', 'the same wrong clock twice', 'off every night'])
def test_a_jump_suspends_the_expiry_for_one_period(tmp_path: Path, keep: int, days: list[float],
                                                   suspended: list[float]) -> None:
    said: list[str] = []
    with Directory(str(tmp_path)).writing() as directory:
        assert suspended == [day for day in days if not ClockGuard(directory, keep * DAY).allows(
            1e9 + day * DAY, said.append)]
    assert len(said) == len(suspended)


def test_consent_does_not_cover_a_later_jump(tmp_path: Path) -> None:
    said: list[str] = []
    with Directory(str(tmp_path)).writing() as directory:
        ClockGuard(directory, DAY).allows(1e9, said.append)
        following = ClockGuard(directory, DAY, is_trusted=True)
        assert following.allows(2e9, said.append)
        assert not following.allows(3e9, said.append) and not following.allows(3e9, said.append)
    assert len(said) == 1


def test_a_follower_keeps_the_consent_given_to_an_expiry(tmp_path: Path) -> None:
    with Directory(str(tmp_path)).writing() as directory:
        following = ClockGuard(directory, DAY)
        assert following.allows(1e9, print) and not following.allows(2e9, print)
        assert ClockGuard(directory, DAY, is_trusted=True).allows(2e9, print)
        directory.turns += 1
        assert following.allows(2e9 + 3600, print)
        assert ClockGuard(directory, DAY).allows(2e9 + 3600, print)


@pytest.mark.long
def test_consent_is_not_given_again_after_a_lapsed_lease(single: Site) -> None:
    single.commit({0: b'root'})
    bucket = new_prefix()
    with FaultyStore(bucket.endpoint) as proxy, closing(BucketClient(bucket)) as client:
        single.folder = in_bucket(bucket, endpoint=proxy.endpoint)
        follower = follow(single, '--keep', '1d', '--trust-clock', '--interval', 0)
        wait_for(lambda: client.size(RECORD), 'the first expiry')
        client.put(RECORD, Runs(last=1).encoded())      # as if decades had passed since
        proxy.inject(years_later, 'GET', 'leases', times=1)
        single.commit({0: b'later'})
        single.cluster.wait_log(follower, 'has lapsed')
        single.cluster.wait_log(follower, 'the clock may be wrong')


def test_the_cluster_and_the_backup_share_a_wrong_clock(site: Site) -> None:
    site.commit({0: b'root'})
    site.back_up()
    site.back_up('--full', '--keep', '90d')
    oldest, record, clock = site.files()[0], site.folder / RECORD, Clock()
    clock.offset = 360 * DAY
    list(site.storage.import_transactions([[
        (tid_at(time.time() + clock.offset), ' ', b'', b'', b'', [(0, b'later', None)])]]))

    def back_up(*options: str) -> str:
        arguments = [site.folder, *address(site.cluster), '--keep', '90d', '-y', *options]
        run = Process('backup', 'neo.scripts.neobackup', arguments,
                      Path(mkdtemp(dir=site.directory)), clock.spawn)
        run.start()
        try:
            assert run.wait(120) == 0, run.log()
        finally:
            run.kill()
        return str(run.log())

    assert 'nothing expires until' in back_up('-n')
    consent, = re.findall(r'360.0 days seem .* back up or expire once with (\S+)', back_up())
    record.write_bytes(record.read_bytes().replace(b' ', b' -', 1))
    assert 'nothing expires until' in back_up() and oldest.exists()
    assert 'would remove full backup 1' in back_up('-n', consent) and oldest.exists()
    assert 'removed 1 old files' in back_up(consent) and not oldest.exists()
    assert 'nothing expires' not in back_up()
