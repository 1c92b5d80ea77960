"""--no-history and --no-blobs, from backups and from a running cluster."""
import shutil
from contextlib import closing
from itertools import count
from typing import Any

import pytest
from ZODB.FileStorage import FileStorage
from ZODB.POSException import UndoError
from ZODB.utils import p64, u64

from neo.backup.source.source import BackupClient
from neo.client.packing.deletions import Change, deletion
from neo.cluster.monitoring import health
from neo.cluster.table.policies import PLACEHOLDERS
from neo.history.errors import MigrationError
from neo.protocol.types import HoldKind

from ..commands import run_command
from ..daemons import wait_for
from ..migrate.endpoints import client_source, file_target, state_copy
from ..transfers import carry_out
from .sites import Contents, Site, address, contents, fails, succeeds


def history(site: Site) -> int:
    """Commit changes, an undo and deletions.  Return a tid in the middle."""
    site.commit({0: b'root 1 2 3 4', 1: b'one', 2: b'two', 9: b'nine'}, {3: b'old', 4: b'four'})
    middle = site.commit({1: b'changed', 5: b'five'}, {3: b'new' * 100_000})
    site.commit({}, undo=site.commit({2: b'undone'}, {4: b'undone'}))
    site.commit({1: b'again', 5: None})
    site.commit({9: None})
    return middle


def emptied(found: Contents) -> Contents:
    return {oid: (tid, data, blob and b'') for oid, (tid, data, blob) in found.items()}


def revisions(storage: Any) -> list[int]:
    return sorted(u64(it.oid) for found in storage.iterator() for it in found if it.data)


def neomigrate(*arguments: Any) -> tuple[int, str]:
    done = run_command('neomigrate', *arguments)
    return done.returncode, done.stderr + done.stdout


@pytest.mark.release
def test_restores(site: Site) -> None:
    middle = history(site)
    expected, last = site.contents(), u64(site.storage.lastTransaction())
    site.back_up()
    assert site.restored('--no-history') == expected
    assert site.restored('--no-history', '--at', hex(middle)) == site.restored('--at', hex(middle))
    assert 'requires --no-history' in site.refused('--no-blobs')
    restore = '--restore', site.folder, *address(site.cluster)
    assert 'not an option of --object' in fails(*restore, '--object', '0x1', '--no-history')

    site.truncate(0)
    assert 'the state at %#018x' % last in succeeds(*restore, '--no-history')
    assert site.contents() == expected and revisions(site.storage) == sorted(expected)
    assert site.storage.loadBefore(p64(1), p64(middle + 1)) is None
    assert u64(site.storage.new_oid()) > 9
    with pytest.raises(UndoError):
        site.commit({}, undo=expected[1][0])
    assert 'holds a copy made with --no-history,' in fails(*restore)

    real, site.folder = site.folder, site.directory / 'of the copy'
    site.back_up()
    assert site.restored() == site.restored('--no-history') == expected
    assert site.refused('--at', hex(expected[2][0]))

    # Without blobs, their contents are not needed.
    site.truncate(0)
    bare = shutil.copytree(real, site.directory / 'bare', ignore=shutil.ignore_patterns('blobs'))
    succeeds('--restore', bare, *address(site.cluster), '--no-history', '--no-blobs')
    assert site.contents() == emptied(expected)
    log = site.directory / 'client.log'
    with closing(site.cluster.client(logfile=log)) as client:
        assert client.load(p64(0))
        wait_for(lambda: 'WARNING ' + PLACEHOLDERS in log.read_text(), 'the client warns')
    assert log.read_text().count(PLACEHOLDERS) == 1
    assert PLACEHOLDERS in site.cluster.ctl('print', 'summary')[0]
    assert not health.problems(site.cluster.describe())
    assert 'with --no-history --no-blobs' in fails(*restore)
    assert 'was begun with --no-blobs' in fails(*restore, '--no-history')

    # The mark travels with a backup, and leaves with the data.
    site.folder = site.directory / 'of staging'
    site.back_up()
    assert 'COPY WITHOUT BLOBS' in succeeds('--list', site.folder)
    staging = '--restore', site.folder, *address(site.cluster)
    site.truncate(0)
    assert PLACEHOLDERS in succeeds(*staging) and is_marked(site)
    site.truncate(0)
    succeeds(*restore)
    assert site.contents() == expected and not is_marked(site)
    assert 'must not replace the blobs' in fails(*staging, '--object', '0x3', '--at', hex(last))


