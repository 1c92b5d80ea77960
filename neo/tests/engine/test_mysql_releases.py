"""What older releases leave on MariaDB: half-loaded tables, and blobs without a mark."""
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from neo.cluster.placement import UNPARTITIONED
from neo.protocol.limits import SPACE_LOW, MiB
from neo.protocol.types import MAX_ID, Encoding
from neo.protocol.versions import NEO_2_4
from neo.storage.engine.interface import EngineError
from neo.storage.engine.mysql import half_loaded, mysql
from neo.storage.engine.mysql.half_loaded import CannotSort
from neo.storage.engine.mysql.mysql import MysqlEngine
from neo.storage.engine.mysql.mysql_server import parse
from neo.storage.engine.mysql.mysql_space import FULL

from ..daemons import wait_for
from ..full_disk import Elsewhere, SmallServer
from ..half_loaded import ALTERS, BEGIN, PRELUDE, dump, new_database, with_release
from ..needs import need, need_program
from ..pages import text
from ..servers.mariadb import DISKS, PLUGINS, MariaDB
from .samples import add, all_records, record

release = pytest.mark.release
# The highest oid comes first, so that the load cannot count the others.
WRITE = '''
add(engine, 1, 1, records=[record(1000, encoding=int(Encoding.BLOB))])
for tid in range(2, 7):
    add(engine, tid, tid, records=[record(oid, bytes(range(256))) for oid in range(1000)])
    engine.commit()
assert engine.measure()[0] == 1
'''
SORT = 'while engine.build_index(1): pass\n'
READ = 'print(engine.index_deferred, engine.current(7), engine.measure()[0])'


def half_load(server: Any, then: str = '') -> str:
    database = new_database(server)
    with_release(database, BEGIN + WRITE + then)
    return database


def schema_of(server: Any, database: str) -> list[str]:
    lines = []
    for table in 'obj', 'config':
        (_, created), = server.execute('SHOW CREATE TABLE %s.%s' % (parse(database).name, table))
        lines += [line.rstrip(',') for line in created.splitlines()]
    return sorted(lines)


def assert_finishes(server: Any, database: str) -> None:
    with closing(MysqlEngine(database)) as engine, closing(engine.snapshot_reads()) as reads:
        assert engine.measure()[0] == 1001
        assert len(all_records(engine)[0]) == 5001
        assert engine.possible_blobs(0, UNPARTITIONED, (0,), 5) == ([1000], None)
        assert reads.one(7, MAX_ID)[0][:2] == (7, 6)
    assert mysql.preview_start(database) is None
    assert with_release(database, READ) == 'False 6 1001'
    fresh = server.new_database()
    MysqlEngine(fresh).close()
    assert schema_of(server, database) == schema_of(server, fresh)


@pytest.mark.parametrize('then', [
    pytest.param('', id='loading'),
    pytest.param(SORT, id='sorted', marks=release),
    pytest.param(SORT + 'engine.commit()', id='counting', marks=release)])
def test_a_load_is_finished_at_startup(mariadb: Any, monkeypatch: Any, then: str) -> None:
    monkeypatch.setattr(half_loaded, 'COUNTED_ROWS', 333)       # ends within an object
    database = half_load(mariadb(), then)
    assert bool(mysql.preview_start(database).room) == (not then)
    assert_finishes(mariadb(), database)


@release
def test_a_load_that_could_not_change_the_keys(mariadb: Any) -> None:
    database = new_database(mariadb())
    mariadb().execute('REVOKE ALTER ON %s.* FROM loader@localhost' % parse(database).name)
    with_release(database, 'engine.defer_index(1, 1000)\nengine.commit()' + WRITE)
    assert_finishes(mariadb(), database)


@release
def test_a_table_in_use_is_not_sorted(mariadb: Any) -> None:
    database = half_load(mariadb())
    before = schema_of(mariadb(), database)
    with closing(mysql.Server(parse(database))) as other:
        mysql._lock(other)
        assert mysql.preview_start(database).room
        with pytest.raises(EngineError, match='used by another process'):
            MysqlEngine(database)
    assert schema_of(mariadb(), database) == before


