"""What the other engines do not have: a server, its settings and its failures."""
import os
import pwd
import re
import signal
import subprocess
import time
from contextlib import closing, suppress
from importlib import metadata as packages
from itertools import product
from pathlib import Path
from urllib.parse import quote
from uuid import uuid4

import pytest

from neo.cluster.placement import Placement
from neo.configuration.conf_syntax import one_line
from neo.configuration.option_sources import without_password
from neo.history.errors import without_passwords
from neo.local.ports import Port
from neo.protocol.checksum import checksum
from neo.protocol.limits import MiB
from neo.protocol.types import MAX_ID, Pack
from neo.storage import engine as adapters
from neo.storage.engine.interface import EngineError
from neo.storage.engine.mysql import mysql_probe, mysql_server, mysql_space
from neo.storage.engine.mysql.mysql import MysqlEngine, public
from neo.storage.engine.mysql.mysql_server import Server, describe, parse
from neo.storage.engine.sql import schema
from neo.tests.servers.mariadb import ROCKSDB, MariaDB

from ..daemons import wait_for
from ..needs import need_program
from .samples import add, metadata, record


@pytest.fixture
def server(mariadb):
    return mariadb()


@pytest.fixture
def database(server):
    database = server.database()
    yield database
    server.empty(database)


# -- how it is named ------------------------------------------------------------------------
@pytest.mark.parametrize('text, expected', [
    ('neo:secret@db', ('neo', 'secret', 'db', None, None, 3306)),
    ('neo:se:cr?et@db', ('neo', 'se:cr?et', 'db', None, None, 3306)),
    ('neo:se%40cr%25et%zz@db', ('neo', 'se@cr%et%zz', 'db', None, None, 3306)),
    ('neo:my@secret?x@db', ('neo', 'my@secret?x', 'db', None, None, 3306)),
    ('neo:my@secret/x@db@host', ('neo', 'my@secret/x', 'db', None, 'host', 3306)),
    ('neo:my@secret/x@db/my.sock', ('neo', 'my@secret/x', 'db', '/my.sock', None, 3306)),
    ('neo@db/run/my@1.sock', ('neo', '', 'db', '/run/my@1.sock', None, 3306)),
    ('neo@db/run/my.sock', ('neo', '', 'db', '/run/my.sock', None, 3306)),
    ('neo:secret@db@host', ('neo', 'secret', 'db', None, 'host', 3306)),
    ('neo:secret@db@[::1]:33', ('neo', 'secret', 'db', None, '::1', 33)),
    ('neo:secret@db?driver=pymysql', ('neo', 'secret', 'db', None, None, 3306)),
])
def test_databases(text, expected, monkeypatch):
    monkeypatch.delenv(mysql_server.PASSWORD, raising=False)
    found = parse(text)
    assert found[:6] == expected and 'secret' not in describe(found)


@pytest.mark.parametrize('ending', ['@localhost?timeout=1', '@db/nowhere', '@db?bad=1', '@'])
@pytest.mark.parametrize('password', ['one@two', 'one@two?six', 'one@two/six', 'one:two@@six'])
def test_no_message_shows_a_part_of_a_password(password, ending):
    text = 'neo:' + password + ending
    shown = [without_password('database', text), one_line('unrecognized arguments: ' + text),
             without_passwords('mysql://' + text)]
    with suppress(EngineError):
        shown.append(text.replace(public(text)[1], ''))     # by ps
    with pytest.raises(EngineError) as raised:
        Server(parse(text)._replace(host=None, socket='/nowhere'))
    assert not re.search('one|two|six', ' '.join([*shown, str(raised.value)]))


def test_a_password_with_any_characters_opens_the_database(server):
    password = 'a@b?c/d%41:e\N{EURO SIGN}'
    database = server.new_database()
    server.execute("CREATE USER odd@localhost IDENTIFIED BY '%s'" % password,
                   'GRANT ALL ON %s.* TO odd@localhost' % parse(database).name)
    MysqlEngine(database.replace('root', 'odd:' + quote(password), 1)).close()


