"""TLS with a secret as its pre-shared key, and the greetings that lead to it."""
import gc
import hmac
import os
import socket
import ssl
import subprocess
import sys
import weakref
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from neo.configuration.certificates import CLIENT, NODE, init, issue
from neo.protocol.codec import encode
from neo.protocol.packets import Ping
from neo.protocol.versions import HELLO, preamble
from neo.runtime.security import greeting, handshake_2_9, psk, tls
from neo.runtime.security.greeting import GREETING, NONCE
from neo.runtime.security.protection import protection
from neo.runtime.security.secret import SecretError

from ..counting import calls_of
from ..forkserver import ROOT
from ..needs import need_package
from .sessions import caller, listener, talk

SECRET = 'correct horse battery'
KNOWN = {'node': [SECRET.encode()]}
ALL = 'node: of the nodes only\nclient: of all applications\nread-only client: of all the reports\n'
GREETED, SILENCE = (b'hello you', b'hello you'), (b'', b'')
KEY_SHARE, PRE_SHARED_KEY = 51, 41      # extensions of TLS


@pytest.fixture(scope='module')
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp('certificates')
    now = datetime.now(UTC)
    init(folder, 3650, False, now)
    issue(folder, 'node', NODE, ['neo', 'localhost'], 365, False, now)
    issue(folder, 'client', CLIENT, [], 365, False, now)
    return folder


def files(folder: Path, name: str) -> dict[str, Any]:
    return {'ca': str(folder / 'ca.crt'), 'cert': str(folder / (name + '.crt')),
            'key': str(folder / (name + '.key'))}


@pytest.mark.parametrize('size', [1, 7, 10_000])
def test_both_know_the_secret(tmp_path: Path, size: int) -> None:
    one, other = caller(tmp_path, SECRET), listener(tmp_path, SECRET)
    assert not any([one.seals, one.is_encrypted, one.role, one.certificate, one.certificate_id])
    assert talk(one, other, size) == GREETED
    assert one.seals and other.seals
    assert (one.role, other.role) == ('node', 'node')
    assert one.is_encrypted and other.is_encrypted
    assert other.open(one.seal(b'more')) == (b'more', b'')


def test_the_wire_shows_the_role_but_no_secret_and_no_data(tmp_path: Path) -> None:
    wire: list[bytes] = []
    assert talk(caller(tmp_path, 'client: of all applications'), listener(tmp_path, ALL),
                wire=wire) == GREETED
    seen = b''.join(wire)
    assert b'client:' in seen
    key = psk.key_of('client', b'of all applications')
    for hidden in b'hello', b'of all', key[:8], key[:8].hex().encode():
        assert hidden not in seen


def test_changed_data_is_refused(tmp_path: Path) -> None:
    one, other = caller(tmp_path, SECRET), listener(tmp_path, SECRET)
    talk(one, other)
    sealed = bytearray(one.seal(b'more'))
    sealed[6] ^= 1
    assert other.open(sealed)[0] == b''
    assert other.fault is not None


def test_each_connection_exchanges_keys_and_gets_no_ticket() -> None:
    one, other = psk.Caller('node', SECRET.encode()), psk.Listener(KNOWN)
    server_hello = other.open(one.seal(b''))[1]
    assert {KEY_SHARE, PRE_SHARED_KEY} <= extensions_of(server_hello)
    finished = one.open(server_hello)[1]
    assert other.open(finished) == (b'', b'')           # a ticket would be sent now
    assert other.role == 'node'


def extensions_of(server_hello: bytes) -> set[int]:
    """Parse the record as in RFC 8446, 4.1.3."""
    end = 5 + int.from_bytes(server_hello[3:5])
    session_id = 5 + 4 + 2 + 32
    position = session_id + 1 + server_hello[session_id] + 2 + 1 + 2
    found = set()
    while position < end:
        found.add(int.from_bytes(server_hello[position:position + 2]))
        position += 4 + int.from_bytes(server_hello[position + 2:position + 4])
    return found


@pytest.mark.parametrize('ours, role', [
    ('client: of all applications', 'client'),
    ('read-only client: of all the reports', 'read-only client'),
    (ALL, 'node')])
def test_the_secret_decides_the_role(tmp_path: Path, ours: str, role: str) -> None:
    one, other = caller(tmp_path, ours), listener(tmp_path, ALL)
    assert talk(one, other) == GREETED
    assert (one.role, other.role) == ('node', role)


