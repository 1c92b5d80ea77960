"""Bulk loads on MariaDB, and the marks by which a server finds blobs."""
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest

from neo.cluster.placement import UNPARTITIONED
from neo.protocol.limits import SPACE_LOW, MiB
from neo.protocol.types import MAX_ID, Encoding, Pack
from neo.protocol.versions import NEO_2_4
from neo.storage.engine.mysql import mysql
from neo.storage.engine.mysql.mysql import MysqlEngine
from neo.storage.engine.mysql.mysql_loading import sort_by_tid
from neo.storage.engine.mysql.mysql_space import FULL

from ..daemons import wait_for
from ..full_disk import Elsewhere, SmallServer
from ..needs import need
from ..servers.mariadb import DISKS, PLUGINS, ROCKSDB, MariaDB
from ..former import checkout
from .mysql_loads import begin_mysql_load, end_mysql_load
from .samples import add, all_records, pack_all, record

OBJECTS = 1000
TIDS = range(1, 7)
ALTERS = "SELECT id FROM information_schema.processlist WHERE info LIKE 'ALTER TABLE obj%'"


class Load:
    """A database whose user has the privileges that the manual grants."""

    def __init__(self, server: Any, settings: str = '') -> None:
        self.server = server
        self.database = server.new_database().replace('root', 'loader', 1) + settings
        self.name = self.database.partition('@')[2].partition('/')[0]
        server.execute('CREATE USER IF NOT EXISTS loader@localhost',
                       'GRANT ALL ON %s.* TO loader@localhost' % self.name)
        self.engine: Any = MysqlEngine(self.database)

    def reopen(self) -> None:
        self.close()
        self.engine = MysqlEngine(self.database)

    def close(self) -> None:
        self.engine.close()

    def write(self) -> None:
        """Write the highest oid first, so that the load cannot count the others."""
        for tid in TIDS:
            oids = range(OBJECTS) if tid > 1 else [OBJECTS]
            add(self.engine, tid, tid, records=[record(oid, tid=tid) for oid in oids])
            self.engine.commit()

    def begin(self) -> None:
        begin_mysql_load(self.engine, OBJECTS)
        self.write()

    def dump(self) -> Any:
        """Hold the metadata lock, as mysqldump does."""
        connection = self.server.connect()
        connection.cursor().execute('BEGIN')
        connection.cursor().execute('SELECT 1 FROM %s.obj LIMIT 1' % self.name)
        return closing(connection)

    def start_alter(self) -> None:
        wait_for(lambda: self.engine.build_index(1) and self.server.execute(ALTERS), 'the ALTER')

    def rows_read(self, method: str, *arguments: Any) -> int:
        def total() -> int:
            return sum(int(value) for _, value in self.engine._server.execute(
                "SHOW SESSION STATUS LIKE 'Handler_read%%'"))
        before = total()
        getattr(self.engine, method)(*arguments)
        return total() - before

    def ends_well(self) -> None:
        assert not end_mysql_load(self.engine)
        self.reopen()
        assert not self.engine.index_deferred
        assert self.engine.measure()[0] == OBJECTS + 1
        assert len(all_records(self.engine)[0]) == 1 + OBJECTS * len(TIDS[1:])
        with closing(self.engine.snapshot_reads()) as reads:
            assert reads.one(7, MAX_ID)[0][:2] == (7, TIDS[-1])

    def with_2_4(self, code: str) -> str:
        self.close()
        opening = ('from neo.storage.engine.mysql.mysql import MysqlEngine\n'
                   'from neo.tests.engine.samples import add, pack_all, record\n'
                   'engine = MysqlEngine(%r)\n' % self.database)
        done = subprocess.run(
            [sys.executable, '-c', opening + code],
            cwd=checkout(NEO_2_4), capture_output=True, text=True)
        self.reopen()
        return done.stdout + done.stderr


@pytest.fixture(autouse=True)
def no_pause(monkeypatch: Any) -> None:
    monkeypatch.setattr(mysql, 'RETRY', 0)


@pytest.fixture
def load(mariadb: Any) -> Iterator[Load]:
    with closing(Load(mariadb())) as load:
        yield load