def test_a_password_of_the_environment(monkeypatch):
    monkeypatch.setenv(mysql_server.PASSWORD, 'hidden')
    assert parse('neo@db').password == 'hidden' and parse('neo:x@db').password == 'x'


def test_the_default_user(monkeypatch):
    """Not who is named in the environment: that may be who has started the process."""
    monkeypatch.setenv('USER', 'somebody')
    monkeypatch.setenv('LOGNAME', 'somebody')
    assert parse('db/run/my.sock').user == pwd.getpwuid(os.geteuid()).pw_name


@pytest.mark.parametrize('text, said', [
    ('', 'expected'), ('a@b@c@d@e/', 'expected'), ('mysql://neo:secret@host/db', 'expected'),
    ('neo:secret@db?nonsense=1', 'unknown key'),
    ('neo:secret@db?driver=odbc', 'MySQLdb or pymysql'),
    ('neo:secret@db?durable=maybe', 'yes or no'), ('neo:secret@db?timeout=0', '1 to 3600')])
def test_what_is_no_database(text, said):
    with pytest.raises(EngineError, match=said) as raised:
        parse(text)
    assert 'secret' not in str(raised.value)


# -- who may use it -------------------------------------------------------------------------
def test_two_storages_on_one_database(database):
    first = MysqlEngine(database)
    for settings in ('', '?timeout=1'):
        with pytest.raises(EngineError, match='is used by another process'):
            MysqlEngine(database + settings)
    assert adapters.check('MySQL', database) is None        # that is no reason to refuse it
    first.close()
    MysqlEngine(database).close()


def test_a_database_that_is_used_a_little_longer(database, caplog):
    """By a process that was killed, on a machine that was lost: that is said."""
    first = MysqlEngine(database)
    with pytest.raises(EngineError, match='is used by another process'):
        MysqlEngine(database, wait=4)
    message, = caplog.messages
    assert 'is used by another process; waiting for up to 2 s' in message
    first.close()


def test_tables_of_others(server):
    database = server.new_database()
    name = parse(database).name
    server.execute('CREATE TABLE %s.config (x INT)' % name)
    for use in (MysqlEngine, lambda it: adapters.check('MySQL', it),
                lambda it: adapters.reset('MySQL', it)):
        with pytest.raises(EngineError, match='tables of another application, such as config'):
            use(database)
    assert server.execute('SHOW TABLES IN %s' % name) == (('config',),)


def test_a_creation_that_was_cut_off(server):
    database = server.new_database()
    MysqlEngine(database).close()
    server.execute('DROP TABLE %s.config' % parse(database).name)
    engine = MysqlEngine(database)
    add(engine, 1, 10, records=[record(5, b'kept')])
    engine.put('name', 'value')
    engine.commit()
    engine.close()
    with closing(MysqlEngine(database)) as engine:
        assert (engine.load(5, MAX_ID)[4], engine.get('name')) == (b'kept', 'value')


def test_a_copy_that_was_cut_off(server):
    database = server.new_database()
    MysqlEngine(database).close()
    server.execute('DROP TABLE %s.trans' % parse(database).name)
    for use in MysqlEngine, lambda it: adapters.check('MySQL', it):
        with pytest.raises(EngineError, match='the table trans is missing'):
            use(database)


def test_a_newer_schema(server, database):
    MysqlEngine(database).close()
    name = parse(database).name
    for version, said in ((schema.VERSION + 2, 'newer version of NEO'), (schema.VERSION, None)):
        server.execute("ALTER TABLE %s.config COMMENT='NEO storage, schema %d'" % (name, version))
        if said:
            with pytest.raises(EngineError, match=said):
                MysqlEngine(database)
    MysqlEngine(database).close()


