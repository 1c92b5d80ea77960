"""The trials of `neoctl replace-zeo` get the variables of Zope's service, and never show them."""
from collections.abc import Mapping
from pathlib import Path

from ...setup import site_services
from ...setup.service_variables import hidden
from ...setup.zope_trial import Account
from ..needs import need_root
from .zeo_sites import PROGRAM, UNIT, choose, pip_site, write_all


def variables_of(root: Path, files: dict[str, str]) -> Mapping[str, str]:
    write_all(root, files)
    service, = site_services.read(root, root / 'site')
    return service.variables


def test_of_systemd(tmp_path: Path) -> None:
    assert variables_of(tmp_path, {
        UNIT: '[Service]\nExecStart=zope\nEnvironment=GONE=1\nEnvironmentFile=/etc/gone\n',
        UNIT + '.d/own.conf': 'Environment=\nEnvironment="A=one two" B=5%% \\\n  C=unit\n'
        'Environment="open\nEnvironmentFile=\nEnvironmentFile=-/etc/absent\n'
        'EnvironmentFile=/etc/default/zo*\n',
        'etc/gone': 'GONE=1\n',
        'etc/default/zope': '# D=comment\nC = a file \nE="x\\"\nF=y"\nG=\'$z\'\nH=a\\\nb\n',
    }) == {'A': 'one two', 'B': '5%', 'C': 'a file', 'E': 'x"\nF=y', 'G': '$z', 'H': 'ab'}


def test_of_supervisor(tmp_path: Path) -> None:
    assert variables_of(tmp_path, {
        'etc/supervisor/supervisord.conf': '[include]\nfiles = conf.d/*.conf\n'
        '[supervisord]\nenvironment = A=all,B="/first"\n',
        PROGRAM: '[program:zope]\ncommand = zope\nenvironment =\n  B="%(ENV_B)s:%(here)s",\n'
        "  C='x,y=5%%',D=%(program_name)s ; E=comment\n",
    }) == {'A': 'all', 'B': '/first:%s' % (tmp_path / PROGRAM).parent, 'C': 'x,y=5%', 'D': 'zope'}


def test_a_service_that_names_no_user(tmp_path: Path) -> None:
    pip_site(tmp_path, {
        'site/zeo.conf': '<zeo>\naddress 8100\n</zeo>\n<filestorage 1>\npath ROOT/Data.fs\n'
        '</filestorage>\n',
        'site/supervisord.conf': '[program:zope]\nenvironment = A=1\n'
        'command = runwsgi ROOT/site/instance/etc/zope.ini\n'})
    zope, = choose(tmp_path, user='nobody')[1].each
    assert zope.runner == zope.starter == Account('nobody', (), {'A': '1'})


def test_root_gets_neither_the_variables_nor_the_directory() -> None:
    need_root()
    for user, expected in ('nobody', '1 /usr\n'), ('root', '/\n'):
        assert Account(user, (), {'A': '1'}, '/usr').run('sh', '-c', 'echo $A $PWD').stdout == (
            expected)


def test_values_are_hidden() -> None:
    variables = {'DSN': 'postgres://zope:hunter22@db/x', 'KEY': 'a\\b\nc', 'N': '1'}
    text = '1: %r, hunter22, %s' % (variables['KEY'], variables['DSN'])
    assert hidden(text, variables) == "1: '$KEY', $DSN, $DSN"
