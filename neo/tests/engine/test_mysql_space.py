"""A server of MariaDB whose disk is full."""
import os
import random
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from typing import Any

import pytest

from neo.protocol.limits import SPACE_BACK, MiB
from neo.protocol.types import Pack
from neo.storage.engine.interface import EngineError
from neo.storage.engine.mysql.mysql import MysqlEngine
from neo.storage.engine.mysql.mysql_probe import probe
from neo.storage.engine.mysql.mysql_server import Server, parse
from neo.storage.engine.mysql.mysql_space import AHEAD, FULL, KEPT, LATEST, STEP, ProbedReserve
from neo.tests.servers.mariadb import DISKS, PLUGINS

from ..full_disk import Elsewhere, SmallServer
from ..needs import need
from .samples import add, all_records, everything, lock, metadata, pack_all, record

DATA = random.Random(1).randbytes(MiB)
ROOM = 30 * MiB         # for data, before stores are refused


@pytest.fixture(scope='module')
def small(tmp_path_factory: Any) -> Iterator[Any]:
    with SmallServer(tmp_path_factory.mktemp('disk')) as small:
        yield small


@pytest.fixture
def database(small: Any) -> Iterator[str]:
    database = small.database(ROOM)
    yield database
    small.leave(FULL)
    small.server.execute('DROP DATABASE ' + database.partition('@')[2].partition('/')[0])
    if os.path.exists(small.disk.folder + '/filler'):
        small.disk.relieve()


@pytest.fixture
def engine(database: str) -> Iterator[Any]:
    engine = MysqlEngine(database)
    yield engine
    engine.close()


def commit(engine: Any, ttid: int, count: int = 1, data: bytes = DATA) -> bool:
    """Unless there is no space for it."""
    if not engine.promise(ttid, count * len(data), count):
        return False
    add(engine, ttid, ttid, [metadata(*range(count))], [record(oid, data) for oid in range(count)])
    engine.commit()
    return True


def fill(engine: Any) -> int:
    """The first ttid that is refused."""
    ttid = 1
    while commit(engine, ttid):
        ttid += 1
    return ttid


def check_kept(engine: Any, disk: Any) -> None:
    """Whatever others do, this much can be done."""
    left = disk.free()
    last = fill(engine)
    assert ROOM // 3 < left - disk.free() < ROOM + STEP
    space = engine.space()
    assert space.reserved == FULL and space.free < 4 * MiB
    disk.fill()
    assert not engine.promise(last, 0, 1) and engine.promise(last, 0, 1, True)
    engine.put('x', DATA)               # what nobody has to promise
    engine.commit()
    assert disk.free() > KEPT - STEP
    assert not engine.promise(last + 1, 0, 1) and engine.load(0, last)[4] == DATA


def test_a_table_keeps_space_until_it_is_needed(engine: Any, small: Any) -> None:
    check_kept(engine, small.disk)


@pytest.mark.parametrize('count, size, pended', [
    (10, MiB - 100, True), (10, MiB - 100, False), (2000, 4000, True), (2000, 4000, False)])
def test_a_lock_does_not_meet_a_full_disk(engine: Any, small: Any, count: int, size: int,
                                          pended: bool) -> None:
    records = [record(oid, DATA[:size]) for oid in range(count)]
    assert engine.promise(2, count * size, count)
    if pended:
        engine.pend(2, records)
        engine.commit()
    engine.put('x', 1)                  # the disk fills while the server has a transaction open
    small.disk.fill()
    while not engine.prepare_lock(2, 20, 20, 100):
        engine.commit()
    lock(engine, 2, 20, [metadata(1)], [] if pended else records)
    engine.commit()
    assert len(all_records(engine)[0]) == count