def test_no_read_scans_the_table(load: Load) -> None:
    load.begin()
    assert load.engine._run > 3 and not load.engine.lookups
    some = UNPARTITIONED, (0,), 5
    for call in [('load', 7, 99), ('load', 7, 4), ('current', 7), ('currents', [7, 8]),
                 ('small', [7, 8], 4), ('outlines', [(7, 4)]), ('history', 7, 99, 3),
                 ('last_oid',), ('last_tid',), ('revisions', (7, 0), OBJECTS, 5), ('_missing', [7]),
                 ('missing', [(7, 4)]), ('serials', 7, 12, 99, *some), ('possible_blobs', 0, *some),
                 ('records', 4, 7, 99, *some, MiB), ('recorded', [4], UNPARTITIONED, (0,))]:
        assert load.rows_read(*call) < OBJECTS / 2, call
    assert load.rows_read('pack', (7, 0), Pack(6, 6, 0), *some) < OBJECTS
    load.reopen()       # undoes the pack
    assert load.engine.current(7) and load.engine.lookups
    with closing(load.engine.snapshot_reads()) as reads:
        assert reads.one(7, 99) == reads.small([7], 99) == reads.ends([7], 1, 99) == []
        assert not end_mysql_load(load.engine)
        assert reads.one(7, 99)
    load.ends_well()


def test_a_load_does_not_read_the_whole_history_of_an_object(load: Load) -> None:
    begin_mysql_load(load.engine, OBJECTS)
    add(load.engine, 1, 2000, records=[record(7, tid=tid) for tid in range(1, 2001)])
    assert load.engine.load(7, 1000)[:2] == (999, 1000)
    assert load.rows_read('load', 7, 1000) < 100


def test_blobs_undos_and_deletions_are_found_during_and_after_a_load(load: Load) -> None:
    def check() -> None:
        assert load.engine.possible_blobs(0, UNPARTITIONED, (0,), 9) == ([1, 2, 3, 4, 5], None)
        assert [load.engine.current(oid) for oid in range(7)] == [6, 7, 7, 7, 7, 8, 6]
    load.begin()
    add(load.engine, 7, 7, records=[
        record(1, encoding=int(Encoding.BLOB)), record(2, None, data_tid=5), record(3, None),
        record(4, None, encoding=int(Encoding.COLLECTED))])
    load.engine.pend(8, [record(5, b'large' * 1000, encoding=int(Encoding.BLOB))])
    add(load.engine, 8, 8)
    check()
    assert not end_mysql_load(load.engine)
    load.reopen()
    check()


def test_the_job_of_a_closed_engine_changes_nothing(load: Load) -> None:
    closed = load.engine
    load.reopen()
    job = closed._start_job(sort_by_tid)
    job.join()
    assert 'does not hold its lock' in str(job.error)


@pytest.mark.long
def test_storages_of_one_server_do_not_count_on_the_same_room(load: Load) -> None:
    waiting = "SELECT id FROM information_schema.processlist WHERE state = 'User lock'"
    with closing(Load(load.server)) as other:
        load.begin()
        other.begin()
        with load.dump():
            load.start_alter()
            wait_for(lambda: other.engine.build_index(1) and load.server.execute(waiting),
                     'the second job to wait')
        other.ends_well()


def test_a_transaction_that_reads_first_survives_the_alter(load: Load) -> None:
    load.begin()
    load.engine.put('open', 1)
    assert load.engine.current(7)
    load.start_alter()
    add(load.engine, 9, 9, records=[record(OBJECTS + 5000)])
    tid = 9
    while load.engine.index_deferred:       # new objects arrive at every stage
        load.engine.commit()
        tid += 1
        add(load.engine, tid, tid, records=[record(OBJECTS + tid)])
        assert load.engine.build_index(1) is not None
    assert load.engine.measure()[0] == OBJECTS + 1 + tid - 8


@pytest.mark.release
@pytest.mark.parametrize('driver', ['MySQLdb', 'pymysql'])
def test_a_dump_postpones_the_alter_which_outlasts_the_timeout(mariadb: Any, driver: str) -> None:
    with closing(Load(mariadb(), '?timeout=1&driver=' + driver)) as load:
        load.begin()
        with load.dump():
            assert 'Lock wait timeout' in end_mysql_load(load.engine)
            assert load.engine.current(7) == TIDS[-1]
        load.ends_well()


@pytest.mark.release
@pytest.mark.parametrize('victim', ['storage', 'server', 'database'])
def test_a_kill_during_the_alter(victim: str) -> None:
    with MariaDB() as server, closing(Load(server)) as load:
        load.begin()
        with load.dump():
            load.start_alter()
            load.close()
            if victim == 'server':
                server.kill()
                server.start()
        if victim == 'database':
            assert mysql.reset(load.database)
            assert not server.execute('SHOW TABLES FROM ' + load.name)
        else:
            load.reopen()
            assert load.engine.index_deferred
            load.ends_well()


def test_a_restart_before_the_count(load: Load) -> None:
    load.begin()
    wait_for(lambda: load.engine.build_index(1) is False, 'the ALTER')
    load.engine.commit()
    load.reopen()
    load.ends_well()


def test_without_the_privilege_the_keys_stay(load: Load) -> None:
    load.server.execute('REVOKE ALTER ON %s.* FROM loader@localhost' % load.name)
    assert load.engine.defer_index(1, OBJECTS) == ('MariaDB' in load.engine.description)
    load.write()
    load.ends_well()


