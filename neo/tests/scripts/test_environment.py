"""NEO_* variables, /etc/neo/neoctl.conf, and what --check-config shows."""
import os
import re
import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from ZConfig import ConfigurationError

from neo.client import environment
from neo.configuration import option_sources
from neo.configuration.options import ADMIN, DAEMONS, MASTER, STORAGE, UsageError, options_of, read
from neo.scripts import neoadmin, neobackup, neoctl, neomigrate, neostorage

from .test_options import commented_in

Export = Callable[[str], None]
Capture = pytest.CaptureFixture[str]
SIMPLE = 'NEO_CLUSTER=env NEO_MASTERS=e:1 NEO_ADMIN=e:2 NEO_CA=ea NEO_CERT=ec NEO_KEY=ek'
CTL = 'NEO_CTL_FILE=ctl.conf'


@pytest.fixture(autouse=True)
def export(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Export:
    """Return a function that sets variables as a shell does."""
    monkeypatch.chdir(tmp_path)
    Path('ctl.conf').write_text('[DEFAULT]\ncluster = ctl\nmasters = c:1 d:1\nadmin = c:2, d:2\n'
                                'secret-file = ${hostname}.secret\n')
    Path('short.conf').write_text('[DEFAULT]\ncluster = env\n')
    Path('other.conf').write_text('[DEFAULT]\ncluster = other\n')
    Path('h.secret').write_text('0123456789abcdef' * 4)
    Path('h.secret').chmod(0o600)
    monkeypatch.setenv('NEO_HOSTNAME', 'h')

    def export(typed: str) -> None:
        for word in shlex.split(typed):
            monkeypatch.setenv(*word.split('=', 1))     # type: ignore[call-arg]
    return export


def parsed(daemon: str, typed: str = '') -> Any:
    return read(daemon, '', typed.split())


def rows(output: str) -> dict[str, tuple[str, str]]:
    return {key: (text, source) for key, text, source in re.findall(
        r'(?m)^  ([\w-]+) = (.*?)  +\((.*)\)$', output)}


# -- daemons --------------------------------------------------------------------------------------
@pytest.mark.parametrize('daemon', DAEMONS)
def test_every_key_means_the_same_as_a_variable(daemon: str,
                                                monkeypatch: pytest.MonkeyPatch) -> None:
    texts = dict(re.findall(r'(?m)^([\w-]+) = (.*)', commented_in()))
    for key in 'secret-file', 'smtp-password-file', 'database-password-file':
        texts[key] = 'h.secret'         # as a variable, it has to exist
    Path('all.conf').write_text('[%s]\n' % daemon[3:] + ''.join(
        '%s = %s\n' % (it.key, texts[it.key]) for it in options_of(daemon) if it.in_file))
    from_file = parsed(daemon, '-f all.conf')
    for key, text in texts.items():
        monkeypatch.setenv('NEO_' + key.upper().replace('-', '_'), text)
    from_variables = parsed(daemon)
    assert from_variables.given == {it.key for it in options_of(daemon) if it.in_file}
    assert not from_variables.settings.hints
    for option in options_of(daemon):
        assert getattr(from_variables, option.attribute) == getattr(from_file, option.attribute)


def test_precedence_and_its_report(export: Export, capsys: Capture) -> None:
    Path('x.conf').write_text('[DEFAULT]\nwait = 2\nname = d\n[storage on h]\nname = ${hostname}\n'
                              'readers = 2\n')
    export('NEO_CLUSTER=c NEO_WAIT=x NEO_NAME=e NEO_READERS=3 NEO_TOPOLOGY= NEO_VERBOSE=no')
    assert neostorage.main('-f x.conf --readers 4 --check-config'.split()) == 0
    out, err = capsys.readouterr()
    assert out.startswith('neostorage: the configuration is valid\n') and not err
    assert rows(out).items() >= {
        'hostname': ('h', 'NEO_HOSTNAME'), 'cluster': ('c', 'NEO_CLUSTER'),
        'wait': ('2', 'x.conf: [DEFAULT]'), 'name': ('h', 'x.conf: [storage on h]'),
        'readers': ('4', 'command line'), 'database': ('./c-h.sqlite', 'default'),
        'topology': ('the host of its address', 'default')}.items()
    assert rows(out).keys() == {'hostname', *[it.key for it in options_of(STORAGE) if it.in_file]}
    assert '  not used: NEO_READERS: --readers overrides it\n' in out


def test_what_does_not_apply_is_ignored(export: Export) -> None:
    export('NEO_CLUSTER=c NEO_REPLICAS=many NEO_SMTP=: NEO_ADMIN=: NEO_KEEP=x NEO_ALERT=down'
           ' NEO_METRICS=h:1 NEO_PORT=tcp://10.0.0.1:1 NEO_SERVICE_HOST=h NEO_MASTER_PORT=tcp://h:1'
           ' NEO_MASTERS_PORT=tcp://h:1 NEO_PORT_1_TCP_ADDR=h NEO_READ_ONLY=yes NEO_CACHE_SIZE=1MB'
           ' NEO_ALLOW_STAGING=yes')
    found = parsed(STORAGE)
    assert found.given == {'cluster'} and not found.settings.hints


@pytest.mark.parametrize('typed, hint', [
    ('NEO_RESET=yes', '--reset works only on the command line'),
    ('NEO_FILE=neo.conf', '--file works only on the command line'),
    ('NEO_MASTER=h:1', 'did you mean NEO_MASTERS?'),
    ('NEO_FILLRATE=1', 'did you mean NEO_FILL_RATE?'),
    ('neo_readers=2', 'did you mean NEO_READERS?'),
    ('NEO_HOST_NAME=a', 'did you mean NEO_HOSTNAME?'),
    ('NEO_SECRET=hush', 'did you mean NEO_SECRET_FILE?'),
    ('NEO_DATABASE_PASSWORD=hush', 'did you mean NEO_DATABASE_PASSWORD_FILE?')])
def test_hints(typed: str, hint: str, export: Export, capsys: Capture) -> None:
    export(typed)
    assert parsed(STORAGE, '-c c').given == {'cluster'}
    assert neostorage.main(['-c', 'c', '--check-config']) == 0
    assert capsys.readouterr().err == 'neostorage: %s is ignored: %s\n' % (
        typed.partition('=')[0], hint)


@pytest.mark.parametrize('main, arguments, typed, said', [
    (neostorage.main, '', 'NEO_READERS=x', "NEO_READERS: 'x' is not a number"),
    (neostorage.main, '', 'NEO_BIND=0.0.0.0', '(set by NEO_BIND)'),
    (neostorage.main, '', 'NEO_DATABASE=no/where', '(set by NEO_DATABASE)'),
    (neostorage.main, '', 'NEO_DATABASE=~/x', 'NEO_DATABASE: ~ is not expanded'),
    (neostorage.main, '', 'NEO_NAME=\'"a"\'', 'NEO_NAME: are the quotes part of the value?'),
    (neostorage.main, '', 'NEO_DATABASE_PASSWORD_FILE=h.secret', 'SQLite has no password'),
    (neostorage.main, '-d neo:hush@db', 'NEO_DATABASE_PASSWORD_FILE=h.secret', 'a password too'),
    (neostorage.main, '-d neo@db', 'NEO_DATABASE_PASSWORD_FILE=ctl.conf', 'must contain one line'),
    (neostorage.main, '-d neo@db', 'NEO_DATABASE_PASSWORD_FILE=no.such', 'FILE: cannot open'),
    (neoadmin.main, '', 'NEO_SMTP_PASSWORD_FILE=hush', 'FILE: cannot open'),
    (neoadmin.main, '', 'NEO_SMTP=h', 'requires NEO_ALERT_EMAIL'),
    (neoadmin.main, '', 'NEO_KEY="-----BEGIN hush"', 'NEO_KEY contains a key or certificate'),
    (neoctl.main, '', 'NEO_ADMIN=h:x', "NEO_ADMIN: 'h:x' is not an address"),
    (neoctl.main, '', 'NEO_SECRET_FILE=no.such', 'NEO_SECRET_FILE: cannot open the file'),
    (neoctl.main, '', 'NEO_CTL_FILE=no.such', 'no.such: No such file'),
    (neoctl.main, '', 'NEO_CTL_FILE=\'"hush"\'', 'NEO_CTL_FILE: the value has quotes'),
    (neoctl.main, '', 'NEO_DIR=\'"hush"\'', 'NEO_DIR: the value has quotes'),
    (neobackup.main, '--list d', 'NEO_DIR=\'"hush"\'', 'NEO_DIR: the value has quotes'),
    (neomigrate.main, '', 'NEO_DIR=\'"hush"\'', 'NEO_DIR: the value has quotes'),
    (neostorage.main, '', 'NEO_DATABASE=\'"neo:hush@db"\'', 'NEO_DATABASE: the value has quotes'),
    (neostorage.main, '', "NEO_READERS='2 # enough'", 'NEO_READERS: is the part from # onward'),
    (neobackup.main, 'd', 'NEO_MASTERS=h:x', "NEO_MASTERS: 'h:x' is not an address"),
    (neobackup.main, 'd -m h:1', 'NEO_KEEP=2m', "NEO_KEEP: '2m' is not a period"),
    (neobackup.main, 'd -m h:1', 'NEO_ENCRYPTION_KEY=hush', 'NEO_ENCRYPTION_KEY: there is no such'),
    (neomigrate.main, '', 'NEO_MASTERS=h:1 NEO_COMPRESS=zip', 'NEO_COMPRESS: ')])
def test_errors_name_the_variable(main: Any, arguments: str, typed: str, said: str, export: Export,
                                  capsys: Capture) -> None:
    export('NEO_CLUSTER=c ' + typed)
    try:
        assert main([*arguments.split(), '--check-config'])
    except SystemExit as end:
        assert end.code == 2
    out, err = capsys.readouterr()
    assert said in err and err.count('\n') == 1 and not out and 'hush' not in err


def test_the_file_chooses_between_tls_and_a_secret(export: Export) -> None:
    export('NEO_CA=a NEO_CERT=b NEO_KEY=c NEO_TLS=accept')
    found = parsed(MASTER, '-f ctl.conf')
    assert (found.secret_file, found.ca, found.tls) == ('h.secret', None, None)
    assert 'NEO_CA, NEO_CERT, NEO_KEY, NEO_TLS: ctl.conf' in found.settings.hints[0]
    export('NEO_SECRET_FILE=s')
    found = parsed(MASTER, '-c c --cert own')
    assert (found.secret_file, found.ca, found.cert) == (None, 'a', 'own')


def test_a_daemon_of_another_cluster_keeps_its_masters(export: Export) -> None:
    export(SIMPLE)
    assert parsed(ADMIN, '-c env').masters == [('e', 1)]
    found = parsed(ADMIN, '-c other')
    assert (found.masters, found.ca) == ([('127.0.0.1', 10000)], 'ea')
    assert found.settings.hints == ['NEO_MASTERS is ignored: NEO_CLUSTER differs from --cluster']


def test_no_report_shows_a_password(export: Export) -> None:
    export('NEO_CLUSTER=c NEO_ALERT_COMMAND="curl -u me:hush https://h/hush"')
    for database, shown in ('neo:hush @/?x@db@h:1?probe=no', 'neo:***@db@h:1?probe=no'), (
            'neo:hush\nhush@db', 'neo:***@db'), ('./a:b@c', './a:b@c'):
        report = read(STORAGE, '', ['-d', database]).settings.report([('database', '')])
        assert rows('\n'.join(report))['database'][0] == shown
    assert 'hush' not in ''.join(parsed(ADMIN).settings.report([('alert-command', '')]))


def test_a_mysql_password_from_a_file(mariadb: Any, export: Export, capsys: Capture) -> None:
    server = mariadb()
    name, _, socket = server.new_database().partition('@')[2].partition('/')
    password = 'hush @:$% ${hostname}'
    server.execute("CREATE OR REPLACE USER filed@localhost IDENTIFIED BY '%s'" % password,
                   'GRANT ALL ON %s.* TO filed@localhost' % name)
    export('MYSQL_PWD=old NEO_DATABASE=filed@%s/%s NEO_DATABASE_PASSWORD_FILE=p' % (name, socket))
    for text, status in ('wrong', 1), (password + '\r\n', 0):
        Path('p').write_text(text, 'utf-8-sig')
        assert neostorage.main(['-c', 'c', '--check-config']) == status
    assert 'hush' not in ''.join(capsys.readouterr())


# -- neoctl, neobackup and neomigrate -------------------------------------------------------------
@pytest.mark.parametrize('variables, typed, address, credential', [
    ('', '', '127.0.0.1:9999', None),
    ('NEO_BIND=0.0.0.0:1 NEO_HTTP=x:x NEO_MASTERS=: NEO_CA=ea', '', '127.0.0.1:9999', 'ea'),
    ('NEO_CA=ea', '-a x:2', 'x:2', 'ea'),
    (SIMPLE, '', 'e:2', 'ea'),
    (SIMPLE, '-a e:2', 'e:2', 'ea'),
    (SIMPLE, '--secret-file own', 'e:2', 'own'),
    # These three are as in NEO 2.1.
    (SIMPLE, '-a x:2', 'x:2', None),
    (SIMPLE, '-f short.conf', '127.0.0.1:9999', None),
    ('', '-a x:2 --secret-file own -f no.such', 'x:2', 'own'),
    (CTL, '', 'c:2 d:2', 'h.secret'),
    (CTL, '--hostname g', 'c:2 d:2', 'g.secret'),
    (CTL, '-a d:2', 'd:2', 'h.secret'),
    (CTL, '-a x:2', 'x:2', None),
    (CTL, '-f short.conf', '127.0.0.1:9999', None),
    (CTL + ' NEO_ADMIN=e:2', '', 'e:2', None),
    (CTL + ' NEO_CLUSTER=env', '', '127.0.0.1:9999', None),
    (CTL + ' NEO_CA=ea', '', 'c:2 d:2', 'ea'),
    ('NEO_CTL_FILE=h.secret', '-a x:2', 'x:2', None)])
def test_the_cluster_of_neoctl(variables: str, typed: str, address: str, credential: str | None,
                               export: Export) -> None:
    export(variables)
    options = neoctl.parser().parse_args([*typed.split(), 'stop'])
    assert ' '.join('%s:%d' % it for it in neoctl.admin_addresses(options)) == address
    files = neoctl.tls_files(options)
    assert {files['ca'], files['secret_file']} - {None} == {credential} - {None}


@pytest.mark.parametrize('variables, typed, expected', [
    (SIMPLE, '', 'env e:1 ea'),
    (SIMPLE, '--restore -c env', 'env e:1 ea'),
    (SIMPLE, '--restore -m e:1', 'env e:1 ea'),
    (SIMPLE, '--restore --object 0x1 --at 0x1 -n', 'env e:1 ea'),
    (SIMPLE, '-f short.conf', 'env e:1 ea'),
    (SIMPLE, '-c env -m x:1', 'env x:1 None'),
    (SIMPLE, '--restore -f other.conf', 'other 127.0.0.1:10000 None'),
    (SIMPLE + ' NEO_KEEP=x NEO_COMPRESS=x', '--list', 'None None None'),
    (SIMPLE, '--restore --to-filestorage x', 'None None None'),
    (SIMPLE + ' ' + CTL, '', 'env e:1 ea'),
    (CTL, '', 'ctl c:1 d:1 h.secret'),
    (CTL, '--restore -c ctl', 'ctl c:1 d:1 h.secret'),
    (CTL, '-c ctl -m x:1', 'ctl x:1 None')])
def test_the_cluster_of_neobackup(variables: str, typed: str, expected: str,
                                  export: Export) -> None:
    export(variables)
    _, it = neobackup.parse(['directory', *typed.split()])
    assert '%s %s %s' % (it.cluster, it.masters, it.ca or it.secret_file) == expected


@pytest.mark.parametrize('variables, typed, said', [
    (SIMPLE, 'neobackup d --restore', 'so name it: -c env for that of NEO_CLUSTER'),
    (CTL, 'neobackup d --restore --object 0x1 --at 0x1', '-c ctl for that of ctl.conf'),
    (SIMPLE, 'neobackup d --restore -f short.conf', 'could write to 127.0.0.1:10000 or to NEO_'),
    (SIMPLE, 'neobackup d --restore -c other', 'needs a cluster'),
    (CTL, 'neobackup d -m x:1', 'needs a cluster'),
    (SIMPLE, 'neomigrate -s Data.fs', 'so name it: -c env'),
    (SIMPLE, 'neomigrate -s Data.fs -d x:1', 'required: -c/--cluster')])
def test_no_cluster_is_written_to_by_accident(variables: str, typed: str, said: str, export: Export,
                                              capsys: Capture) -> None:
    export(variables)
    command, *arguments = typed.split()
    with pytest.raises(SystemExit, match='2'):
        (neobackup if command == 'neobackup' else neomigrate).parse(arguments)
    assert said in capsys.readouterr().err


@pytest.mark.parametrize('typed, expected', [
    ('-d b.fs', 'e:1 b.fs ea'), ('-s a.fs -c env', 'a.fs e:1 ea'),
    ('-s a.fs -d b.fs', 'a.fs b.fs ea'), ('-s a.fs -d x:1 -c env', 'a.fs x:1 None')])
def test_the_sides_of_neomigrate(typed: str, expected: str, export: Export) -> None:
    export(SIMPLE)
    it = neomigrate.parse(typed.split())
    assert '%s %s %s' % (it.source, it.destination, it.ca) == expected


def test_a_machine_without_an_admin_node(export: Export, capsys: Capture) -> None:
    export(CTL)
    conf = Path('ctl.conf').read_text() + '[admin on c]\nbind = c:2\n'
    Path('ctl.conf').write_text(conf)
    assert neoctl.main(['--check-config']) == 0
    Path('ctl.conf').write_text(conf.replace('admin =', '#'))
    assert neobackup.parse(['d'])[1].masters == 'c:1 d:1'
    assert neoctl.main(['--check-config']) == 1
    assert '[admin] is only for c, and this host is h' in capsys.readouterr().err


def test_variables_of_neobackup(export: Export) -> None:
    export(CTL + ' NEO_KEEP=2d NEO_ENCRYPTION_KEY=h.secret NEO_VERBOSE=yes NEO_RESTORE=yes'
           ' NEO_FULL=yes NEO_BACKGROUND_SHARE=5')
    job, it = neobackup.parse(['d', '--background-share', '7'])
    assert (job, it.keep, it.encryption_key, it.verbose, it.full, it.background_share) == (
        'a backup', 2 * 86400, 'h.secret', True, False, 7)


def test_the_retention_of_another_cluster_removes_no_backups(export: Export,
                                                             capsys: Capture) -> None:
    export(SIMPLE + ' NEO_KEEP=2d NEO_ENCRYPTION_KEY=h.secret')
    _, it = neobackup.parse(['d', '-f', 'other.conf'])
    assert (it.keep, it.encryption_key) == (None, 'h.secret')
    assert 'NEO_KEEP is ignored' in capsys.readouterr().err


def test_neoctl_reads_its_file_once(capsys: Capture) -> None:
    """As in `neoctl -f <(ssh db1 cat neo.conf)`: a second reading would give the defaults."""
    reading, writing = os.pipe()
    with open(reading), open(writing, 'w') as pipe:
        pipe.write('[admin]\nsecret-file = no.such\n')
        pipe.close()
        assert neoctl.main(['-f', '/dev/fd/%d' % reading, '--check-config'])
    assert 'no.such: No such file' in capsys.readouterr().err


@pytest.mark.parametrize('main, typed, key, row', [
    (neoctl.main, '--check-config stop', 'admin', ('c:2, d:2', 'ctl.conf: [DEFAULT]')),
    (neobackup.main, 'd --keep 8w --check-config', 'keep', ('56 days', 'command line')),
    (neomigrate.main, '--check-config', 'masters', ('c:1 d:1', 'ctl.conf: [DEFAULT]')),
    (neomigrate.main, '-s a.fs --check-config', 'compress', ('no', 'default'))])
def test_check_config_of_commands(main: Any, typed: str, key: str, row: tuple[str, str],
                                  export: Export, capsys: Capture) -> None:
    export(CTL)
    before = sorted(os.listdir())
    assert main(typed.split()) == 0
    out, err = capsys.readouterr()
    assert out.partition('\n')[0].endswith(': the configuration is valid') and not err
    assert rows(out)[key] == row and rows(out)['secret-file'][0] == 'h.secret'
    assert sorted(os.listdir()) == before


def test_a_wrong_host_name(export: Export) -> None:
    export('NEO_HOSTNAME="a b"')
    with pytest.raises(UsageError, match="NEO_HOSTNAME: 'a b' is not a host name"):
        parsed(ADMIN, '-c c')


@pytest.mark.parametrize('value, seconds, waits', [
    ('120', 120, None), ('0', 0, None), ('no', 60, False), ('True', 60, True)])
def test_storages_and_applications_share_neo_wait(export: Export, value: str, seconds: int,
                                                  waits: bool | None) -> None:
    export('NEO_CLUSTER=c NEO_MASTERS=m:1 NEO_WAIT=' + value)
    assert read(STORAGE, '', []).wait == seconds
    assert environment.options(os.environ).get('wait') is waits


def test_a_quoted_directory_of_a_host_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv('NEO_DIR', '"data-${hostname}"')
    Path('"data-one"').mkdir()
    with pytest.raises(UsageError, match='/"data-one" exists with those quotes'):
        option_sources.environment(['dir'], 'one')


def test_a_backend_does_not_show_a_key_in_place_of_its_file() -> None:
    with pytest.raises(ConfigurationError, match='^NEO_KEY: it contains a key') as refusal:
        environment.options({'NEO_MASTERS': 'neo', 'NEO_KEY': '-----BEGIN hush'})
    assert 'hush' not in str(refusal.value)
