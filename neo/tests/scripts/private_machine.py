"""Runs a scenario as root of a machine of its own, with supervisor and an installed NEO.

It has private mounts, processes and loopback.  All that it writes or starts ends with it.
"""
import os
import subprocess
import sys
import sysconfig
from collections.abc import Callable
from importlib.metadata import entry_points
from pathlib import Path

from ..daemons import wait_for
from ..needs import CLUSTER, need, need_package, need_program, need_root

PACKAGE = Path(__file__).resolve().parents[2]
PRIVATE = '/etc', '/var/lib', '/var/log', '/var/cache', '/opt', '/usr/local'
HOME = Path('/opt/scenario')            # an empty directory for the scenario's files
BIN = '/opt/neo/bin'            # it has this checkout, so the installer downloads nothing
PROGRAMS = 'supervisord', 'supervisorctl', 'runzeo'
SUPERVISOR = '''\
[unix_http_server]
file = /run/supervisor.sock
[supervisord]
logfile = /run/supervisord.log
pidfile = /run/supervisord.pid
childlogdir = /run
[rpcinterface:supervisor]
supervisor.rpcinterface_factory = supervisor.rpcinterface:make_main_rpcinterface
[supervisorctl]
serverurl = unix:///run/supervisor.sock
[include]
files = /etc/supervisor/conf.d/*.conf
'''


def play(scenario: Callable[[], None], scratch: Path) -> None:
    need(CLUSTER)
    need_root()
    for program in 'unshare', 'ip':
        need_program(program)
    for package in 'supervisor', 'ZEO', 'cryptography', 'boto3':
        need_package(package)
    code = 'from %s import _boot; from %s import %s as scenario; _boot(%r); scenario()' % (
        __name__, scenario.__module__, scenario.__name__, str(scratch))
    subprocess.run(['unshare', '--mount', '--net', '--pid', '--kill-child', '--mount-proc',
                    'sh', '-c', '"$@"; exit', 'sh', sys.executable, '-c', code],
                   cwd=PACKAGE.parent, check=True, timeout=600)


def shell(command: str, status: int = 0) -> str:
    """Run a command without a terminal, and return its output."""
    done = subprocess.run(command, shell=True, text=True, stdin=subprocess.DEVNULL,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    print('$ %s\n%s' % (command, done.stdout), flush=True)
    assert done.returncode == status
    return done.stdout


def _boot(scratch: str) -> None:
    os.umask(0o022)
    os.environ['AWS_EC2_METADATA_DISABLED'] = 'true'
    os.environ['PATH'] = BIN + ':/usr/sbin:/usr/bin:/sbin:/bin'
    shell('ip link set lo up && mount -t tmpfs none %s' % scratch)
    for place in PRIVATE:
        own = scratch + place
        shell(f'mkdir -p {own}/upper {own}/work && mount -t overlay none {place}'
              f' -o lowerdir={place},upperdir={own}/upper,workdir={own}/work')
    _install()
    shell('mount -t tmpfs -o mode=755 none /run && rm -rf /etc/neo /etc/supervisor /var/lib/neo'
          ' && mkdir -p /etc/supervisor/conf.d /var/log/supervisor %s' % HOME)
    for name in 'PYTHONPATH', 'NEO_CTL_FILE':
        os.environ.pop(name, None)
    os.chdir(HOME)
    Path('/etc/supervisor/supervisord.conf').write_text(SUPERVISOR)
    shell('supervisord -c /etc/supervisor/supervisord.conf')
    wait_for(lambda: not subprocess.run(['supervisorctl', 'pid']).returncode, 'supervisor')


def _install() -> None:
    """Give all users an environment with this checkout, wherever that is."""
    environment = Path(BIN).parent
    shell('rm -rf %s' % environment)
    # The user neo may be unable to follow the links that lead to this Python, as those of pyenv.
    shell('%s -m venv --without-pip %s' % (Path(sys.executable).resolve(), environment))
    packages, = environment.glob('lib/*/site-packages')
    for source, target in ((PACKAGE, packages / 'neo'),
                           (sysconfig.get_path('purelib'), environment / 'others')):
        shell(f'mkdir {target} && mount --bind -o ro {source} {target}')
    (packages / 'others.pth').write_text('%s/others\n' % environment)
    for entry in entry_points(group='console_scripts'):
        if entry.name in PROGRAMS or entry.module.startswith('neo.'):
            script = Path(BIN, entry.name)
            script.write_text(f'#!{BIN}/python\nimport sys, {entry.module}\n'
                              f'sys.exit({entry.module}.{entry.attr}())\n')
            script.chmod(0o755)