def is_marked(site: Site) -> bool:
    site.storage.sync()
    return bool(site.storage._history.table().policies.placeholders)


def test_the_mark_travels_through_a_filestorage(site: Site) -> None:
    history(site)
    expected, path = emptied(site.contents()), site.directory / 'Data.fs'
    cluster = site.cluster.masters, '-c', site.cluster.name
    status, said = neomigrate('-s', *cluster, '-d', path, '--no-history', '--no-blobs', '--verify')
    assert not status and 'its blob directory is %s.blobs' % path in said, said
    site.truncate(0)
    status, said = neomigrate('-s', path, '-b', '%s.blobs' % path, '-d', *cluster)
    assert not status and PLACEHOLDERS in said, said
    assert site.contents() == expected == copied(site) and is_marked(site)


def copied(site: Site, stop: Any = bool, storage: Any = None) -> Contents:
    folder = site.directory / 'copy'
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    path, blobs = str(folder / 'Data.fs'), str(folder / 'blobs')
    source = client_source('cluster test', storage or site.cluster.client(read_only=True),
                           history=False)
    with closing(source), closing(file_target(path, blobs)) as destination:
        carry_out(state_copy(source, destination, str(folder), stop))
    with closing(FileStorage(path, blob_dir=blobs, read_only=True)) as storage:
        return contents(storage, site.OIDS)


def test_a_pack_overtakes_the_copy(site: Site) -> None:
    history(site)
    calls = count()

    def move_on() -> None:
        if next(calls) == 2:
            site.commit({0: b'root 1 3 4 6', 1: b'last', 6: b'six'}, {3: b'last'})
            site.pack()
    assert copied(site, move_on) == site.contents()
    assert sorted(site.contents()) == [0, 1, 3, 4, 6]


def test_a_pack_prunes_the_deletion_of_an_object_that_was_copied(site: Site) -> None:
    history(site)
    calls, storage = count(), site.cluster.client(read_only=True)

    def move_on() -> None:
        if next(calls) == 7:            # in the second pass, the hold ends as by a disconnection
            storage._access.run(lambda core: core.hold_history(HoldKind.BACKUP, None))
            site.commit({0: b'root 1 3 4'})
            site.commit({2: None})
            site.commit({1: b'last'})
            site.pack()
    assert copied(site, move_on, storage) == site.contents()
    assert sorted(site.contents()) == [0, 1, 3, 4]


def test_a_truncation_ends_the_copy(single: Site) -> None:
    middle = history(single)
    calls = count()

    def truncate() -> None:
        if next(calls) == 2:
            single.truncate(middle)
    with pytest.raises(MigrationError, match='was truncated'):
        copied(single, truncate)


def test_a_restore_keeps_the_compression_and_records_its_source(site: Site) -> None:
    site.storage = site.cluster.client(compress='zlib')
    tid = site.commit({0: b'root' * 10_000})
    site.back_up()
    site.truncate(0)
    succeeds('--restore', site.folder, *address(site.cluster), '--no-history')
    assert site.storage.history(p64(0))[0]['size'] < 1000
    assert BackupClient('test', site.storage).read_state().restored_from.point == tid


def test_the_garbage_of_an_unfinished_pack_stays(site: Site) -> None:
    """The pack would bring the object back, which the copy could not."""
    tid = site.commit({0: b'root', 1: b'garbage'})
    access = site.storage._access
    Change(access, access.core.past, [deletion(1, tid)]).end()
    site.commit({0: b'root 1'})
    site.back_up()
    assert copied(site)[1] == site.restored('--no-history')[1] == (tid, b'garbage', None)
