"""Only a complete and intact full backup replaces an older one."""
import time
from contextlib import closing
from itertools import chain, repeat

import pytest

from neo.backup.chores import ChoreFailed
from neo.backup.retention.preview import Preview
from neo.backup.store.directory import Directory
from neo.cluster.ids import tid_at
from neo.history.errors import Interrupted

from .handmade import Format1Writer
from .media import on_both_media
from .sites import Site, fails
from .test_folder import DAY, copies_after_expiry, later, three_files


def in_format_1(site: Site) -> None:
    with site.open().writing() as folder:
        to_format_1(folder)


def to_format_1(folder: Directory) -> None:
    for file in list(folder.intact.values()):
        with closing(Format1Writer(folder.contents)) as writer:
            for entry in folder.file_entries(file.name):
                writer.add(entry)
            folder.add(writer, file)


def interrupted_full_backup(site: Site) -> None:
    """Interrupt it later and later, until it leaves its first file."""
    before, steps = site.files(), 0
    while site.files() == before:
        steps += 1
        with pytest.raises(Interrupted):
            site.back_up_with(chain([False] * steps, repeat(True)).__next__, full=True)


@on_both_media
def test_an_unfinished_full_backup_replaces_nothing(site: Site) -> None:
    three_files(site)
    interrupted_full_backup(site)
    assert copies_after_expiry(site, 1000) == {1, 2}


def test_a_full_backup_with_a_missing_file_replaces_nothing(site: Site) -> None:
    for days, full in (200, False), (199, True), (198, False), (197, False), (1, True):
        list(site.storage.import_transactions([[
            (tid_at(time.time() - days * DAY), ' ', b'', b'', b'', [(0, b'data', None)])]]))
        site.back_up(*['--full'] * full)
    sorted(site.folder.glob('0002-*'))[1].unlink()
    assert copies_after_expiry(site, 91, 0) == {1, 2, 3}


def test_a_damaged_blob_that_stops_the_expiry_is_an_error(site: Site) -> None:
    """Otherwise `--follow` reads the whole backup again every minute, and cron never notices."""
    site.commit({0: b'root'}, {1: b'blob'})
    site.back_up()
    site.back_up('--full')
    content, = site.folder.glob('blobs/??/*')
    content.write_bytes(b'blub')
    with pytest.raises(ChoreFailed, match='is damaged, so nothing expires. Run --check'):
        site.back_up_with(lambda: False, keep=0)
    fails('--check', site.folder)
    site.back_up_with(lambda: False, keep=0)
    assert len(site.files()) == 1 and site.restored() == site.contents()


@on_both_media
def test_nothing_is_reported_as_removed_while_somebody_reads(site: Site) -> None:
    site.commit({0: b'root'})
    site.back_up()
    site.back_up('--full')
    site.said.clear()
    with site.open().reading():
        assert copies_after_expiry(site, 91) == {1, 2} and not site.said
    assert 'full backup 1 expires on' in site.back_up('--keep', '90d', '-n')
    with site.open().reading() as folder:
        assert 'would remove full backup 1,' in next(
            Preview(folder, later(site, 91), 90 * DAY).lines())
    assert copies_after_expiry(site, 91) == {2}
    assert site.said[0].startswith('removed 1 old files')