def test_only_a_table_that_was_empty(load: Load) -> None:
    load.write()
    load.reopen()
    assert not load.engine.defer_index(OBJECTS, OBJECTS)


def test_not_with_rocksdb(mariadb: Any) -> None:
    with closing(MysqlEngine(mariadb(*ROCKSDB).new_database(), 'RocksDB')) as engine:
        assert not engine.defer_index(OBJECTS, OBJECTS)


@pytest.mark.release
def test_the_alter_needs_room(tmp_path: Any) -> None:
    with SmallServer(tmp_path) as small, closing(Load(small.server)) as load:
        assert not load.engine.defer_index(1, OBJECTS)
        small.leave(2 * SPACE_LOW)
        load.reopen()
        load.begin()
        load.engine.space()
        assert not load.engine.index_is_due
        small.leave(FULL)
        load.engine.space()
        assert load.engine.index_is_due
        assert 'free space' in end_mysql_load(load.engine)
        small.leave(SPACE_LOW)
        with load.dump():
            load.start_alter()
            small.leave(FULL // 2)
            assert end_mysql_load(load.engine) == 'the disk is full'
            load.engine._job.join()
            assert 'Lock wait timeout' not in str(load.engine._job.error)
        small.leave(SPACE_LOW)
        assert end_mysql_load(load.engine)
        load.ends_well()


@pytest.mark.release
def test_a_large_load_ends_while_the_alter_still_fits(tmp_path: Any) -> None:
    """InnoDB updates the size of a table only when a tenth of its rows have changed."""
    with SmallServer(tmp_path) as small, closing(Load(small.server)) as load:
        small.leave(100_000 * MiB)
        load.begin()
        small.server.execute('ALTER TABLE %s.obj STATS_AUTO_RECALC=0' % load.name)
        pages = 1_400_000
        while not load.engine.index_is_due:
            assert pages < 3_000_000
            pages += pages // 10
            small.server.execute(
                'UPDATE mysql.innodb_table_stats SET clustered_index_size = %d' % pages)
            small.server.stop()     # it caches the statistics
            small.server.start()
            load.reopen()
            load.engine.space()
        load.ends_well()


@pytest.mark.release
def test_a_remote_server_must_report_its_room(tmp_path: Any) -> None:
    need('the MariaDB plugin disks.so', (PLUGINS / 'disks.so').exists())
    with SmallServer(tmp_path, Elsewhere, *DISKS) as small, closing(Load(small.server)) as load:
        small.leave(2 * SPACE_LOW)
        assert not load.engine.defer_index(1, OBJECTS)
        small.server.execute('GRANT FILE ON *.* TO loader@localhost')
        load.reopen()
        load.begin()
        load.ends_well()


@pytest.mark.release
def test_neo_2_4_refuses_only_a_half_loaded_table(load: Load) -> None:
    load.begin()
    assert 'newer version of NEO' in load.with_2_4('')
    load.ends_well()
    assert load.with_2_4('print(engine.current(7), engine.measure()[0])') == '6 1001\n'
    assert not load.with_2_4('add(engine, 9, 9, records=[record(7, encoding=%d)])\nengine.commit()'
                             % Encoding.BLOB)
    assert load.engine.possible_blobs(0, UNPARTITIONED, (0,), 5) == ([7], None)


@pytest.mark.release
def test_a_blob_is_found_after_neo_2_4_has_packed_its_undo(load: Load) -> None:
    add(load.engine, 7, 7, records=[record(5, encoding=int(Encoding.BLOB))])
    add(load.engine, 8, 8, records=[record(5, None, data_tid=7)])
    load.engine.commit()
    assert not load.with_2_4('from neo.protocol.types import Pack\n'
                             'pack_all(engine, Pack(8, 8, 0))\nengine.commit()')
    assert load.engine.revisions((0, 0), MAX_ID, 5) == [(5, 8)]
    assert load.engine.possible_blobs(0, UNPARTITIONED, (0,), 5) == ([5], None)


def test_blobs_are_found_without_a_scan_also_after_a_packed_undo(load: Load) -> None:
    load.write()
    add(load.engine, 7, 7, records=[record(oid, encoding=int(Encoding.BLOB)) for oid in (5, 900)])
    add(load.engine, 8, 8, records=[record(5, None, data_tid=7)])
    pack_all(load.engine, Pack(8, 8, 0))
    load.engine.commit()
    load.reopen()
    assert load.engine.possible_blobs(0, UNPARTITIONED, (0,), 5) == ([5, 900], None)
    assert load.rows_read('possible_blobs', 0, UNPARTITIONED, (0,), 5) < 100