@release
@pytest.mark.parametrize('way_out', ['make room', 'reload'])
def test_without_room_nothing_changes(tmp_path: Path, way_out: str) -> None:
    need_program('mariadb')
    with SmallServer(tmp_path / 'disk') as small:
        server = small.server
        small.leave(2 * SPACE_LOW)
        database = half_load(server)
        room = mysql.preview_start(database).room
        assert room > FULL + 3 * 5000 * 256
        small.leave(room - MiB)

        def state() -> Any:
            sums = server.execute('USE neo1', 'CHECKSUM TABLE obj, config, lock_journal')
            return sums, schema_of(server, database)
        before = state()
        for attempt in MysqlEngine, mysql.check_complete:
            with pytest.raises(CannotSort, match=r'takes about 1 s, and needs \S+ MiB') as refusal:
                attempt(database)
        assert state() == before
        assert with_release(database, READ) == 'True 6 1'

        if way_out == 'make room':
            small.leave(room + MiB)
        else:
            small.leave(FULL // 2)
            heading, name = re.findall(r'follow "(.*)" in the file (\w+)', str(refusal.value))[0]
            script = text('../' + name).split('\n%s\n-' % heading)[1]
            script = script.split('```')[1].removeprefix('sh')
            script = script.replace('/mnt/spare', str(tmp_path))
            script = script.replace('mariadb neo', 'mariadb --no-defaults -S "$0" neo1')
            subprocess.run(['sh', '-ec', script, server.socket], check=True)
        assert_finishes(server, database)


@release
def test_a_remote_server_must_report_its_room(tmp_path: Path) -> None:
    need('the MariaDB plugin disks.so', (PLUGINS / 'disks.so').exists())
    grant = 'GRANT FILE ON *.* TO loader@localhost'
    with SmallServer(tmp_path, Elsewhere, *DISKS) as small:
        small.leave(2 * SPACE_LOW)
        small.server.execute('CREATE USER loader@localhost', grant)
        database = half_load(small.server)
        small.server.execute('REVOKE FILE ON *.* FROM loader@localhost')
        with pytest.raises(CannotSort, match='unknown'):
            MysqlEngine(database)
        small.server.execute(grant)
        assert_finishes(small.server, database)


@release
@pytest.mark.parametrize('driver', ['MySQLdb', 'pymysql'])
def test_a_sort_outlasts_the_timeout(mariadb: Any, monkeypatch: Any, driver: str) -> None:
    monkeypatch.setattr(half_loaded, 'JOB_WAIT', 3)
    server = mariadb()
    database = half_load(server)
    with ThreadPoolExecutor() as pool, dump(server, database):
        starting = pool.submit(MysqlEngine, database + '?timeout=2&driver=' + driver)
        wait_for(lambda: server.execute(ALTERS), 'the sort')
        with pytest.raises(CannotSort, match='still finishing'):
            mysql.preview_start(database)
    starting.result().close()
    assert_finishes(server, database)


@release
@pytest.mark.parametrize('victim', ['storage', 'server'])
def test_a_kill_during_the_sort(victim: str) -> None:
    with MariaDB() as server:
        database = half_load(server)
        command = [sys.executable, '-c', PRELUDE % database]
        with dump(server, database), subprocess.Popen(command) as storage:
            try:
                wait_for(lambda: server.execute(ALTERS), 'the sort')
                if victim == 'server':
                    server.kill()
                    server.start()
            finally:
                storage.kill()
        assert_finishes(server, database)


@release
@pytest.mark.parametrize('change', [
    'add(engine, 9, 9, records=[record(5, encoding=int(Encoding.BLOB))])',
    'pass'], ids=['new blob', 'undo'])
def test_a_blob_is_found_after_neo_2_4_has_packed(mariadb: Any, change: str) -> None:
    database = mariadb().new_database()
    with closing(MysqlEngine(database)) as engine:
        add(engine, 7, 7, records=[record(5, encoding=int(Encoding.BLOB))])
        add(engine, 8, 8, records=[record(5, None, data_tid=7)])
        engine.commit()
    with_release(database, change + '\npack_all(engine, Pack(9, 9, 0))\nengine.commit()', NEO_2_4)
    with closing(MysqlEngine(database)) as engine:
        assert len(engine.revisions((0, 0), MAX_ID, 5)) == 1
        assert engine.possible_blobs(0, UNPARTITIONED, (0,), 5) == ([5], None)
