"""One neo.conf for all machines: `${hostname}`, sections for some hosts, and renamed hosts."""
import os
import re
import socket
from pathlib import Path
from typing import Any

import pytest

from neo.configuration.options import ADMIN, MASTER, STORAGE, UsageError, read
from neo.runtime.daemon.statefile import StateFile
from neo.scripts import neomaster, neostorage
from neo.storage import engine

from ..pages import text


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def write(conf: str) -> None:
    Path('neo.conf').write_text(conf if 'cluster =' in conf else '[DEFAULT]\ncluster = c\n' + conf)


def on(host: str, daemon: str = STORAGE, *more: str) -> Any:
    return read(daemon, '', ['-f', 'neo.conf', '--hostname', host, *more])


def test_the_example_of_the_manual() -> None:
    write(re.findall(r'### One file for all machines\s+```ini(.*?)```',
                     text('reference/options.md'), re.S)[0])
    assert on('db2', MASTER).bind == ('db2', 10000)
    assert [(it.name, it.bind, it.database) for it in (on('db3'), on('db4'))] == [
        ('db3', ('db3', 10010), '/var/lib/neo/storage.sqlite'),
        ('db4', ('db4', 10010), '/big/neo/storage.sqlite')]
    with pytest.raises(UsageError, match=r'\[master\] is only for db1, db2, db3, and this host is'
                       ' db4'):
        on('db4', MASTER)


def test_where_the_host_name_comes_from(monkeypatch: pytest.MonkeyPatch) -> None:
    write('name = ${hostname}\n')
    assert read(STORAGE, '', ['-f', 'neo.conf']).name == socket.gethostname().split('.')[0]
    monkeypatch.setenv('NEO_HOSTNAME', 'db1.example.com')
    assert read(STORAGE, '', ['-f', 'neo.conf']).name == 'db1.example.com'
    assert on('db2').name == 'db2'
    assert on('db2', STORAGE, '-n', '${hostname}').name == '${hostname}'
    for wrong in '', '../x', 'a b', '${hostname}':
        with pytest.raises(UsageError, match='--hostname: .* is not a host name'):
            on(wrong)


@pytest.mark.parametrize('key, written, meant', [
    ('name', '${hostname}-${hostname}', 'h-h'),
    ('name', '$${hostname} ${hostname}', '${hostname} h'),
    ('name', '$$ 5% {} ${x} %(y)s', None),
    ('database', '${hostname}.sqlite', 'h.sqlite'),
    ('database', './a:${hostname}@b', './a:h@b'),
    ('database', 'file:${hostname}%20x?cache_size=1', 'file:h%20x?cache_size=1'),
    ('database', '$${hostname}.sqlite', '${hostname}.sqlite'),
    ('database', 'neo:${hostname}$${hostname}$$@db', None),
    ('database', '${hostname}:${hostname}@n_${hostname}@${hostname}:1', 'h:${hostname}@n_h@h:1'),
    ('logfile', '${hostname}.existing', None),
    ('alert-command', 'hostname=x; echo ${hostname} $${hostname} $$ 5%', None)])
def test_what_is_expanded(key: str, written: str, meant: str | None,
                          monkeypatch: pytest.MonkeyPatch) -> None:
    Path('${hostname}.existing').touch()
    daemon, attribute = ADMIN if key == 'alert-command' else STORAGE, key.replace('-', '_')
    write('%s = %s\n' % (key, written))
    assert getattr(on('h', daemon), attribute) == (meant or written)
    write('')
    monkeypatch.setenv('NEO_' + attribute.upper(), written)
    assert getattr(on('h', daemon), attribute) == (meant or written)


def test_other_spellings_are_pointed_out() -> None:
    write('topology = ${HOSTNAME}\ndatabase = neo:$hostname@db\nname = $${hostname}\n')
    assert on('h').settings.hints == [
        'neo.conf: [DEFAULT] topology: ${HOSTNAME} is not expanded: did you mean ${hostname}?']
    write('database = $hostname.sqlite\n')
    with pytest.raises(UsageError, match=r'full path, or use \$\{hostname\};'):
        on('h')


def test_sections_for_some_hosts() -> None:
    write('name = 1\nreaders = 1\nwait = 1\n[storage on A, b]\nname = 4\n[DEFAULT on a c]\n'
          'name = 2\nreaders = 2\nwait = 2\nhttp = h:1\n[storage]\nname = 3\nreaders = 3\n'
          '[other on b]\nreaders = 5\n')
    assert [(it.name, it.readers, it.wait, it.http) for it in map(on, 'abcd')] == [
        ('4', 3, 2, None), ('4', 3, 1, None), ('3', 3, 2, None), ('3', 3, 1, None)]
    assert on('a', ADMIN).http == ('h', 1)
    assert on('b', STORAGE, '-s', 'other').readers == 5
    # To NEO 2.1, this was a section name like any other.
    assert on('z', STORAGE, '-s', 'other on b').name == '1'


