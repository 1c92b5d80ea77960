"""`neoctl replace-zeo` on a machine with supervisor and ZEO, for sites that mislead it."""
import os
import pty
import re
import shlex
import struct
import subprocess
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
import ZODB

from ..daemons import wait_for
from .private_machine import BIN, HOME, play, shell

PYTHON = BIN + '/python'
MOVE = 'neoctl replace-zeo %%s --backup %s/backup --python %s' % (HOME, PYTHON)
ZOPE_CONF = ('<zodb_db main>\n<zeoclient>\nserver 127.0.0.1:%d\n</zeoclient>\nmount-point /\n'
             '</zodb_db>\n')
ZEO_CONF = '<zeo>\naddress 127.0.0.1:%d\n</zeo>\n<filestorage 1>\npath %s\n</filestorage>\n'
PROGRAMS = '''\
[program:zeo]
command = {bin}/runzeo -C {home}/real.conf
'''
# Opens the storage of a zope.conf.
READ = '''
import re, sys, ZODB.config
section = re.search("main>(.*)mount-point", open(sys.argv[1]).read(), re.S)[1]
db = ZODB.DB(ZODB.config.storageFromString(section))
with db.transaction() as connection:
    print(connection.root.text)
    connection.root.edit = True
db.close()
'''
# user::rw- user:1:r-- group::--- mask::r-- other::---, in the kernel's format
ACL = struct.pack('<I' + 'HHi' * 5, 2, 1, 6, -1, 2, 4, 1, 4, 0, -1, 16, 4, -1, 32, 0, -1)
TRIAL = '''
from neo.setup.zope_trial import Account, why_not_switched
print(why_not_switched(%r, 'main', (Account('nobody'), %r)))
'''


def write(path: str, text: str) -> None:
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(text)


def database(path: str, text: str) -> None:
    with closing(ZODB.DB(path)) as db, db.transaction() as connection:
        connection.root.text = text


def simple_site(name: str, port: int) -> None:
    write(name + '/instance/etc/zope.conf', ZOPE_CONF % port)
    write(name + '/zeo.conf', ZEO_CONF % (port, HOME / name / 'Data.fs'))
    database(name + '/Data.fs', name)


def start_zope(output: str, conf: str, user: str) -> str:
    """Run the line for Zope's service, and return the text that its zope.conf then leads to."""
    line, = re.findall(r'(?m)^command = (.*)', output)
    line = line.replace('COMMAND', '%s %s/read.py %s' % (PYTHON, HOME, conf))
    write('read.py', READ)
    return shell('runuser -u %s -- %s' % (user, line)).splitlines()[-1]


def a_deployed_site() -> None:
    """One user builds each release, and another runs it.  The release's zeo.conf is abandoned."""
    shell('useradd builder && useradd runner')
    for release in '1', '2':
        simple_site('site/releases/' + release, 8100)
    shell('ln -s releases/1 site/current && chown -R builder: site')
    database('Data.fs', 'in use')
    write('real.conf', ZEO_CONF % (8100, HOME / 'Data.fs'))
    write('/etc/supervisor/conf.d/site.conf', PROGRAMS.format(bin=BIN, home=HOME))
    shell('supervisorctl update')
    wait_for(lambda: b'RUNNING' in subprocess.run(['supervisorctl', 'status', 'zeo'],
                                                  capture_output=True).stdout, 'ZEO')
    assert 'but has not opened' in shell(MOVE % 'site/current' + ' --user runner -y', 1)
    move = MOVE % 'site/current' + ' --user runner --zeo-conf real.conf'
    assert 'Do not switch yet' in shell(move, 1)
    shell('supervisorctl stop zeo')

    shell('chmod o-x /etc/neo/clients')
    output = shell(move, 1)
    assert 'the user runner cannot connect' in output and '+ neomigrate' not in output
    shell('chmod o+x /etc/neo/clients')

    conf = 'site/current/instance/etc/zope.conf'
    shell('chmod o-r ' + conf)
    assert 'the user runner cannot switch' in shell(move, 1)
    shell('chmod o+r ' + conf)

    output = shell(move)
    assert os.listdir(Path(conf).parent) == ['zope.conf']
    assert Path(conf).read_text() == ZOPE_CONF % 8100
    by_hand, = re.findall(r'(?m)^runuser -u builder .*', output)
    shell(by_hand)
    assert start_zope(output, conf, 'runner') == 'in use'

    # The next release belongs to Zope's user, but not to a group of that user.
    shell('ln -sfn releases/2 site/current && chown -R runner site/releases/2')
    assert start_zope(output, conf, 'runner') == 'in use'