def test_reset(server):
    database = server.new_database()
    engine = MysqlEngine(database)
    engine.put('cluster', 'test')
    engine.commit()
    engine.close()
    assert adapters.check('MySQL', database) == 'test'
    server.execute('DROP TABLE %s.trans' % parse(database).name)    # one that was cut off
    adapters.reset('MySQL', database)
    assert adapters.check('MySQL', database) is None


def test_a_user_who_has_to_change_the_password(server):
    name = parse(server.new_database()).name
    server.execute("CREATE USER 'old'@'localhost' IDENTIFIED BY 'secret' PASSWORD EXPIRE",
                   "GRANT ALL ON %s.* TO 'old'@'localhost'" % name)
    with pytest.raises(EngineError, match='SET PASSWORD'):
        MysqlEngine('old:secret@%s%s' % (name, server.socket))


# -- the server -----------------------------------------------------------------------------
@pytest.mark.parametrize('variable, value, before, said', [
    ('max_allowed_packet', MiB, 16 * MiB, 'max_allowed_packet of the server is 1.0 MiB'),
    ('innodb_flush_log_at_trx_commit', 2, 1, 'innodb_flush_log_at_trx_commit of the server is 2')])
def test_settings_of_the_server(server, database, variable, value, before, said):
    server.execute('SET GLOBAL %s = %d' % (variable, value))
    try:
        with pytest.raises(EngineError, match=said):
            MysqlEngine(database)
        if variable.startswith('innodb'):
            MysqlEngine(database + '?durable=no').close()
    finally:
        server.execute('SET GLOBAL %s = %d' % (variable, before))


def test_more_syncs_than_needed(server, database):
    """A setting that only MariaDB has."""
    server.execute('SET GLOBAL innodb_flush_log_at_trx_commit = 3')
    try:
        MysqlEngine(database).close()
    finally:
        server.execute('SET GLOBAL innodb_flush_log_at_trx_commit = 1')


def check_doubted(server, database, said, caplog):
    """The server is refused for a new database, and used for one that is there."""
    for use in MysqlEngine, lambda it: adapters.check('MySQL', it):
        with pytest.raises(EngineError, match='cannot be used: ' + said):
            use(server.new_database())
    caplog.clear()
    MysqlEngine(database).close()
    message, = caplog.messages
    assert 'should not be used: ' + said in message


def test_a_node_of_galera(caplog):
    with MariaDB() as server:
        database = server.new_database()
        MysqlEngine(database).close()
        server.stop()
        server.start('--wsrep-on=ON')
        check_doubted(server, database, 'it is a node of Galera', caplog)


def test_a_member_of_a_group(server, caplog):
    """MariaDB has no Group Replication."""
    if 'MariaDB' not in server.execute('SELECT VERSION()')[0][0]:
        database = server.new_database()
        server.execute("INSTALL PLUGIN group_replication SONAME 'group_replication.so'")
        try:
            MysqlEngine(database).close()
            server.execute("SET GLOBAL group_replication_group_name = '%s'" % uuid4())
            check_doubted(server, database, 'it is set up for Group Replication', caplog)
        finally:
            server.execute('UNINSTALL PLUGIN group_replication')


@pytest.mark.release
def test_a_server_that_syncs_nothing(caplog):
    with MariaDB() as server:
        database = server.new_database()
        MysqlEngine(database).close()
        server.stop()
        server.start('--innodb-flush-method=nosync')
        check_doubted(server, database, 'it syncs nothing to the disk', caplog)
        MysqlEngine(server.new_database() + '?durable=no').close()
        server.stop()
        server.start('--skip-innodb-doublewrite')
        caplog.clear()
        MysqlEngine(database).close()
        assert 'innodb_doublewrite of the server is OFF: a power failure' in caplog.text