@pytest.mark.parametrize('conf, said', [
    ('[storage on a]\nname = 1\n[storage on b a]\nname = 2\n',
     'both [storage on a] and [storage on b a] set name on a'),
    ('[storage on a]\nreplicas = 1\n', "[storage on a] has the unknown key 'replicas'"),
    ('[DEFAULT on a]\nnmae = 1\n', "[DEFAULT on a] has the unknown key 'nmae'"),
    ('[storage]\n[storage on a.example]\n', 'names a.example, but this host is a: use one'),
    ('[default on a]\n', 'write [default on a] as [DEFAULT on a]'),
    ('[storage on a]\nreaders = x\n', "[storage on a] readers: 'x' is not a number"),
    ('[storage_1 on a]\n[storage_1]\n[storage_2]\n', 'with --section: storage_1, storage_2')])
def test_wrong_sections(conf: str, said: str) -> None:
    write(conf)
    with pytest.raises(UsageError, match=re.escape(said)):
        on('a')


# -- renamed hosts --------------------------------------------------------------------------------
def create(path: str) -> None:
    if path.endswith('.state'):
        state = StateFile(path)
        state.save({})
        state.close()
    else:
        engine.open_engine(None, path).close()


def check(host: str, *more: str, main: Any = neostorage.main) -> int:
    return int(main(['-f', 'neo.conf', '--hostname', host, '-b', '127.0.0.1:0', '--check-config',
                     *more]))


@pytest.mark.parametrize('conf, path', [
    ('database = ${hostname}.sqlite\n', 'old.sqlite'),
    ('database = file:${hostname}-${hostname}?cache_size=9\n', 'old-old'),
    ('name = ${hostname}\n', 'c-old.sqlite'),
    ('[storage]\ndatabase = usual.sqlite\n[storage on old]\ndatabase = big.sqlite\n', 'big.sqlite'),
    ('state = ${hostname}.state\n', 'old.state'),
    ('[master]\n[master on old]\nstate = m.state\n', 'm.state')])
def test_a_renamed_host_does_not_start_empty(conf: str, path: str,
                                             capsys: pytest.CaptureFixture[str]) -> None:
    main, option = (neomaster.main, '--state') if 'state' in conf else (
        neostorage.main, '--database')
    write(conf)
    assert check('new', main=main) == 0
    create(path)
    before = sorted(os.listdir())
    assert main(['-f', 'neo.conf', '--hostname', 'new']) == 2
    assert '%s is that of old. If the host was renamed, give --hostname old' % (
        os.path.realpath(path)) in capsys.readouterr().err
    assert sorted(os.listdir()) == before
    assert check('new', option, 'fresh', main=main) == 0
    assert option == '--state' or check('old') == 0


def test_other_files_are_no_sign_of_a_new_name() -> None:
    write('[a]\ndatabase = ${hostname}\n[b]\ndatabase = ${hostname}-b\n')
    create('db1-b')
    assert check('db1', '-s', 'a') == 0
    create('db1')
    create('db2')
    assert check('db2', '-s', 'a') == 0


def test_a_literal_name_of_the_previous_release(capsys: pytest.CaptureFixture[str]) -> None:
    create('c-${hostname}.sqlite')
    write('name = ${hostname}\n')
    assert check('h') == 2 and 'write $${hostname} to keep that file' in capsys.readouterr().err
    write('name = $${hostname}\n')
    assert check('h') == 0 and 'database = ./c-${hostname}.sqlite' in capsys.readouterr().out


@pytest.mark.parametrize('hosts', ['db4:10010', 'db*', '"db4"', 'db3;db4', '${hostname}', 'db1-db4',
                                   'db1..db4', 'db3 & db4', 'db\u200b4', '', ','])
def test_an_impossible_host_is_reported(hosts: str) -> None:
    write('[storage]\n[storage on %s]\nreaders = 3\n' % hosts)
    [hint] = on('db9').settings.hints
    assert re.match(r'neo.conf: \[storage on .*(cannot be a host name|add host names)', hint)


def test_possible_hosts_are_not_reported() -> None:
    write('[storage]\n[storage on db-1, DB_2 db3.example.com 10.0.0.1 fd00::1]\nreaders = 3\n')
    assert on('db9').settings.hints == []