def on_a_terminal(command: str, answer: str) -> tuple[int, str]:
    own, terminal = pty.openpty()
    with open(own, 'r+b', buffering=0) as keyboard, open(terminal) as _:
        keyboard.write(answer.encode() + b'\n')
        done = subprocess.run(command, shell=True, stdin=terminal, stdout=terminal, stderr=terminal)
        return done.returncode, keyboard.read(1 << 16).decode()


def two_sites() -> None:
    """No service runs them, and root owns their files."""
    simple_site('first', 8100)
    simple_site('second', 8200)
    move = MOVE % 'first' + ' --user nobody'
    status, output = on_a_terminal(move, 'no')
    assert status == 1 and 'first/Data.fs (last commit: 20' in output, output
    assert not os.path.exists('/etc/neo') and not os.path.exists('neo-cluster')

    assert '--zeo-conf' in shell(move, 1)
    status, output = on_a_terminal(move, 'yes')
    assert status == 0, output
    output = shell(move + ' -y')
    simple_site('twin', 8300)
    shell('cp first/Data.fs twin/')
    assert 'so it cannot take' in shell(MOVE % 'twin' + ' --user nobody', 1)
    by_hand, = re.findall(r'(?m)^%s (?:-I )?-m .*' % PYTHON, output)
    shell(by_hand)
    assert start_zope(output, 'first/instance/etc/zope.conf', 'nobody') == 'first'

    second = MOVE % 'second' + ' --user daemon'
    assert 'holds the site %s/first,' % HOME in shell(second, 1)
    output = shell(second.replace('/backup', '/other'), 1)
    assert 'the data of %s/first/Data.fs' % HOME in output and '+ neo' not in output
    advice, = re.findall('`(neoserver .*?)`', output)
    advice = advice.replace('DIR', 'second/neo').replace('BACKUP', 'second/backup')
    os.mkdir('second/backup')
    with subprocess.Popen(shlex.split(advice)) as server:
        try:
            shell('neomigrate -s second/Data.fs -d 127.0.0.1:10100 -c second')
        finally:
            server.terminate()


def a_site_with_its_own_python() -> None:
    """Its user can change the interpreter, so root must not run that."""
    simple_site('site', 8100)
    python = '%s/site/bin/python' % HOME
    write(python, '#!/bin/sh\nid -un >>%s/site/users\nexec %s "$@"\n' % (HOME, PYTHON))
    shell('useradd plone && touch site/users && chmod +x site/bin/python && chown -R plone: site')
    move = (MOVE % 'site' + ' -y').replace(PYTHON, python)
    output = shell(move)
    assert 'must run as the user plone' in output
    assert set(Path('site/users').read_text().split()) == {'plone'}


def unusual_file_systems() -> None:
    simple_site('site', 8100)
    etc = 'site/instance/etc'
    conf = '%s/%s/zope.conf' % (HOME, etc)
    shell(f'chown nobody {conf} && chmod 777 {etc}')
    # Without these capabilities, fs.protected_hardlinks refuses a link even to root.
    write('trial.py', TRIAL % (conf, PYTHON))
    assert shell('setpriv --bounding-set -fowner,-dac_override python trial.py') == 'None\n'

    # Only the ACL lets another user read the file, who cannot replace it for its owner.
    os.setxattr(conf, 'system.posix_acl_access', ACL)
    write('trial.py', (TRIAL % (conf, PYTHON)).replace('nobody', 'daemon'))
    assert 'cannot write' in shell('python trial.py')

    move = MOVE % 'site' + ' --user nobody -y'
    for mounted, option, reason in (conf, 'rw', 'mount point'), (etc, 'ro', 'Read-only'):
        shell(f'mount --bind -o {option} {mounted} {mounted}')
        output = shell(move)
        assert reason in output.partition('has all data')[2]
        assert os.listdir(etc) == ['zope.conf']
        shell('umount ' + mounted)

    line, = re.findall('`(%include .*?)`', output)
    write(conf, re.sub('(?s)<zeoclient>.*</zeoclient>', line, ZOPE_CONF))
    shell(f'mount --bind -o ro {conf} {conf}')
    assert start_zope(output, conf, 'nobody') == 'site'


@pytest.mark.release
@pytest.mark.timeout(660)       # beyond the limit of `play`: a busy machine needs five minutes
@pytest.mark.parametrize('scenario', [a_deployed_site, two_sites, a_site_with_its_own_python,
                                      unusual_file_systems])
def test_moves(scenario: Callable[[], None], tmp_path: Path) -> None:
    play(scenario, tmp_path)