@pytest.mark.parametrize('ours, theirs', [
    ('another secret of ours', SECRET),
    ('client: ' + SECRET, SECRET),
    ('node: of all applications', ALL),                 # an application claims to be a node
    (ALL, 'client: of all applications'),               # or listens where a node calls
    (ALL, 'node: of all applications'),
    ('client: of this application', 'client: of another application')])
def test_different_secrets(tmp_path: Path, ours: str, theirs: str) -> None:
    one, other = caller(tmp_path, ours), listener(tmp_path, theirs)
    assert talk(one, other) == SILENCE
    assert one.fault == other.fault == 'the other side has a different secret'
    assert one.role is other.role is None


@pytest.mark.parametrize('ours', ['the one of last year', 'the one of this year'])
def test_two_secrets_are_valid_during_a_rotation(tmp_path: Path, ours: str) -> None:
    both = 'the one of this year\nthe one of last year'
    assert talk(caller(tmp_path, ours), listener(tmp_path, both)) == GREETED


def test_a_caller_uses_the_first_of_two_secrets(tmp_path: Path) -> None:
    """The second one has not reached all nodes yet."""
    one = caller(tmp_path, SECRET + '\nthe one of next year')
    assert talk(one, listener(tmp_path, SECRET)) == GREETED


@pytest.mark.parametrize('name', ['ca', 'node'], ids=['self-signed', 'for that name'])
def test_a_caller_refuses_a_listener_that_shows_a_certificate(certificates: Path,
                                                              name: str) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificates / (name + '.crt'), certificates / (name + '.key'))
    one = psk.Caller('node', SECRET.encode())
    assert talk(one, tls.Session(context, None)) == SILENCE
    assert (one.role, one.fault) == (None, psk.WITHOUT_KEY)


@pytest.mark.parametrize('key', [None, b'not the key of that identity'])
def test_a_listener_refuses_a_caller_without_the_key(key: bytes | None) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    if key is not None:
        identity = psk.identity_of('node', SECRET.encode())
        context.set_psk_client_callback(lambda hint: (identity, key))
    other = psk.Listener(KNOWN)
    assert talk(tls.Session(context, 'neo'), other) == SILENCE
    assert (other.role, other.fault) == (None, psk.WITHOUT_KEY if key else psk.DIFFERENT)


def test_a_caller_does_not_blame_the_secret_for_a_damaged_answer() -> None:
    one = psk.Caller('node', SECRET.encode())
    one.seal(b'')
    one.open(b'not a record of TLS')
    assert str(one.fault).startswith('TLS: ')


def test_a_caller_cannot_change_its_identity_within_a_handshake() -> None:
    choice = psk.KeyChoice({'node': [b'of nodes'], 'client': [b'of clients']})
    assert choice('unknown') == b''
    assert choice(psk.identity_of('client', b'of clients')) == psk.key_of('client', b'of clients')
    assert choice(psk.identity_of('node', b'of nodes')) == b''
    assert choice.role == 'client'


def test_a_recorded_connection_cannot_be_replayed(tmp_path: Path) -> None:
    wire: list[bytes] = []
    talk(caller(tmp_path, SECRET), listener(tmp_path, SECRET), wire=wire)
    other = listener(tmp_path, SECRET)
    assert [other.open(piece)[0] for piece in wire[::2]] == [b''] * 3
    assert other.role is None and other.fault is not None


def test_a_caller_does_not_accept_its_own_bytes(tmp_path: Path) -> None:
    one = caller(tmp_path, SECRET)
    sent = one.seal(b'hello')
    while sent:
        opened, sent = one.open(sent)
        assert not opened
    assert one.role is None and one.fault is not None


@pytest.mark.parametrize('sent, fault', [
    (preamble(), 'the other side has no secret'),
    (b'\x16\x03\x01', 'the other side uses certificates, but this side uses a secret'),
    (b'GET / HTTP/1.1', 'the other side does not authenticate with a secret')])
def test_other_protocols(tmp_path: Path, sent: bytes, fault: str) -> None:
    side = listener(tmp_path, SECRET)
    assert side.open(sent)[1].startswith(HELLO)
    assert side.fault == fault
    assert side.open(caller(tmp_path, SECRET).seal(b'')) == SILENCE


def test_a_session_is_freed_without_the_cycle_collector() -> None:
    sides = [psk.Caller('node', SECRET.encode()), psk.Listener(KNOWN)]
    talk(*sides)
    references = [weakref.ref(side) for side in sides]
    gc.disable()
    try:
        del sides
        assert [reference() for reference in references] == [None, None]
    finally:
        gc.enable()