def test_a_redo_log_that_is_switched_off(server, caplog):
    """As for loading a dump.  MariaDB can't do that."""
    database = server.new_database()
    MysqlEngine(database).close()
    if 'MariaDB' not in server.execute('SELECT VERSION()')[0][0]:
        server.execute('ALTER INSTANCE DISABLE INNODB REDO_LOG')
        try:
            check_doubted(server, database, 'its redo log is disabled', caplog)
            MysqlEngine(server.new_database() + '?durable=no').close()
        finally:
            server.execute('ALTER INSTANCE ENABLE INNODB REDO_LOG')
    MysqlEngine(database).close()


@pytest.mark.parametrize('driver, package', [('MySQLdb', 'mysqlclient'), ('pymysql', 'PyMySQL')])
def test_the_driver_is_named_with_its_own_version(database, driver, package):
    engine = MysqlEngine(database + '?driver=' + driver)
    assert engine.description.endswith(' by %s %s' % (driver, packages.version(package)))
    engine.close()


@pytest.mark.release
def test_sizes_are_those_of_now(database):
    """… as soon as the server has counted; MySQL would tell them a day later."""
    engine = MysqlEngine(database)
    before = engine.measure()[1]
    for tid in range(1, 9):
        add(engine, tid, tid, [metadata(tid)], [record(tid, bytes(MiB))])
        engine.commit()
    wait_for(lambda: engine.measure()[1] > before + 4 * MiB, 'sizes are told', 60, .1)
    engine.close()


@pytest.mark.parametrize('name, value, usual', [
    ('sql_select_limit', 5, (1 << 64) - 1), ('sql_safe_updates', 1, 0),
    ('max_join_size', 5, (1 << 64) - 1), ('completion_type', 2, 0),
    ('max_statement_time', 1e-6, 0)])
def test_settings_for_people(server, database, name, value, usual):
    server.execute('SET GLOBAL %s = %s' % (name, value))
    try:
        engine = MysqlEngine(database)
        for tid in range(1, 21):
            add(engine, tid, tid, [metadata(tid)], [record(tid)])
        engine.commit()
        assert len(engine.records(0, None, MAX_ID, Placement(1), (0,), 100, MiB)[0]) == 20
        engine.pack((-1, -1), Pack(20, 20, 0), Placement(1), (0,), 10)
        engine.truncate(1, 20)
        while engine.clean(100):
            pass
        engine.commit()
        engine.close()
    finally:
        server.execute('SET GLOBAL %s = %d' % (name, usual))


def test_more_than_the_server_takes_at_once(server, database):
    engine = MysqlEngine(database)
    with pytest.raises(EngineError, match='23 MB .*: raise max_allowed_packet'):
        add(engine, 1, 1, [metadata(user=bytes(16 * MiB))], [])
    engine.close()


@pytest.mark.parametrize('tables, rights', [
    (False, 'SELECT'), (True, 'SELECT'), (False, 'SELECT, INSERT, UPDATE, DELETE, CREATE, DROP')])
def test_rights(server, tables, rights):
    database = server.new_database()
    if tables:
        MysqlEngine(database).close()
    name, socket = parse(database).name, server.socket
    server.execute("DROP USER IF EXISTS 'reader'@'localhost'",
                   "CREATE USER 'reader'@'localhost' IDENTIFIED BY 'secret'",
                   "GRANT %s ON %s.* TO 'reader'@'localhost'" % (rights, name))
    for password, said in (('secret', '[Cc]ommand denied.*needs all privileges'),
                           ('wrong', 'Access denied')):
        for use in lambda it: adapters.check('MySQL', it), MysqlEngine:
            with pytest.raises(EngineError, match=said) as raised:
                use('reader:%s@%s%s' % (password, name, socket))
            assert password not in str(raised.value)


def test_an_engine_that_is_not_there(server):
    with pytest.raises(EngineError, match='does not have the engine RocksDB'):
        MysqlEngine(server.new_database(), 'RocksDB')


