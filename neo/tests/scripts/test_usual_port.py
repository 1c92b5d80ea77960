"""Every program that takes a list of masters takes it without ports."""
from argparse import Namespace
from pathlib import Path

import pytest

from ...client import config, uri
from ...client.site_options import listed_site
from ...commands.base.admins import required_masters
from ...configuration.options import ADMIN, DAEMONS, read
from ...scripts import backup_options, neoctl, neomigrate

SHORT = 'neo neo2:10001 [::1]'
FULL = 'neo:10000 neo2:10001 [::1]:10000'
ADDRESSES = [('neo', 10000), ('neo2', 10001), ('::1', 10000)]


@pytest.fixture(autouse=True)
def configuration(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv('NEO_CLUSTER', 'main')
    Path('neo.conf').write_text('[DEFAULT]\ncluster = main\nmasters = %s\n' % SHORT)
    Path('Data.fs').touch()


@pytest.fixture(params=['option', 'file', 'variable'])
def naming(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Return the arguments that name the masters."""
    if request.param == 'variable':
        monkeypatch.setenv('NEO_MASTERS', SHORT)
        return []
    return ['-m', SHORT] if request.param == 'option' else ['-f', 'neo.conf']


@pytest.mark.parametrize('daemon', DAEMONS)
def test_daemons(daemon: str, naming: list[str]) -> None:
    assert read(daemon, '', naming).masters == ADDRESSES


def test_the_upstream_of_a_standby() -> None:
    assert read(ADMIN, '', ['--upstream-masters', SHORT]).upstream_masters == ADDRESSES


def test_neobackup(naming: list[str]) -> None:
    _, options = backup_options.parse(['backup', *naming])
    assert listed_site('main', options.masters, (None,) * 4).masters == ADDRESSES
    assert backup_options.show_config(options) == 0


def test_neoctl() -> None:
    options: Namespace = neoctl.parser().parse_args(['-f', 'neo.conf', 'stop'])
    masters = required_masters(options)
    assert masters is not None and masters.text == FULL


def test_neomigrate(monkeypatch: pytest.MonkeyPatch) -> None:
    def sides(source: str, destination: str) -> tuple[str, str]:
        options = neomigrate.parse(['-s', source, '-d', destination])
        return options.source, options.destination

    assert neomigrate.parse(['-s', 'Data.fs', '-f', 'neo.conf']).destination == FULL
    assert sides('Data.fs', SHORT) == ('Data.fs', FULL)
    assert sides(SHORT, 'new copy.fs') == (FULL, 'new copy.fs')
    assert sides(FULL, 'new copy.fs') == (FULL, 'new copy.fs')
    assert sides('Data.fs', 'neo') == ('Data.fs', 'neo')
    monkeypatch.setenv('NEO_MASTERS', 'neo')
    assert sides('Data.fs', 'neo') == ('Data.fs', 'neo:10000')
    assert sides('Mistyped Data.fs', 'neo') == ('Mistyped Data.fs', 'neo:10000')


def test_applications() -> None:
    assert config.masters(SHORT) == SHORT
    for written, meant in ('neo,neo2:10001,[::1]', ADDRESSES), ('neo%3A1', [('neo', 1)]):
        storage, _ = uri.resolve('neo://main@' + written)
        assert listed_site('main', storage.args[0], (None,) * 4).masters == meant
