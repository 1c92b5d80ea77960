"""Connections with TLS: what is sent, and who is refused, with one line on each side."""
import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from datetime import datetime, timedelta, timezone
from pathlib import Path
from random import Random
from typing import Any

import pytest
from cryptography import x509
from cryptography.x509.oid import ExtensionOID

from neo.cluster.nodes import events
from neo.cluster.nodes.node import Node
from neo.cluster.nodes.roles import STORAGE
from neo.configuration.certificates import (CLIENT, NODE, authority, init, issue, new_key, pem,
                                            save, secret, signed)
from neo.protocol import limits
from neo.protocol.codec import encode
from neo.protocol.limits import MiB
from neo.protocol.packets import Load, Ping
from neo.protocol.types import NodeKind
from neo.protocol.versions import preamble
from neo.runtime.daemon.loop import Loop
from neo.runtime.security.protection import Protection, protection
from neo.runtime.security.secret import Secrets
from neo.runtime.security.tls import CertificateError, Certificates, Session
from neo.runtime.threads.threaded import ThreadedNode

from .peer import Peer, until
from .toys import Core, Echo, Records, Toy

NOW = datetime.now(timezone.utc)


@pytest.fixture(scope='module')
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Nodes of this machine, one of another host, a client; all of them of another authority too;
    and a client whose time is over."""
    folder = tmp_path_factory.mktemp('certificates')
    for name in 'ours', 'theirs':
        init(folder / name, 3650, False, NOW)
        issue(folder / name, 'node', NODE, [], 365, False, NOW)
        issue(folder / name, 'far', NODE, ['far.example'], 365, False, NOW)
        issue(folder / name, 'storage', STORAGE, [], 365, False, NOW)
        issue(folder / name, 'client', CLIENT, [], 365, False, NOW)
    init(folder / 'old', 3650, False, NOW - timedelta(100))
    for name in 'node', 'client':
        issue(folder / 'old', name, NODE, [], 10, False, NOW - timedelta(100))
    return folder


def files(folder: Path, name: str, ca: Path | None = None) -> Certificates:
    """Of `name`, with the authority of its folder or that of another one."""
    return Certificates(*map(str, (
        (ca or folder) / 'ca.crt', folder / (name + '.crt'), folder / (name + '.key'))))


@contextmanager
def running(node: Node, secured: Protection) -> Iterator[tuple[Any, Records]]:
    log = Records()
    loop = Loop(log, certificates=secured)
    address = loop.listen('127.0.0.1', 0)
    thread = threading.Thread(target=loop.run, args=[node], daemon=True)
    thread.start()
    try:
        yield address, log
    finally:
        loop.stop()
        thread.join(10)
        assert not thread.is_alive()


def test_packets_of_all_sizes(folder: Path) -> None:
    with running(Echo(), files(folder / 'ours', 'node')) as (address, _):
        core = Core(address)
        client = ThreadedNode(core, certificates=files(folder / 'ours', 'client'))
        try:
            for size in 0, 1, 300, 16_000, 17_000, 300_000, 9_000_000:
                answer = client.run(core.request, Load(size, 1)).result
                assert answer.data == b'x' * size
        finally:
            client.close()


class Once(Toy):
    """Connects, says something, and leaves when that has an end."""

    def __init__(self, address: Any) -> None:
        super().__init__()
        self.address = address
        self.end = ''

    def starting(self) -> None:
        self.connect(self.address)

    def step(self, now: float, event: Any) -> None:
        super().step(now, event)
        if type(event) is events.Connected:
            self.reply(event.connection, Ping(), 1)
        elif type(event) in (events.Closed, events.ConnectFailed, events.Received):
            self.end = getattr(event, 'reason', 'answered')
            self.exit(0)


@pytest.mark.parametrize('server, client, said, heard', [
    ('ours/node', 'ours/client', 'answered', None),
    ('ours/node', None, 'the other side uses TLS', 'the other side does not use TLS'),
    (None, 'ours/client', 'the other side does not use TLS', 'the other side uses TLS'),
    ('ours/node', 'secret', 'the other side uses certificates, but this side uses a secret',
     'the other side uses a secret, but this side uses certificates'),
    ('secret', 'ours/client', 'the other side uses a secret, but this side uses certificates',
     'the other side uses certificates, but this side uses a secret'),
    ('secret', None, 'the other side uses a secret', 'the other side has no secret'),
    (None, 'secret', 'the other side has no secret', 'the other side uses a secret'),
    ('ours/node', 'theirs/client', 'the other side\'s certificate was refused',
     'the other side refused the connection: unknown ca'),
    ('ours/node', 'theirs/client+ours', 'the other side refused the connection: unknown ca',
     'the other side\'s certificate was refused'),
    ('ours/far', 'ours/client', "not valid for '127.0.0.1'", 'the other side refused'),
    ('old/node', 'ours/client+old', 'certificate has expired', 'the other side refused'),
    ('ours/node+old', 'old/client+ours', 'certificate expired', 'certificate has expired')])
def test_who_is_refused(folder: Path, server: str | None, client: str | None, said: str,
                        heard: str | None) -> None:
    def of(text: str | None) -> Protection:
        if text is None:
            return None
        if text == 'secret':
            (folder / text).write_text('known to all of them')
            return Secrets(str(folder / text))
        (place, name), ca = text.partition('+')[0].split('/'), text.partition('+')[2]
        return files(folder / place, name, folder / ca if ca else None)

    echo = Echo()
    with running(echo, of(server)) as (address, log):
        node = Once(address)
        assert Loop(Records(), certificates=of(client)).run(node) == 0
        until(lambda: any(type(event) is events.Closed for event in echo.trace))
    assert said in node.end
    warnings = [message for _, message in log if 'a connection with 127.0.0.1:' in message]
    assert len(warnings) == (heard is not None) and (heard is None or heard in warnings[0])
    assert any(type(event) is events.Received for event in echo.trace) == (heard is None)


def test_a_handshake_that_does_not_go_on(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, 'WATCH_INTERVAL', .05)
    monkeypatch.setattr(limits, 'IDENTIFY_TIMEOUT', .1)
    hello = files(folder / 'ours', 'client').session('localhost').seal(b'')
    with running(Node(Random(1)), files(folder / 'ours', 'node')) as (address, log):
        with socket.create_connection(address, timeout=20) as sock:
            sock.sendall(hello[:len(hello) // 2])
            assert sock.recv(1) == b''
    assert [message for _, message in log if 'did not identify itself' in message]


def test_nothing_below_tls_1_3(folder: Path) -> None:
    """… though it has the right certificate."""
    ours = folder / 'ours'
    context = ssl.create_default_context(cafile=str(ours / 'ca.crt'))
    context.load_cert_chain(ours / 'client.crt', ours / 'client.key')
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    with running(Echo(), files(ours, 'node')) as (address, log):
        with socket.create_connection(address, timeout=20) as plain, pytest.raises(
                (ssl.SSLError, ConnectionError)):
            context.wrap_socket(plain, server_hostname='localhost')
        until(lambda: any('protocol' in message for _, message in log))


@pytest.mark.release
def test_who_is_refused_again_and_again(folder: Path) -> None:
    """… is in the log once a minute for each reason."""
    echo = Echo()
    with running(echo, files(folder / 'ours', 'node')) as (address, log):
        for place in 'theirs', 'theirs', None, None:
            assert Loop(Records(), certificates=place and files(folder / place, 'client')).run(
                Once(address)) == 0
        until(lambda: sum(type(event) is events.Closed for event in echo.trace) == 4)
    said = [message for _, message in log if 'a connection with' in message]
    assert len(said) == 2 and 'unknown ca' in said[0] and 'does not use TLS' in said[1]


def test_new_files_are_read(folder: Path, tmp_path: Path) -> None:
    """… when the next connection is made, and not while they are half-written."""
    def put(place: str) -> None:
        for name in 'ca.crt', 'node.crt', 'node.key':
            (tmp_path / name).write_bytes((folder / place / name).read_bytes())

    def end(address: Any) -> str:
        node = Once(address)
        assert Loop(Records(), certificates=files(folder / 'theirs', 'client')).run(node) == 0
        return node.end

    put('ours')
    with running(Echo(), files(tmp_path, 'node')) as (address, _):
        assert 'refused' in end(address)
        (tmp_path / 'node.key').write_bytes(b'')
        assert 'refused' in end(address)
        put('theirs')
        assert end(address) == 'answered'


@pytest.mark.long
def test_files_that_make_no_sense(folder: Path, tmp_path: Path) -> None:
    ours, theirs = folder / 'ours', folder / 'theirs'
    ca, cert, key = (str(ours / name) for name in ('ca.crt', 'node.crt', 'node.key'))
    assert protection(None, None, None) is protection('', '', '') is None
    for given, reason in [
            ((ca, cert, None), 'TLS needs all three of ca, cert and key'),
            ((ca, cert, str(tmp_path / 'no')), 'no: No such file or directory'),
            ((key, cert, key), 'is not a CA certificate'),
            ((ca, key, key), 'are not a certificate and its unencrypted key'),
            ((ca, cert, str(theirs / 'node.key')), 'node.key does not belong to')]:
        with pytest.raises(CertificateError, match=reason):
            protection(*given)


def test_a_start_between_the_writes_of_certificate_and_key(folder: Path, tmp_path: Path) -> None:
    for name in 'ca.crt', 'node.crt':
        (tmp_path / name).write_bytes((folder / 'ours' / name).read_bytes())
    (tmp_path / 'node.key').write_bytes((folder / 'theirs' / 'node.key').read_bytes())
    draft = tmp_path / 'draft'
    draft.write_bytes((folder / 'ours' / 'node.key').read_bytes())
    writer = threading.Timer(.1, draft.replace, [tmp_path / 'node.key'])
    writer.start()
    assert files(tmp_path, 'node')
    writer.join()


def test_who_says_goodbye(folder: Path) -> None:
    """… as other programs do, such as `openssl s_client`: what it has said before counts."""
    context = ssl.create_default_context(cafile=folder / 'ours' / 'ca.crt')
    context.load_cert_chain(folder / 'ours' / 'client.crt', folder / 'ours' / 'client.key')
    echo = Echo()
    with running(echo, files(folder / 'ours', 'node')) as (address, _):
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls = context.wrap_bio(incoming, outgoing, server_hostname=address[0])
        with socket.create_connection(address, 10) as sock:
            while True:
                with suppress(ssl.SSLWantReadError):
                    tls.do_handshake()
                    break
                sock.sendall(outgoing.read())
                incoming.write(sock.recv(1 << 16))
            tls.write(preamble() + encode(Ping(), 1) + encode(Ping(), 2))
            with suppress(ssl.SSLWantReadError):
                tls.unwrap()
            sock.sendall(outgoing.read())
            while sock.recv(1 << 16):
                pass
        until(lambda: any(type(event) is events.Closed for event in echo.trace))
        assert [event.request_id for event in echo.trace if type(event) is events.Received] == [
            1, 2]


def together(client: Session, server: Session) -> None:
    """Have them shake hands."""
    up, down = client.seal(b'hello'), b''
    while up or down:
        _, down = server.open(up)
        _, up = client.open(down) if down else (b'', b'')


def test_hosts(folder: Path, tmp_path: Path) -> None:
    """The name of a certificate is not the name of a host."""
    init(tmp_path, 10, False, NOW)
    issue(tmp_path, 'db1', NODE, ['fe80::1', 'db2'], 10, False, NOW)
    issue(tmp_path, 'db3', NODE, ['10.0.0.5'], 10, False, NOW)
    for name, host, right in [
            ('db1', 'fe80::1', True), ('db1', 'fe80::1%eth0', True), ('db1', 'DB2', True),
            ('db1', 'db1', False), ('db3', 'db3', False), ('db3', '10.0.0.5', True)]:
        secured = files(tmp_path, name)
        client = secured.session(host)
        together(client, secured.session(None))
        assert (client.fault is None) is right, (name, host, client.fault)


def test_a_certificate_that_can_not_be_read(folder: Path, tmp_path: Path) -> None:
    """Its authority has taken a mail address in Latin-1 as it was."""
    signer, key = authority(folder / 'ours'), new_key()
    names = x509.UnrecognizedExtension(
        ExtensionOID.SUBJECT_ALTERNATIVE_NAME, b'\x30\x0a\x81\x08j\xf6rg@neo')
    made = signed(signer.certificate.subject, signer.key, x509.Name([]), key, NOW,
                  NOW + timedelta(1), [(names, False)])
    save({tmp_path / 'odd.crt': pem(made), tmp_path / 'odd.key': secret(key)}, False)
    client = files(tmp_path, 'odd', folder / 'ours').session('localhost')
    server = files(folder / 'ours', 'node').session(None)
    together(client, server)
    assert server.role is None and server.fault is not None
    assert "cannot read the other side's certificate" in server.fault


class News(Echo):
    """Tells everybody the same, when somebody asks."""

    def received(self, connection: int, packet: Any, request_id: int) -> None:
        news = Load.Answer(1, 1, None, 0, b'c' * 16, bytes(8 * MiB), None)
        for number in self.connections():
            self.reply(number, news)


@pytest.mark.release
def test_what_goes_to_many_is_in_memory_once(
        folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, 'OUTPUT_TOTAL', 64 * MiB)
    ours, node = folder / 'ours', News()
    context = ssl.create_default_context(cafile=str(ours / 'ca.crt'))
    context.load_cert_chain(ours / 'client.crt', ours / 'client.key')
    with running(node, files(ours, 'node')) as (address, _), ExitStack() as stack:
        peers = [stack.enter_context(Peer(address, greet=False)) for _ in range(12)]
        for peer in peers:
            peer.socket = context.wrap_socket(peer.socket, server_hostname='localhost')
            peer.socket.sendall(preamble())
        until(lambda: len(node.connections()) == len(peers))
        peers[0].send(Ping(), 1)
        for peer in peers:
            assert len(next(peer.packets())[0].data) == 8 * MiB
        assert not any(type(event) is events.Closed for event in node.trace)


def test_a_host_that_is_cut_short(folder: Path) -> None:
    """The system would look up what is before the zero."""
    with running(Echo(), files(folder / 'ours', 'node')) as (address, _):
        node = Once((address[0] + '\0', address[1]))
        log = Records()
        assert Loop(log, certificates=files(folder / 'ours', 'client')).run(node) == 0, log
    assert 'null' in node.end


def test_what_others_will_refuse(folder: Path) -> None:
    def warning(name: str, host: str, ca: str, kind: NodeKind = NodeKind.MASTER) -> str | None:
        place, name = name.split('/')
        return files(folder / place, name, folder / ca).warning(host, kind)

    for host in 'localhost', '127.0.0.1', '::1', '0.0.0.0':
        assert warning('ours/node', host, 'ours') is None
        assert warning('ours/storage', host, 'ours', NodeKind.STORAGE) is None
        assert 'this is that of a storage' in str(warning('ours/storage', host, 'ours'))
    for name, host, ca, reason in [
            ('ours/far', '127.0.0.1', 'ours', "not valid for '127.0.0.1'"),
            ('ours/node', 'localhost', 'theirs', 'unable to get local issuer'),
            ('ours/client', 'localhost', 'ours', 'purpose'),
            ('old/node', 'localhost', 'old', 'certificate has expired')]:
        said = warning(name, host, ca)
        assert said and said.startswith('other nodes will reject ') and reason in said


def test_new_files_of_no_use_are_told(folder: Path, tmp_path: Path) -> None:
    """… once, and the former ones are used."""
    for name in 'ca.crt', 'node.crt', 'node.key':
        (tmp_path / name).write_bytes((folder / 'ours' / name).read_bytes())
    with running(Echo(), files(tmp_path, 'node')) as (address, log):
        (tmp_path / 'node.key').write_bytes((folder / 'theirs' / 'node.key').read_bytes())
        for _ in range(2):
            node = Once(address)
            assert Loop(Records(), certificates=files(folder / 'ours', 'client')).run(node) == 0
            assert node.end == 'answered'
        assert [message for _, message in log] == [
            'cannot load the new certificate: %s/node.key does not belong to %s/node.crt' % (
                tmp_path, tmp_path)]
