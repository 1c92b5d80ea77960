"""Faults that a review of the copy job has found.  Each test fails until its fault is fixed."""
import io
import sqlite3
import sys
import time
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

import pytest
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.FileStorage import FileStorage
from ZODB.utils import p64, u64

from ...copy_job.plan import Verification
from ...copying.filestorage import NewFileSide
from ...copying.migration import Differ, Migration
from ...copying.readers import Reader
from ...copying.sides import MigrationError
from ...copying.witness import Misread, Witness
from ...migrate.following import Following
from ...migrate.uris import URISide
from ...runtime.system.output import program
from ..daemons import Cluster
from .copies import silence
from .jobs import copy_to_file
from .stores import Store
from .test_damage import Site, server, site  # noqa: F401
from .test_neomigrate import into, neomigrate
from .test_witness import Pair, pair  # noqa: F401


@pytest.mark.parametrize('history', [True, False])
def test_a_wrong_oid_in_a_current_record_is_mentioned(site: Site, history: bool) -> None:
    with closing(FileStorage(str(site.path), read_only=True)) as storage:
        oid = storage._read_data_header(site.pages[0]).oid
    site.flip(site.pages[0] + 6)
    with suppress(MigrationError):
        report = copy_to_file(site.path, site.copy, history=history,
                              verification=Verification.FULL)
        with closing(FileStorage(str(site.copy), read_only=True)) as copy:
            assert oid in copy._index or report.unchecked or report.left_behind, report


def test_quick_does_not_accept_what_the_witness_has_refused(site: Site, server: str) -> None:
    with pytest.raises(Misread):
        copy_to_file(server, site.copy)
    with suppress(Misread):
        report = copy_to_file(server, site.copy, quick=True)
        assert report.unchecked or report.skipped or report.unread, report


def test_quick_after_a_refusal_of_an_unmarked_cluster(site: Site, server: str) -> None:
    with Cluster(admin=True) as cluster:
        assert neomigrate(*into(cluster, server, '--no-check'))[0] == 0     # as NEO 2.5 did
        status, _, errors = neomigrate(*into(cluster, server, '--verify'))
        assert status == 1 and 'Do not use this copy' in errors
        status, output, errors = neomigrate(*into(cluster, server, '--quick'))
        assert status or 'not c' in (output + errors).lower(), output + errors


def test_the_base_of_a_demo_uri_is_witnessed(site: Site, tmp_path: Path) -> None:
    with closing(FileStorage(str(site.path), read_only=True)) as storage:
        root = [record for past in storage.iterator() for record in past if not u64(record.oid)][3]
    site.flip(root.pos + 7, 0x01)
    FileStorage(str(tmp_path / 'Changes.fs')).close()
    with pytest.raises(Misread):
        print(copy_to_file('demo:(file://%s)/(file://%s/Changes.fs)' % (site.path, tmp_path),
                           site.copy, verification=Verification.FULL))


def test_an_undone_creation_is_no_dangling_reference(pair: Pair) -> None:
    pair.transfer()
    (witness := pair.witness(Reader(pair.db.storage))).check(pair.last)
    pair.edit('new')
    with pair.db.transaction() as connection:
        pair.db.undo(pair.db.undoLog(0, 1)[0]['id'], connection.transaction_manager.get())
    copy = Migration(URISide('file://' + pair.path, True), NewFileSide(pair.path + '2'), silence())
    copy.watch(lambda past: past.tid > witness._since and witness.note(past))
    copy.run()
    witness._target = Reader(copy.destination.storage)
    witness.check(copy.last)
    assert witness.unchecked() == []


def test_commits_between_two_parts_of_the_first_walk_are_checked(pair: Pair) -> None:
    from ZEO.Exceptions import ClientDisconnected
    failures = [ClientDisconnected()]

    class Restarting(Reader):
        def load_before(self, oid: int, before: int) -> Any:
            if p64(oid) == pair.page and failures:
                raise failures.pop()
            return super().load_before(oid, before)

    pair.transfer()
    witness = pair.witness(Restarting(pair.db.storage))
    with pytest.raises(MigrationError):
        witness.check(pair.last)
    for past in pair.transfer(without=pair.edit('new')):
        witness.note(past)
    with pytest.raises(Misread):
        witness.check(pair.last)


def test_a_lost_server_is_no_unreadable_record(tmp_path: Path, monkeypatch: Any) -> None:
    with Store('postgresql', tmp_path) as store:
        with closing(ZODB.DB(store.open())) as db, db.transaction() as connection:
            connection.root().update({n: PersistentMapping() for n in range(500)})
        walk = Witness._walk

        def after_an_outage(self: Witness) -> None:
            store.execute('ALTER DATABASE %s ALLOW_CONNECTIONS false' % store._name, 'bench')
            store.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
                          " WHERE datname = '%s'" % store._name, 'bench')
            time.sleep(.3)
            walk(self)

        monkeypatch.setattr(Witness, '_walk', after_an_outage)
        with pytest.raises(MigrationError, match='cannot be read'):
            print(copy_to_file(store.uri, tmp_path / 'Copy.fs', verification=Verification.FULL))


def test_a_source_with_a_hot_object_that_goes_back(tmp_path: Path) -> None:
    config = tmp_path / 'site.conf'
    config.write_text('%%import relstorage\n<relstorage>\nkeep-history false\ncache-local-mb 0\n'
                      '<sqlite3>\ndata-dir %s/data\n</sqlite3>\n</relstorage>' % tmp_path)

    def edit(name: str) -> None:
        with closing(ZODB.DB(ZODB.config.storageFromURL(str(config)))) as db:
            with db.transaction() as connection:
                connection.root().setdefault(name, PersistentMapping())['n'] = time.time()

    edit('page')
    edit('counter')
    live, backup = sqlite3.connect(tmp_path / 'data/main.sqlite3'), sqlite3.connect(':memory:')
    live.backup(backup)
    with closing(URISide('zconfig:%s' % config, True)) as source:
        following = Following(Migration(source, NewFileSide(str(tmp_path / 'Copy.fs')), silence()),
                              print)
        following.begin()
        for name in ['page'] + 32 * ['counter']:
            edit(name)
            following.catch_up()
        backup.backup(live)
        edit('counter')
        with pytest.raises(Differ):
            following.catch_up()


def test_output_that_cannot_be_encoded(monkeypatch: Any) -> None:
    monkeypatch.setattr(sys, 'stdout', io.TextIOWrapper(io.BytesIO(), 'latin-1'))
    from ...cluster.formatting import printable
    assert program('test')(lambda: print(printable('/srv/сайт/Data.fs')) or 0)() == 0


@pytest.mark.parametrize('verification', [Verification.READ_BACK, Verification.FULL])
def test_a_cluster_that_is_packed_before_the_witness(tmp_path: Path, monkeypatch: Any,
                                                     verification: Verification) -> None:
    with Store('cluster', tmp_path) as store, closing(ZODB.DB(store.open())) as db:
        def edit() -> None:
            with db.transaction() as connection:
                connection.root().setdefault('page', PersistentMapping())['n'] = time.time()
                connection.root()['news'] = PersistentMapping()

        edit()
        check = Witness.check

        def after_a_pack(self: Witness, last: int) -> None:
            edit()
            db.pack(time.time())
            check(self, last)

        monkeypatch.setattr(Witness, 'check', after_a_pack)
        report = copy_to_file(store.uri, tmp_path / 'Copy.fs', history=False,
                              verification=verification)
        assert report.unchecked, report
