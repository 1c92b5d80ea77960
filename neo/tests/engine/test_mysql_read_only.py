"""The engine outlasts a server that its provider has made read-only."""
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from ...protocol.types import MAX_ID
from ...storage.engine.interface import EngineError
from ...storage.engine.mysql import mysql, mysql_space
from ...storage.engine.mysql.mysql import MysqlEngine
from ...storage.engine.mysql.mysql_server import DRIVERS, WAITING, Server, is_read_only
from ..servers.mariadb import MariaDB
from .samples import add, record


@pytest.fixture(scope='module')
def server() -> Iterator[MariaDB]:
    with MariaDB('--skip-log-bin', '--secure-file-priv=/usr') as server:
        yield server


class Site:
    """An engine with one commit.  The server accepts writes again once the engine has waited."""

    def __init__(self, server: MariaDB, database: str) -> None:
        self.server = server
        self.database = database
        self.engine: Any = MysqlEngine(database)
        self.seen: list[int] = []       # the tid of object 1, during each wait
        add(self.engine, 1, 1, records=[record(1)])
        self.engine.commit()
        self.engine.outlast_locks(self._wait)

    def _wait(self, committed: Any, attempt: Callable[[], bool]) -> None:
        assert committed.is_read_only
        assert not attempt()
        self.seen.append(committed.load(1, MAX_ID)[0])
        self.server.set_read_only(False)
        assert attempt()

    def restart(self, settings: str = '') -> None:
        self.engine.close()
        self.engine = MysqlEngine(self.database + settings)
        self.engine.outlast_locks(self._wait)

    def close(self) -> None:
        self.engine.close()
        self.server.set_read_only(False)


@pytest.fixture
def site(request: Any, server: MariaDB) -> Iterator[Site]:
    database = server.managed_database() + '?driver=' + getattr(request, 'param', DRIVERS[0])
    with closing(Site(server, database)) as site:
        yield site


@pytest.mark.parametrize('site', DRIVERS, indirect=True)
@pytest.mark.parametrize('is_sent', [False, True], ids=['write', 'commit'])
@pytest.mark.parametrize('for_everybody', [False, True], ids=['read_only', 'super_read_only'])
def test_a_commit_waits(site: Site, is_sent: bool, for_everybody: bool) -> None:
    add(site.engine, 2, 2, records=[record(1)])
    if is_sent:
        site.engine.last_oid()
    site.server.set_read_only(True, for_everybody)
    site.engine.commit()
    assert site.seen == [1] and not site.engine.is_read_only
    site.restart()
    assert site.engine.load(1, MAX_ID)[0] == 2


def test_a_large_write_waits(site: Site) -> None:
    data = bytes(2 * WAITING)
    site.server.set_read_only(True)
    add(site.engine, 2, 2, records=[record(1, data)])
    site.engine.commit()
    assert site.seen == [1] and site.engine.load(1, MAX_ID)[4] == data


def test_the_start(site: Site) -> None:
    site.server.set_read_only(True, for_everybody=True)
    assert mysql.check(site.database, None, 0) is None
    site.restart()
    assert site.engine.load(1, MAX_ID)[0] == 1
    add(site.engine, 2, 2, records=[record(1)])
    site.engine.commit()
    assert site.seen == [1]


def test_a_new_database_is_refused(site: Site) -> None:
    database = site.server.managed_database()
    site.server.set_read_only(True)
    with pytest.raises(EngineError, match='read-only'):
        MysqlEngine(database)


def test_an_idle_engine_notices_it_and_postpones_its_reserve(site: Site) -> None:
    site.server.set_read_only(True)
    assert site.engine.space() and site.engine.is_read_only and not site.seen
    site.server.set_read_only(False)
    assert site.engine.space() and not site.engine.is_read_only
    assert site.engine._space._size


@pytest.mark.parametrize('has_ended', [False, True])
def test_an_idle_engine_waits_on_request(site: Site, has_ended: bool) -> None:
    site.server.set_read_only(True)
    site.engine.space()
    site.server.set_read_only(not has_ended)
    site.engine.wait_until_writable()
    assert site.seen == ([] if has_ended else [1]) and not site.engine.is_read_only


@pytest.mark.parametrize('driver', DRIVERS)
@pytest.mark.parametrize('statement, code, expected', [
    # MariaDB does not raise the errors of Aurora's readers and of MySQL's schemas by itself.
    ("SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1836", 1836, True),
    ("SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 3989", 3989, True),
    ("SELECT 1 INTO OUTFILE '/nowhere/out'", 1290, False)])
def test_which_errors_mean_read_only(server: MariaDB, driver: str, statement: str, code: int,
                                     expected: bool) -> None:
    with closing(Server(mysql.parse(server.new_database() + '?driver=' + driver))) as connection:
        with pytest.raises(connection.Error) as caught:
            connection.execute(statement)
        assert caught.value.args[0] == code and is_read_only(caught.value) == expected


def test_the_state_at_the_start_lasts_until_its_cause_ends(site: Site) -> None:
    # MySQL can also protect one schema, which `@@read_only` does not show.
    switch = 'ALTER SCHEMA %s READ ONLY = ' % mysql.parse(site.database).name
    if 'MariaDB' in site.engine.description:
        switch = 'SET GLOBAL read_only = '
    site.server.execute(switch + '1')
    site.restart()
    site.engine.space()
    assert site.engine.is_read_only and site.engine.load(1, MAX_ID)[0] == 1
    site.server.execute(switch + '0')
    site.engine.space()
    assert not site.engine.is_read_only


def test_a_probe_is_postponed(site: Site) -> None:
    site.server.set_read_only(True)
    engine = site.engine
    address = mysql.parse(site.database)

    def probe(size: int) -> Any:
        return mysql_space.patiently(engine._server, mysql_space.probe, address, lambda: None, size)

    assert mysql_space.ProbedReserve('disk', probe, 0, lambda *_: None).space() is None


def test_an_account_that_may_still_write(site: Site) -> None:
    with closing(MysqlEngine(site.server.new_database())) as engine:
        site.server.set_read_only(True)
        engine.space()
        assert not engine.is_read_only


@pytest.mark.release
def test_a_failover_that_keeps_the_connection_open(tmp_path: Path) -> None:
    """The old server stays read-only forever, and its address leads to the new one."""
    def wait(committed: Any, attempt: Callable[[], bool]) -> None:
        assert not attempt()

    address = tmp_path / 'socket'
    with MariaDB() as old, MariaDB() as new:
        MysqlEngine(new.managed_database()).close()
        address.symlink_to(old.socket)
        database = old.managed_database().replace(str(old.socket), str(address))
        with closing(MysqlEngine(database)) as engine:
            engine.outlast_locks(wait)
            old.set_read_only(True)
            address.unlink()
            address.symlink_to(new.socket)
            add(engine, 1, 1, records=[record(1)])
            with pytest.raises(EngineError, match='a new connection can write'):
                engine.commit()