# -- the handshake of NEO 2.9 ---------------------------------------------------------------------
def greeted_by_2_9(side: Any, role: str | None, secret: str = SECRET) -> tuple[Any, bytes]:
    """Exchange the greetings with NEO 2.9.  Return its session, and what `side` has sent since."""
    nonce = os.urandom(NONCE)
    sent = side.seal(b'') + side.open(HELLO + nonce)[1]
    known = {'node': [secret.encode()]}
    return handshake_2_9.Session(known, role, nonce, sent[len(HELLO):GREETING]), sent[GREETING:]


def test_a_caller_of_2_9_is_reported_as_unencrypted(tmp_path: Path) -> None:
    other = listener(tmp_path, SECRET)
    old, _ = greeted_by_2_9(other, 'node')
    assert talk(old, other, 5) == GREETED
    assert other.role == 'node' and not other.is_encrypted and not other.seals


def test_a_listener_of_2_9_is_reported_as_unencrypted(tmp_path: Path) -> None:
    one = caller(tmp_path, SECRET)
    old, proof = greeted_by_2_9(one, None)
    one.open(old.open(proof)[1])
    assert talk(one, old) == GREETED
    assert one.role == 'node' and not one.is_encrypted


def test_a_caller_of_2_9_may_prove_the_byte_order_mark_of_its_file(tmp_path: Path) -> None:
    other = listener(tmp_path, SECRET)
    old, _ = greeted_by_2_9(other, 'node', '\ufeff' + SECRET)
    assert talk(old, other) == GREETED


def test_a_node_does_not_take_a_clients_secret_from_a_listener_of_2_9(tmp_path: Path) -> None:
    one = caller(tmp_path, ALL)
    theirs = os.urandom(NONCE)
    ours = one.seal(b'hello')[len(HELLO):]
    one.open(HELLO + theirs)
    digest = hmac.digest(b'of all applications', b'calledclient' + theirs + ours, 'sha256')
    assert one.open(bytes([handshake_2_9.ROLES.index('client')]) + digest + b'data')[0] == b''
    assert one.role is None


def test_a_recorded_caller_of_2_9_cannot_be_replayed(tmp_path: Path) -> None:
    first, second = listener(tmp_path, SECRET), listener(tmp_path, SECRET)
    nonce = os.urandom(NONCE)
    answer = first.open(HELLO + nonce)[1]
    recorded = handshake_2_9.Session(KNOWN, 'node', nonce, answer[len(HELLO):]).seal(b'')
    first.open(recorded)
    second.open(HELLO + nonce + recorded)
    assert (first.role, second.role) == ('node', None)


def test_the_node_learns_of_a_caller_of_2_9(tmp_path: Path) -> None:
    other = listener(tmp_path, SECRET)
    old, _ = greeted_by_2_9(other, 'node')
    near, far = socket.socketpair()
    with near, far:
        connection = tls.Secured(7, near, other)
        connection.received(old.seal(b''))
        _, certified = connection.happened(0)[0][0]
    assert certified.role == 'node' and certified.has_old_handshake


def test_an_established_connection_bypasses_the_greeting(tmp_path: Path) -> None:
    one, other = caller(tmp_path, SECRET), listener(tmp_path, SECRET)
    talk(one, other)
    near, far = socket.socketpair()
    with near, far:
        connection = tls.Secured(7, near, other)
        connection.received(one.seal(preamble()))
        _, certified = connection.happened(0)[0][0]
        assert not certified.has_old_handshake
        with calls_of(greeting.Session.open) as calls:
            assert connection.received(one.seal(encode(Ping(), 5))) == (Ping(), 5)
    assert not calls


def test_a_caller_of_2_9_with_an_unknown_role(tmp_path: Path) -> None:
    other = listener(tmp_path, SECRET)
    greeted_by_2_9(other, 'node')
    other.open(bytes([len(handshake_2_9.ROLES)]) + bytes(handshake_2_9.DIGEST))
    assert other.fault == 'the other side has a different secret'


def test_a_refusal_of_2_9_gets_no_answer(tmp_path: Path) -> None:
    one = caller(tmp_path, SECRET)
    old, proof = greeted_by_2_9(one, None, 'another secret of ours')
    assert one.open(old.open(proof)[1]) == SILENCE
    assert one.fault == psk.DIFFERENT


