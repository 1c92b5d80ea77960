"""A host with its own /etc, /run and /var and a real supervisor, for `neoctl install`."""
import os
import signal
import sys
from functools import partial
from pathlib import Path
from tempfile import mkdtemp

from ...local.process import Process
from ..daemons import wait_for
from ..network import RESOLVER, ROOT, Host

TIMEOUT = 120.0                 # seconds: an installation starts many interpreters
FILES = {
    **RESOLVER,
    '/etc/passwd': 'root:x:0:0::/:/bin/sh\nneo:x:0:0::/:/bin/sh\n',     # it can read any checkout
    '/etc/group': 'root:x:0:\nneo:x:0:\n',
    '/etc/supervisord.conf': '''
[unix_http_server]
file = /run/socket
[supervisord]
childlogdir = /var/log
[rpcinterface:supervisor]
supervisor.rpcinterface_factory = supervisor.rpcinterface:make_main_rpcinterface
[supervisorctl]
serverurl = unix:///run/socket
[include]
files = /etc/supervisor/conf.d/*.conf
'''}


class Machine:

    def __init__(self, host: Host, directory: Path) -> None:
        self.host = host.host
        self.root = directory / host.name
        for name in 'etc/supervisor/conf.d', 'run', 'var/log':
            (self.root / name).mkdir(parents=True)
        for name, text in FILES.items():
            (self.root / name.lstrip('/')).write_text(text)
        self._spawn = partial(
            host.spawn, files={'/' + name: str(self.root / name) for name in ('etc', 'run', 'var')},
            environment={'PATH': '%s/bin:%s' % (sys.prefix, os.defpath), 'PYTHONPATH': str(ROOT)})
        self._supervisor = self.start('supervisor.supervisord', '-n', '-c', '/etc/supervisord.conf')
        wait_for((self.root / 'run/socket').exists, 'supervisor listens')

    def start(self, module: str, *arguments: object) -> Process:
        process = Process('command', module, arguments, mkdtemp(dir=self.root), self._spawn)
        process.start()
        return process

    def neoctl(self, *arguments: object, status: int = 0) -> str:
        process = self.start('neo.scripts.neoctl', *arguments)
        assert process.wait(TIMEOUT) == status, process.log()
        return str(process.log())

    def close(self) -> None:
        self._supervisor.signal(signal.SIGTERM)         # it stops the nodes first
        self._supervisor.wait()