@pytest.mark.release
def test_tables_keep_their_engine():
    """And it is the settings of that one that are looked at."""
    with MariaDB(*ROCKSDB) as server:
        database = server.database()
        MysqlEngine(database, 'RocksDB').close()
        engine = MysqlEngine(database)
        assert engine.description.startswith('RocksDB, ')
        engine.close()
        server.execute('SET GLOBAL rocksdb_flush_log_at_trx_commit = 2')
        for use in MysqlEngine, lambda it: adapters.check('MySQL', it):
            with pytest.raises(EngineError, match='rocksdb_flush_log_at_trx_commit .* is 2'):
                use(database)
        with pytest.raises(EngineError, match='has RocksDB tables, not InnoDB'):
            MysqlEngine(database, 'InnoDB')


@pytest.mark.release
def test_a_server_that_ends(caplog):
    """Nobody guesses what was committed."""
    with MariaDB() as server:
        database = server.database()
        engine = MysqlEngine(database)
        add(engine, 1, 10, records=[record(5)])
        engine.commit()
        add(engine, 2, 20, records=[record(5)])
        server.kill()
        for _ in range(2):
            with pytest.raises(EngineError):
                engine.commit()
        engine.close()
        with pytest.raises(EngineError):
            MysqlEngine(database)
        assert not caplog.messages
        with pytest.raises(EngineError):
            MysqlEngine(database, wait=2)
        assert [message.endswith('waiting for up to 2 s') for message in caplog.messages] == [
            True]
        server.start()
        engine = MysqlEngine(database, wait=30)
        assert engine.current(5) == 10
        engine.close()


def test_a_server_that_stands_still():
    with MariaDB() as server:
        engine = MysqlEngine(server.database() + '?timeout=1')
        server.signal(signal.SIGSTOP)
        with pytest.raises(EngineError):
            while True:                 # its threads do not all stop at once
                engine.load(1, MAX_ID)
        engine.close()


