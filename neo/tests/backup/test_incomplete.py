"""Backups and exports of a cluster that has only a part of its data."""
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import ZODB
from ZODB.FileStorage import FileStorage

from neo.backup.source.source import Source
from neo.client.exception import RequestRefused
from neo.history.facts import ClusterFacts
from neo.protocol.packets import ResumePolicies
from neo.protocol.types import Incomplete
from neo.scripts import neomigrate

from ..daemons import Cluster
from .sites import Site, address, fails, run, succeeds
from .test_losses import PICKLE


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with Cluster(admin=True) as cluster:
        yield Site(cluster, tmp_path)


def reason(site: Site) -> Incomplete:
    return Source('test', site.storage).read_state().incomplete


def restore_half(site: Site, tid: int) -> None:
    site.truncate(0)
    succeeds('--restore', site.folder, *address(site.cluster), '--at', hex(tid))
    ClusterFacts(site.storage).mark_restore(True)


def test_half_of_a_restore_does_not_become_the_latest_backup(site: Site) -> None:
    first = site.commit({0: b'root'})
    site.commit({1: b'page'})
    site.back_up()
    whole = site.contents()
    restore_half(site, first)
    for options in (), ('--full',):
        assert 'has the incomplete data of cluster' in site.back_up('--keep', '1h', *options)
    assert 'nothing expires' in succeeds('--expire', site.folder, '--keep', '1h')
    assert 'INCOMPLETE DATA' in succeeds('--list', site.folder)
    said = succeeds('--restore', site.folder, '--at', hex(first), '--to-filestorage',
                    site.directory / 'Data.fs')
    assert 'from branch 1' in said
    said = succeeds('--restore', site.folder, *address(site.cluster))
    assert 'later backups have incomplete data' in said
    assert not reason(site)
    assert 'incomplete' not in site.back_up()
    assert 'INCOMPLETE' not in succeeds('--list', site.folder)
    assert site.restored('--branch', 2) == whole


def back_up_whole_and_half(site: Site) -> list[int]:
    """Return the tids of branch 1, each in a file, and that of a commit to the incomplete data."""
    tids = []
    for oid in range(3):
        tids.append(site.commit({oid: PICKLE}))
        site.back_up()
    restore_half(site, tids[0])
    tids.append(site.commit({5: PICKLE}))
    site.back_up()
    return tids


def test_damage_does_not_lead_to_incomplete_data(site: Site) -> None:
    tids = back_up_whole_and_half(site)
    site.files()[2].write_bytes(b'')
    assert '--at %#018x --branch 1' % tids[1] in site.refused()


def test_damage_does_not_hide_that_the_data_was_completed(site: Site) -> None:
    back_up_whole_and_half(site)
    site.cluster.ask(ResumePolicies(False, None, True))
    site.commit({6: b'an order'})
    site.back_up()
    site.files()[-1].unlink()
    assert 'damaged or missing' in site.refused()


def test_incomplete_data_can_be_compared_and_gives_objects(site: Site) -> None:
    tids = back_up_whole_and_half(site)
    said = succeeds('--check', site.folder, *address(site.cluster))
    assert 'INCOMPLETE DATA' in said and 'branch 2 equals' in said
    assert 'was incomplete' in succeeds('--restore', site.folder, *address(site.cluster),
                                        '-y', '--object', '0x0', '--at', hex(tids[-1]))


@pytest.mark.parametrize('empties', [False, True])
def test_accepted_data_becomes_the_latest_backup(site: Site, empties: bool) -> None:
    first = site.commit({0: b'root'})
    site.commit({1: b'page'})
    site.back_up()
    whole = site.contents()
    if empties:
        restore_half(site, first)
    for oid in 2, 3:
        ClusterFacts(site.storage).mark_restore(True)
        for data in b'one', b'two':
            site.commit({oid: data})
            site.back_up()
        assert site.restored() == whole
        site.cluster.ask(ResumePolicies(False, None, True))
        site.back_up()
        whole = site.contents()
        assert site.restored() == whole


@pytest.mark.parametrize('options', [(), ('--no-history',)])
def test_copies_of_incomplete_data_are_marked(site: Site, options: tuple[str, ...]) -> None:
    ClusterFacts(site.storage).mark_restore(True)
    site.commit({0: b'root'})
    site.back_up()
    site.storage.report_backup(site.storage.lastTransaction(), 0)
    status, said = run('-s', site.cluster.masters, '-c', 'test', '-d', site.directory / 'Data.fs',
                       *options, main=neomigrate.main)
    assert status == 0 and 'the data is incomplete' in said
    backup = site.cluster.describe().backup
    assert backup is None or backup.last is None
    site.truncate(0)
    restore = '--restore', site.folder, *address(site.cluster)
    assert 'seed the standby from another' in fails(*restore, '--standby')
    assert 'has the incomplete data' in succeeds(*restore, *options)
    assert reason(site) is Incomplete.RESTORE


class Unplugged(FileStorage):
    """A source that fails before its end."""

    def iterator(self) -> Iterator[Any]:
        yield from super().iterator()
        raise OSError('unplugged')


@pytest.mark.parametrize('goes_live', [False, True])
def test_an_interrupted_copy_by_an_application(site: Site, goes_live: bool) -> None:
    path = str(site.directory / 'Data.fs')
    ZODB.DB(path).close()
    with closing(Unplugged(path)) as source, pytest.raises(OSError):
        site.storage.copyTransactionsFrom(source)
    assert not reason(site)             # nothing has arrived
    list(site.storage.import_transactions([[(1, ' ', b'', b'', b'', [(0, b'root', None)], {})]]))
    assert reason(site) is Incomplete.MIGRATION
    with pytest.raises(RequestRefused, match='a migration has not finished'):
        site.pack()
    if goes_live:
        site.commit({1: b'an order'})
        assert not reason(site)
        assert 'has not finished' in site.cluster.ask(ResumePolicies(False, None)).message
        site.cluster.ask(ResumePolicies(False, None, True))
        assert not site.cluster.describe().jobs
    else:
        with closing(FileStorage(path)) as source:
            site.storage.copyTransactionsFrom(source)
    assert 'incomplete' not in site.back_up()
