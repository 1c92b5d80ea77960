"""Which backup a command of neobackup means by the place of a site."""
from pathlib import Path

import pytest

from ...backup.access import Access
from ...cluster.table.blob_settings import url_of
from ..backup.handmade import add, summary
from ..backup.sites import fails, succeeds
from ..buckets import new_prefix
from ..locations import located


def back_up(location: str, access: Access, last: int, complete: bool = True) -> None:
    with access.opened(located(location)) as directory, directory.writing():
        add(directory, summary(0, last, complete=complete))


def test_a_directory_stands_for_its_earlier_backup_until_it_has_files(tmp_path: Path) -> None:
    earlier = str(tmp_path / 'earlier-01234567')
    back_up(earlier, Access(), 2)
    for job in '--list', '--check':
        assert 'the latest backup of the site is in ' + earlier in succeeds(job, tmp_path)
    assert 'there is no backup' in fails('--expire', tmp_path, '--keep', '1d')
    back_up(str(tmp_path), Access(), 1, complete=False)
    assert 'no backup was completed' in fails('--check', tmp_path)


@pytest.mark.release
def test_a_url_stands_for_a_generation_unless_it_is_a_backup(tmp_path: Path) -> None:
    prefix = new_prefix()
    url = url_of(prefix)
    access = Access(endpoint=prefix.endpoint)
    place = url, '--endpoint', prefix.endpoint
    assert 'there is no backup in ' + url in fails('--list', *place)

    back_up(url + '/1-aaaaaaaa', access, 5)
    back_up(url + '/2-bbbbbbbb', access, 3)
    assert url + '/2-bbbbbbbb' in succeeds('--check', *place)
    assert 'give the URL of one' in fails('--restore', *place, '--to-filestorage', tmp_path / 'fs')

    back_up(url, access, 1)
    assert 'bbbbbbbb' not in succeeds('--check', *place)