@pytest.mark.release
@pytest.mark.parametrize('driver', mysql_server.DRIVERS)
def test_large_data(database, driver):
    """Larger than what the server takes at once."""
    data = bytes(range(256)) * (20 * MiB // 256)
    engine = MysqlEngine(database + '?driver=' + driver)
    calls = []
    engine.gets_on = lambda: calls.append(None)
    engine.pend(7, [record(1, data)])
    assert len(calls) > 5           # of some MiB: others hear that it gets on
    engine.lock(7, 70, 70, (), (), [record(2, data)])
    engine.commit()
    assert engine.load(1, MAX_ID)[4] == engine.load(2, MAX_ID)[4] == data
    assert engine.history(1, MAX_ID, 1)[0].size == len(data)
    engine.close()


def test_metadata_that_the_server_would_not_take_at_once(database):
    engine = MysqlEngine(database)
    longest = engine.longest_metadata
    assert 10 * MiB <= longest
    add(engine, 1, 10, [metadata(1, user=bytes(longest))], [record(1)])
    engine.commit()
    found, _ = engine.transactions(0, MAX_ID, Placement(1), (0,), 1, MiB)
    assert found[0].user == bytes(longest)
    engine.close()


def test_what_calls_cost(server, database):
    """They look at about as many rows as they are asked for, whatever the table has."""
    MysqlEngine(database).close()
    server.execute('USE ' + parse(database).name,
                   "INSERT INTO obj (oid, tid, encoding, checksum, data) SELECT LEAST(seq, 5000),"
                   " seq, 0, x'%s', 'data' FROM JSON_TABLE('%s', '$[*]' COLUMNS (seq INT PATH '$'))"
                   ' AS numbers' % (checksum(b'data').hex(), list(range(1, 10001))))
    engine = MysqlEngine(database)
    engine.pend(1, [record(oid) for oid in range(100, 120)])
    for call in (lambda: engine.load(5000, 7000), lambda: engine.history(5000, 7000, 10),
                 lambda: engine.outlines([(5, MAX_ID), (5000, MAX_ID)]),
                 lambda: engine.currents([5, 5000]),
                 lambda: engine.records(5000, 1, MAX_ID, Placement(1), (0,), 10, MiB),
                 lambda: engine.objects(10, MAX_ID, Placement(1), (0,), 10, MiB),
                 lambda: engine.prepare_lock(1, 20000, 20000, 10),
                 lambda: engine.pack((5000, 6000), Pack(9000, 10000, 0), Placement(1), (0,), 10)):
        before = rows_read(engine)
        call()
        assert rows_read(engine) - before < 200
    engine.close()


@pytest.mark.parametrize('changed, steps', [(range(600), 4000), ((0, 599), 1300)])
def test_a_pack_deletes_by_a_scan_only_where_most_rows_go(database, changed, steps):
    first, second = MAX_ID - 3, MAX_ID - 2      # equal as floating-point numbers
    with closing(MysqlEngine(database)) as engine:
        for tid, oids in (first, range(600)), (second, changed):
            add(engine, tid, tid, [metadata()], [record(oid, b'data') for oid in oids])
        engine.commit()
        engine._server.execute('FLUSH STATUS')
        engine.pack((0, 0), Pack(second, second, 0), Placement(1), (0,), 2000)
        assert status(engine, 'Handler_read_key') < 30
        assert rows_read(engine) < steps
        assert engine.revisions((0, 0), MAX_ID, 2000) == [
            (oid, second if oid in changed else first) for oid in range(600)]


def rows_read(engine):
    return status(engine, 'Handler_read%%')


def status(engine, names):
    return sum([int(count) for _, count in engine._server.execute(
        "SHOW SESSION STATUS LIKE '%s'" % names).fetchall()])


def test_no_more_metadata_are_sent_than_fit(server, database):
    engine = MysqlEngine(database)
    for tid in range(1, 120):
        add(engine, tid, tid, [metadata(user=b'x' * (MiB if tid > 100 else 1))], [])
    engine.commit()
    start = 0
    while start < 101:                  # it asks for more each time
        found, start = engine.transactions(start, MAX_ID, Placement(1), (0,), 2000, MiB // 2)
    before = status(engine, 'Bytes_sent')
    found, _ = engine.transactions(start, MAX_ID, Placement(1), (0,), 2000, MiB // 2)
    assert len(found) == 1 and status(engine, 'Bytes_sent') - before < 2 * MiB
    engine.close()


@pytest.mark.parametrize('driver', mysql_server.DRIVERS)
def test_a_password_that_is_not_ascii(server, driver):
    name = parse(server.new_database()).name
    server.execute("DROP USER IF EXISTS 'other'@'localhost'",
                   "CREATE USER 'other'@'localhost' IDENTIFIED BY 'f\u00fcnf\u20ac'",
                   "GRANT ALL ON %s.* TO 'other'@'localhost'" % name)
    MysqlEngine('other:f\u00fcnf\u20ac@%s%s?driver=%s' % (name, server.socket, driver)).close()


def test_a_machine_that_goes_down_frees_its_database(server, database):
    """It takes no leave: the server closes a connection that says nothing."""
    engine = MysqlEngine(database)
    engine._server.execute('SET SESSION wait_timeout = 1')
    MysqlEngine(database + '?timeout=30', wait=20).close()
    with pytest.raises(EngineError):
        engine.space()
    engine.close()


def test_an_old_server():
    with MariaDB('--version=10.5.9-MariaDB') as server:
        with pytest.raises(EngineError, match='is MariaDB 10.5.9; 10.6 or later is required'):
            MysqlEngine(server.database())


@pytest.mark.parametrize('driver', mysql_server.DRIVERS)
def test_no_login_at_a_server_without_tls(server, database, driver):
    """A login would fail with another error: this user does not exist.  MySQL always offers TLS,
    with a certificate of its own."""
    with pytest.raises(EngineError, match='required, but the server does not support|self-signed'):
        MysqlEngine('nobody:secret@%s?driver=%s&ssl-ca=/etc/ssl/certs/ca-certificates.crt' % (
            database.partition('@')[2], driver))


@pytest.mark.parametrize('driver', mysql_server.DRIVERS)
@pytest.mark.parametrize('idle', [False, True])
def test_a_database_that_goes_back_under_its_connection(server, database, driver, idle):
    use = 'USE ' + parse(database).name
    with closing(MysqlEngine('%s?driver=%s' % (database, driver))) as engine:
        for tid in 1, 2:
            add(engine, tid, tid, [metadata(tid)], [record(tid)])
            engine.commit()
        server.execute(use, 'DELETE FROM lock_journal ORDER BY number DESC LIMIT 1', 'COMMIT')
        before = server.execute(use, 'SELECT COUNT(*) FROM obj')
        wait_for(lambda: time.monotonic() >= engine._check_at, 'the next check')
        with pytest.raises(EngineError, match='lacks the last commit of this storage'):
            if idle:
                engine.space()
            else:
                add(engine, 3, 3, [metadata(3)], [record(3)])
                engine.commit()
    assert server.execute(use, 'SELECT COUNT(*) FROM obj') == before


def test_a_server_without_myisam(caplog):
    """It keeps no reserve, and one that an earlier release has left in InnoDB goes."""
    with MariaDB('--loose-disabled-storage-engines=MyISAM') as server:      # an option of MySQL
        if 'MariaDB' in server.execute('SELECT VERSION()')[0][0]:
            server.execute('SET GLOBAL enforce_storage_engine = InnoDB')
        database = server.database()
        use = 'USE ' + parse(database).name
        MysqlEngine(database).close()
        server.execute(use, "SET sql_mode = ''", mysql_space.CREATE, mysql_space.FILL % 3,
                       mysql_probe.CREATE % 'InnoDB', 'COMMIT')
        assert server.execute(use, "SHOW TABLE STATUS LIKE 'reserve'")[0][1] == 'InnoDB'
        with closing(MysqlEngine(database)) as engine:
            for tid in range(1, 4):
                assert engine.space().free > 0
                assert {('reserve',), ('probe',)}.isdisjoint(server.execute(use, 'SHOW TABLES'))
                add(engine, tid, tid, [metadata(tid)], [record(tid)])
                engine.commit()
    assert caplog.text.count('does not allow the engine MyISAM; no space is kept in reserve') == 1


@pytest.mark.release
def test_an_encrypted_connection(tmp_path):
    """By TCP, to a server whose certificate is that of its host."""
    need_program('openssl')
    key, certificate, port = tmp_path / 'key', tmp_path / 'certificate', Port('127.0.0.1')
    subprocess.run(['openssl', 'req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-days', '2',
                    '-subj', '/CN=127.0.0.1',
                    '-addext', 'subjectAltName=IP:127.0.0.1,DNS:localhost', '-keyout', key,
                    '-out', certificate], check=True, capture_output=True)
    with MariaDB('--port=%d' % port.number, '--ssl-key=%s' % key, '--ssl-cert=%s' % certificate,
                 '--require-secure-transport=ON') as server:
        name = parse(server.database()).name
        server.execute("CREATE USER 'neo'@'127.0.0.1' IDENTIFIED BY 'secret' REQUIRE SSL",
                       "GRANT ALL ON %s.* TO 'neo'@'127.0.0.1'" % name)
        for host, driver in product(('127.0.0.1', 'localhost'), mysql_server.DRIVERS):
            database = 'neo:secret@%s@%s:%d?driver=%s' % (name, host, port.number, driver)
            engine = MysqlEngine('%s&ssl-ca=%s' % (database, certificate))
            found = engine._server.execute("SHOW STATUS LIKE 'Ssl_cipher'").fetchone()
            assert found[1]
            engine.close()
            with pytest.raises(EngineError):
                MysqlEngine('%s&ssl-ca=%s' % (database, Path('/etc/ssl/certs/ca-certificates.crt')))
            with pytest.raises(EngineError, match="ssl-ca: cannot read /no/where"):
                MysqlEngine(database + '&ssl-ca=/no/where')
    port.close()
