"""Who can reach the nodes of a neoserver, and the server itself."""
import os
import socket
from contextlib import ExitStack

import pytest

from ...configuration.conf_syntax import UsageError
from ...configuration.options import ADMIN, MASTER, STORAGE
from ...local import control
from ...scripts.server_processes import parser
from ...server import settings
from ...server.supervision.requests import Listener
from ..daemons import wait_for
from ..needs import need_root

NOBODY = 65534


def read(directory, *words):
    given = ['--dir', str(directory / 'volume'), '-c', 'main', '-b', '0.0.0.0:10100', *words]
    return settings.read(parser().parse_args(given))[0]


def test_a_loopback_name_does_not_protect_other_addresses(tmp_path):
    with pytest.raises(UsageError, match='anyone who reaches 0.0.0.0'):
        read(tmp_path, '--advertise', '127.0.0.1')


def test_each_node_gets_the_secret(tmp_path):
    secret = tmp_path / 'secret'
    secret.write_text('0123456789abcdef')
    found = read(tmp_path, '--advertise', 'db', '--secret-file', str(secret))
    for daemon in MASTER, STORAGE, ADMIN:
        assert '--secret-file=%s' % secret in found.arguments(daemon)
        assert '--insecure' not in found.arguments(daemon)


def test_other_users_may_only_check_the_health(tmp_path):
    need_root()
    listener = Listener(str(tmp_path))
    address = control.address_of(str(tmp_path))
    with ExitStack() as stack:
        stack.callback(lambda: [end.close() for end in listener.sockets])
        caller = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET))
        os.seteuid(NOBODY)
        try:
            caller.connect(address)
        finally:
            os.seteuid(control.ROOT)
        for request in control.DESCRIBE, control.SET_ASIDE, control.ACCEPT:
            control.send(caller, {'request': request})
            assert not list(listener.requests())
            assert 'as root' in control.receive(caller)['error']
        control.send(caller, {'request': control.HEALTH})
        assert [request for _, request in listener.requests()] == [control.HEALTH]


@pytest.mark.release
def test_with_tls_a_certificate_for_the_advertised_name_suffices(new_server, backup, tmp_path):
    folder = tmp_path / 'certificates'
    server = new_server('volume', BACKUP=backup, ADVERTISE='db.invalid')
    server.variables['BIND'] = '0.0.0.0:%d' % server.port
    server.ctl('cert', 'init', '--dir', folder)
    server.ctl('cert', 'node', 'db', '--host', 'db.invalid', '--dir', folder)
    server.variables.update(CA=folder / 'ca.crt', CERT=folder / 'db.crt', KEY=folder / 'db.key')
    server.start().wait_status('OK', 15)


@pytest.mark.release
@pytest.mark.parametrize('stage', ['accept', 'connect'])
def test_a_server_and_its_backup_work_while_it_has_a_secret_and_a_certificate(
        new_server, backup, tmp_path, stage):
    folder = tmp_path / 'certificates'
    server = new_server('volume', BACKUP=backup)
    server.ctl('cert', 'init', '--dir', folder)
    server.ctl('cert', 'node', 'db', '--host', server.host, '--dir', folder)
    (tmp_path / 'secret').write_text('0123456789abcdef')
    server.variables.update(CA=folder / 'ca.crt', CERT=folder / 'db.crt', KEY=folder / 'db.key',
                            SECRET_FILE=tmp_path / 'secret', TLS=stage)
    server.start().wait_status('WARNING: peers without a certificate can still connect', 30)
    wait_for(lambda: 'backup' not in server.ctl('print', 'summary', '--check', status=None),
             'the first backup', interval=.3)
