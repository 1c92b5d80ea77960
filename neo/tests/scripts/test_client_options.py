"""`neobackup -f` and `neomigrate -f` read the cluster's configuration file."""
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from neo.scripts import neobackup, neoctl, neomigrate

CONF = '''
[DEFAULT]
cluster = main
masters = 127.0.0.1:1 [::1]:2
ca = ca.crt
[admin]
cert = admin.crt
key = admin.key
[backup]
cert = backup.crt
'''


@pytest.fixture(autouse=True)
def conf(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / 'neo.conf').write_text(CONF)
    (tmp_path / 'short.conf').write_text('[DEFAULT]\ncluster = main\nsecret-file = secret\n')
    (tmp_path / 'bad.conf').write_text('[DEFAULT]\ncluster = main\nmasters = h:99999\n')
    (tmp_path / 'other.conf').write_text('[program:master]\ncommand = neomaster\n')
    (tmp_path / 'two.conf').write_text('[admin_1]\n[admin_2]\n')
    for stage in 'accept', 'connect':
        (tmp_path / (stage + '.conf')).write_text(
            '[DEFAULT]\ncluster = main\nsecret-file = secret\nca = ca\ncert = crt\ntls = ' + stage)
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize('typed, expected', [
    ('-f neo.conf', ('main', '127.0.0.1:1 [::1]:2', 'ca.crt', 'admin.crt', None)),
    ('-f neo.conf -s backup -c other -m h:3', ('other', 'h:3', 'ca.crt', 'backup.crt', None)),
    ('-f neo.conf --cert own.crt -m h:3', ('main', 'h:3', 'ca.crt', 'own.crt', None)),
    ('-f neo.conf --secret-file own -m h:3', ('main', 'h:3', None, None, 'own')),
    ('-f short.conf', ('main', '127.0.0.1:10000', None, None, 'secret')),
    ('-f accept.conf', ('main', '127.0.0.1:10000', None, None, 'secret')),
    ('-f connect.conf', ('main', '127.0.0.1:10000', 'ca', 'crt', None)),
    ('-f short.conf --ca own -m h:3', ('main', 'h:3', 'own', None, None))])
def test_the_command_line_overrides_the_file(typed: str, expected: tuple[str | None, ...]) -> None:
    _, it = neobackup.parse(['directory', *typed.split()])
    assert (it.cluster, it.masters, it.ca, it.cert, it.secret_file) == expected


@pytest.mark.parametrize('typed, sides', [
    ('-s Data.fs', ('Data.fs', '127.0.0.1:1 [::1]:2')),
    ('-d Data.fs', ('127.0.0.1:1 [::1]:2', 'Data.fs')),
    ('-s Data.fs -d h:3', ('Data.fs', 'h:3'))])
def test_the_omitted_side_is_the_cluster(typed: str, sides: tuple[str, str]) -> None:
    it = neomigrate.parse(['-f', 'neo.conf', *typed.split()])
    assert (it.source, it.destination, it.cluster, it.key) == (*sides, 'main', 'admin.key')


@pytest.mark.parametrize('typed, said', [
    ('-f neo.conf', 'either -s/--source, to copy into the cluster, or -d/--destination'),
    ('-c main', 'required: -s/--source, -d/--destination'),
    ('-s Data.fs', 'required: -d/--destination, -c/--cluster'),
    ('-s Data.fs -f none.conf', 'none.conf: No such file'),
    ('-s Data.fs -f bad.conf', 'bad.conf: [DEFAULT] masters: '),
    ('-s Data.fs -f other.conf', 'other.conf: neither [admin] nor [DEFAULT] sets `cluster`'),
    ('-s Data.fs -f two.conf', 'with --section: admin_1, admin_2'),
    ('-s Data.fs -f neo.conf --section other', '[other]'),
    ('-s Data.fs --section admin', 'needs a configuration file')])
def test_usage_errors(typed: str, said: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match='2'):
        neomigrate.parse(typed.split())
    assert said in capsys.readouterr().err


@pytest.mark.parametrize('relocate', [shutil.move, shutil.copytree])
def test_the_directory_of_a_cluster_can_move(tmp_path: Path,
                                             relocate: Callable[[str, str], object]) -> None:
    assert not neoctl.main(['init', '127.0.0.1'])
    relocate('neo-cluster', 'elsewhere')
    Path('link.conf').symlink_to('elsewhere/neoctl.conf')
    for file in 'elsewhere/neoctl.conf', 'link.conf':
        assert not neoctl.main(['-f', file, '--check-config'])
        for options in (neobackup.parse(['directory', '-f', file])[1],
                        neomigrate.parse(['-s', 'Data.fs', '-f', file])):
            assert options.secret_file == str(tmp_path / 'elsewhere/secret')


def test_the_directory_of_the_previous_release_can_move(tmp_path: Path) -> None:
    assert not neoctl.main(['cert', 'init', '--dir', 'elsewhere/ca'])
    assert not neoctl.main(['cert', 'operator', 'me', '--dir', 'elsewhere/ca'])
    Path('elsewhere/cluster.json').write_text('{}')
    Path('elsewhere/neoctl.conf').write_text(
        '[DEFAULT]\ncluster = main\nmasters = 127.0.0.1:1\n'
        'ca = /gone/ca/ca.crt\ncert = /gone/ca/me.crt\nkey = /gone/ca/me.key\n')
    _, options = neobackup.parse(['directory', '-f', 'elsewhere/neoctl.conf'])
    paths = options.ca, options.cert, options.key
    assert {Path(path).parent for path in paths} == {tmp_path / 'elsewhere/ca'}


def test_an_empty_volume_is_named(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    Path('neoctl.conf').symlink_to('volume/neoserver.conf')
    assert neoctl.main(['-f', 'neoctl.conf', 'print', 'summary']) == 1
    assert "%s has none of the server's files" % (tmp_path / 'volume') in capsys.readouterr().err