@pytest.mark.release
def test_a_pack_makes_room(engine: Any, small: Any) -> None:
    """Inside the files: the disk is as full as before."""
    last = fill(engine)
    left = small.disk.free()
    assert pack_all(engine, Pack(last, last, 0)) == last - 2
    engine.commit()
    for ttid in range(last, last + ROOM // MiB):
        assert commit(engine, ttid)
    assert left - small.disk.free() < SPACE_BACK + AHEAD


@pytest.mark.release
def test_both_are_killed_on_a_full_disk(engine: Any, small: Any, database: str) -> None:
    last = fill(engine)
    before = everything(engine)
    small.disk.fill()
    small.server.kill()
    with pytest.raises(EngineError):
        engine.load(0, last)
    small.leave(20 * MiB)               # a server needs some to start
    small.server.start()
    engine = MysqlEngine(database)
    assert everything(engine) == before and small.disk.free() > KEPT
    assert pack_all(engine, Pack(last, last, 0)) == last - 2
    engine.commit()
    assert commit(engine, last)
    engine.close()


def test_no_server_ends_by_large_data(engine: Any, small: Any, database: str) -> None:
    """If others have taken all that was kept, too."""
    small.disk.fill()
    engine.put('x', 1)
    engine.commit()
    small.disk.fill()
    with pytest.raises(EngineError, match='the disk is full'):
        add(engine, 1, 1, [], [record(1, DATA)])
    engine.close()
    engine = MysqlEngine(database)
    assert engine.last_tid() == 0
    engine.close()


# -- servers of other machines --------------------------------------------------------------------
@pytest.mark.release
def test_a_server_that_tells_its_space(tmp_path: Any) -> None:
    """By its plugin, to users with the right for it."""
    need('the MariaDB plugin disks.so', (PLUGINS / 'disks.so').exists())
    with SmallServer(tmp_path, Elsewhere, *DISKS) as small:
        database = small.database(ROOM)
        engine = MysqlEngine(database)
        assert engine.space().path == 'elsewhere:%s/data/' % small.disk.folder
        check_kept(engine, small.disk)
        engine.close()
        small.server.execute('CREATE USER neo@localhost', 'GRANT ALL ON neo1.* TO neo@localhost')
        engine = MysqlEngine(database.replace('root', 'neo', 1))
        assert engine.space().size == 0         # which probes don't tell
        engine.close()


@pytest.mark.release
def test_a_disk_that_is_not_seen_is_probed(tmp_path: Any, monkeypatch: Any) -> None:
    # On a slow machine, another probe would be due, and notice the full disk in time.
    monkeypatch.setattr('neo.storage.engine.mysql.mysql_space.STALE', 3600)
    with SmallServer(tmp_path, Elsewhere, '--skip-log-bin') as small:
        database = small.database(ROOM)
        small.leave(4 * FULL)
        small.server.execute('USE neo1', 'INSERT INTO probe VALUES (1)')    # as a kill leaves it
        engine = MysqlEngine(database)
        assert engine.space() is None and commit(engine, 1)

        # Others fill it at once.  The storage ends, and the next one does not.
        small.disk.fill()
        ttid = 2
        with pytest.raises(EngineError, match='the disk of the server is full'):
            while commit(engine, ttid, 1000, DATA[:4000]):
                ttid += 1
        engine.close()
        engine = MysqlEngine(database)
        assert engine.last_tid() == ttid - 1 and engine.load(0, 2)[4] == DATA
        assert small.disk.free() > KEPT - STEP
        engine.close()


@pytest.mark.release
def test_probes_notice_what_others_take_and_give(tmp_path: Any) -> None:
    with SmallServer(tmp_path, Elsewhere, '--skip-log-bin') as small:
        address = parse(small.database(4 * FULL))
        now = 0.0
        space = ProbedReserve(
            'disk', partial(probe, address, lambda: None), KEPT,
            lambda *statements: small.server.execute('USE neo1', *statements), lambda: now)
        small.disk.fill()
        now += LATEST
        space.make_room()
        assert small.disk.free() >= KEPT
        assert not space.promise(1, MiB, 1, False) and space.promise(2, 0, 1, True)
        space.maintain()
        small.disk.relieve()
        assert not space.promise(1, MiB, 1, False)      # not each attempt is worth a probe
        now += LATEST
        assert space.promise(1, MiB, 1, False) and space.space() is None


def test_a_server_that_takes_no_more_connections_ends_no_storage(small: Any, database: str,
                                                                 caplog: Any) -> None:
    """Each probe needs one, beside that of the storage."""
    address = parse(database.replace('root', 'few', 1))
    small.leave(4 * FULL)
    small.server.execute('CREATE USER few@localhost WITH MAX_USER_CONNECTIONS 9',
                         'GRANT ALL ON *.* TO few@localhost')
    now = 0.0
    space = ProbedReserve('disk', partial(probe, address, lambda: None), KEPT, small.server.execute,
                          lambda: now)

    def allow(connections: int) -> None:
        small.server.execute('ALTER USER few@localhost WITH MAX_USER_CONNECTIONS %d' % connections)

    with closing(Server(address)):
        allow(1)
        for ttid in 1, 2:
            now += LATEST
            space.make_room()
            assert space.promise(ttid, 200 * MiB, 1, False)
            space.locked(ttid)
    assert caplog.text.count('max_user_connections') == 1

    allow(9)
    small.leave(20 * MiB)
    assert not space.promise(3, 400 * MiB, 1, False)
    with closing(Server(address)):
        allow(1)
        now += LATEST
        assert not space.promise(3, 400 * MiB, 1, False)        # what was found still counts


@pytest.mark.release
def test_a_server_that_requires_primary_keys_is_probed(tmp_path: Any) -> None:
    """Each kind of server ignores the option of the other.  tools/mysql runs this with MySQL."""
    options = '--loose-sql-require-primary-key', '--loose-innodb-force-primary-key'
    with SmallServer(tmp_path, Elsewhere, *options) as small:
        database = small.server.new_database()
        small.leave(FULL)
        with closing(MysqlEngine(database + '?probe=yes')) as engine:
            assert not engine.probe_failure
            assert engine.space() is not None


@pytest.mark.release
def test_probes_are_asked_for_and_not_logged(tmp_path: Any, caplog: Any) -> None:
    with SmallServer(tmp_path, Elsewhere, '--log-bin', '--sync-binlog=1') as small:
        database = small.server.new_database()
        small.leave(FULL)
        engine = MysqlEngine(database)
        assert engine.space() is None and 'not have ?probe=yes' in caplog.text
        engine.close()
        database += '?probe=yes'
        engine = MysqlEngine(database)
        assert engine.space() is not None and small.disk.free() > FULL - STEP
        engine.close()
        small.server.execute('CREATE USER neo@localhost', 'GRANT ALL ON neo1.* TO neo@localhost')
        engine = MysqlEngine(database.replace('root', 'neo', 1))
        assert engine.space() is None and commit(engine, 1)
        assert 'may not set sql_log_bin' in engine.probe_failure
        assert 'may not set sql_log_bin' in caplog.text and 'when the disk is full' in caplog.text
        engine.close()