def test_a_caller_of_2_9_gets_one_attempt(tmp_path: Path) -> None:
    other = listener(tmp_path, SECRET)
    old, _ = greeted_by_2_9(other, 'node', 'another secret of ours')
    assert talk(old, other) == SILENCE
    assert old.fault == other.fault == 'the other side has a different secret'
    assert other.open(bytes(100)) == SILENCE


@pytest.mark.parametrize('changed', ['caller', 'listener', 'caller listener'])
def test_two_sides_of_this_release_never_fall_back(tmp_path: Path, changed: str) -> None:
    """Somebody between them makes a greeting look like that of NEO 2.9."""
    def passed_on(greeting: bytes, sender: str) -> bytes:
        return HELLO + os.urandom(NONCE) if sender in changed else greeting

    one, other = caller(tmp_path, SECRET), listener(tmp_path, SECRET)
    _, answer = other.open(passed_on(one.seal(b'hello'), 'caller'))
    _, sent = one.open(passed_on(answer, 'listener'))
    while sent:
        opened, answer = other.open(sent)
        assert not opened
        opened, sent = one.open(answer)
        assert not opened
    assert one.role is other.role is None
    assert one.fault or other.fault


# -- both a secret and certificates ---------------------------------------------------------------
@pytest.mark.parametrize('stage', ['accept', 'connect'])
def test_a_changing_node_accepts_both_but_nothing_else(
        tmp_path: Path, certificates: Path, stage: str) -> None:
    (tmp_path / 'all').write_text(ALL)
    node: Any = protection(**files(certificates, 'node'), secret_file=str(tmp_path / 'all'),
                           stage=stage)
    certified: Any = protection(**files(certificates, 'client'))
    for one, has_certificate in [(caller(tmp_path, 'client: of all applications'), False),
                                 (certified.session('localhost'), True),
                                 (node.session('localhost'), stage == 'connect')]:
        other = node.session(None)
        assert talk(one, other) == GREETED
        assert (other.certificate is not None) == has_certificate
        assert (other.certificate_id is not None) == has_certificate
    other = node.session(None)
    assert other.open(preamble())[0] == b''
    assert other.fault == 'the other side has no secret'


def test_both_need_a_stage(tmp_path: Path, certificates: Path) -> None:
    (tmp_path / 'all').write_text(ALL)
    with pytest.raises(SecretError, match='cannot be combined'):
        protection(**files(certificates, 'node'), secret_file=str(tmp_path / 'all'))


# -- in an application's process ------------------------------------------------------------------
APPLICATION = '''
import os, sys
if sys.argv[1] == 'after':
    import neo.runtime.security.psk
from gevent import monkey
monkey.patch_all()
from neo.runtime.security.psk import Caller, Listener
from neo.tests.runtime.sessions import talk

def check():
    assert talk(Caller('node', b'secret'), Listener({'node': [b'secret']}))[1] == b'hello you'

check()
child = os.fork()
check()
if child:
    assert os.waitpid(child, 0)[1] == 0
'''


@pytest.mark.release
@pytest.mark.parametrize('patched', ['first', 'after'])
def test_with_gevent_and_after_a_fork(patched: str) -> None:
    need_package('gevent')
    subprocess.run([sys.executable, '-c', APPLICATION, patched], cwd=ROOT, check=True, timeout=60)


WITH_TRUSTSTORE = '''
from pip._vendor import truststore
truststore.inject_into_ssl()
from neo.runtime.security.psk import Caller, Listener
from neo.tests.runtime.sessions import talk

assert talk(Caller('node', b'secret'), Listener({'node': [b'secret']}))[1] == b'hello you'
# The extension psk_key_exchange_modes offers only the mode with forward secrecy (RFC 8446, 4.2.9).
assert bytes([0, 45, 0, 2, 1, 1]) in Caller('node', b'secret').seal(b'')
'''
WEAK_DEFAULTS = '''
openssl_conf = main
[main]
ssl_conf = ssl
[ssl]
system_default = default
[default]
MaxProtocol = TLSv1.2
Options = AllowNoDHEKEX
'''


def test_where_tls_is_customized_for_other_servers(tmp_path: Path) -> None:
    need_package('pip')
    (tmp_path / 'openssl.cnf').write_text(WEAK_DEFAULTS)
    environment = {**os.environ, 'OPENSSL_CONF': str(tmp_path / 'openssl.cnf')}
    subprocess.run([sys.executable, '-c', WITH_TRUSTSTORE], cwd=ROOT, env=environment, check=True,
                   timeout=60)
