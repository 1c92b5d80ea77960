"""`neoctl cert`: what OpenSSL and Python say of its files, and what it says to people."""
import json
import os
import re
import ssl
import subprocess
import sys
from datetime import datetime, timedelta, timezone
from pathlib import Path
from stat import S_IMODE

import pytest

from neo.configuration.certificates import CLIENT, LIST, NODE, init, issue, listed, read_certificate
from neo.runtime.security.secret import Secrets
from neo.runtime.security.tls import Certificates
from neo.scripts import neoctl

from ..advice import advised
from ..needs import need_program
from ..pages import text
from ..process.test_operations import commands, pattern

NOW = datetime.now(timezone.utc)
FOLDER = Path('certificates')


@pytest.fixture(autouse=True)
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def cert(typed: str) -> None:
    assert neoctl.main(['cert', *typed.split()]) == 0


def refused(typed: str, capsys: pytest.CaptureFixture[str]) -> str:
    """What it says, in one line."""
    capsys.readouterr()
    assert neoctl.main(['cert', *typed.split()]) == 1
    out, err = capsys.readouterr()
    assert not out and err.startswith('neoctl: ') and err.count('\n') == 1
    return err[len('neoctl: '):-1]


# -- handshakes -------------------------------------------------------------------------------
def context(name: str, protocol: int, ca: Path = FOLDER) -> ssl.SSLContext:
    """As strict as Python 3.13 is by default."""
    result = ssl.SSLContext(protocol)
    result.minimum_version = ssl.TLSVersion.TLSv1_3
    result.verify_mode = ssl.CERT_REQUIRED
    result.verify_flags |= ssl.VERIFY_X509_STRICT
    result.load_verify_locations(ca / 'ca.crt')
    result.load_cert_chain(FOLDER / (name + '.crt'), FOLDER / (name + '.key'))
    return result


def shake_hands(client: ssl.SSLContext, server: ssl.SSLContext, host: str) -> ssl.SSLObject:
    """The side of the server, which has heard something; ssl.SSLError."""
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    one = client.wrap_bio(down, up, server_hostname=host)
    other = server.wrap_bio(up, down, server_side=True)
    for side in one, other, one, other:
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            pass
    one.write(b'hello')
    assert other.read() == b'hello' and other.version() == 'TLSv1.3'
    return other


def connect(client: str, server: str, host: str) -> ssl.SSLObject:
    return shake_hands(context(client, ssl.PROTOCOL_TLS_CLIENT),
                       context(server, ssl.PROTOCOL_TLS_SERVER), host)


def subject(side: ssl.SSLObject) -> dict[str, str]:
    found = side.getpeercert()
    assert found
    return {key: value for ((key, value),) in found['subject']}     # type: ignore


def test_nodes_and_clients_connect() -> None:
    cert('init')
    cert('node storage_01 --host db1.example --host 10.0.0.5 --host FE80::1')
    cert('node master')
    cert('client zope')
    cert('client report --read-only')
    for host in 'db1.example', '10.0.0.5', 'fe80::1':
        for client, role in ('master', 'node'), ('zope', 'client'), ('report', 'read-only client'):
            assert subject(connect(client, 'storage_01', host)) == {
                'organizationalUnitName': role, 'commonName': client}
    for host in 'localhost', '127.0.0.1', '::1':
        connect('zope', 'master', host)


def test_who_is_refused() -> None:
    cert('init')
    cert('node storage_01 --host db1.example')
    cert('client zope')
    for host in 'db2.example', 'localhost', '10.0.0.5':
        with pytest.raises(ssl.SSLCertVerificationError, match='mismatch'):
            connect('zope', 'storage_01', host)
    with pytest.raises(ssl.SSLCertVerificationError, match='purpose'):
        connect('storage_01', 'zope', 'zope')           # a client does not pass for a node


def serves(client: str) -> None:
    """PermissionError, if the node does not; all know the authorities of ca.crt."""
    both = [Certificates(*map(str, (FOLDER / 'ca.crt', FOLDER / (name + '.crt'),
                                    FOLDER / (name + '.key')))) for name in (client, 'node')]
    one, other = both[0].session('localhost'), both[1].session(None)
    sent = one.seal(b'hello')
    while sent and one.fault is None and other.fault is None:
        opened, back = other.open(sent)
        sent = b'' if opened else one.open(back)[1]
    if other.fault:
        raise PermissionError(other.fault)
    assert opened == b'hello'


def test_who_was_revoked_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    """By who has the new ca.crt, and also after the authority was prolonged."""
    cert('init')
    cert('node node')
    for name in 'lost', 'zope':
        cert('client ' + name)
        serves(name)
    cert('revoke lost')
    cert('init --renew')
    serves('zope')
    with pytest.raises(PermissionError, match='certificate revoked'):
        serves('lost')
    assert [entry.trouble for entry in listed(FOLDER, NOW)] == ['', 'revoked', '', '']
    cert('client lost --renew')
    serves('lost')
    assert refused('revoke nobody', capsys) == 'there is no certificates/nobody.crt'


def test_who_is_revoked_is_refused_with_certificates_that_were_renewed(
        capsys: pytest.CaptureFixture[str]) -> None:
    cert('init')
    cert('node node')
    for name in 'zope', 'stolen':
        cert('client ' + name)
    for suffix in '.crt', '.key':
        (FOLDER / ('stolen' + suffix)).rename(FOLDER / ('copy' + suffix))
        (FOLDER / ('stolen' + suffix)).write_bytes((FOLDER / ('copy' + suffix)).read_bytes())
    cert('client zope --renew')
    cert('client stolen --renew')
    cert('client stolen --renew')
    serves('copy')
    capsys.readouterr()
    cert('revoke stolen')
    assert capsys.readouterr().out.startswith('3 certificates of stolen are revoked. Copy ')
    serves('zope')
    for name in 'copy', 'stolen':
        with pytest.raises(PermissionError, match='certificate revoked'):
            serves(name)


def test_a_new_authority_takes_the_place_of_another_one() -> None:
    """While nodes know both, certificates of both are valid."""
    cert('init')
    cert('node node')
    cert('client zope')
    cert('init --dir new')
    cert('client fresh --dir new')
    for path in Path('new').glob('fresh.*'):
        path.rename(FOLDER / path.name)
    with pytest.raises(PermissionError):
        serves('fresh')
    with open(FOLDER / 'ca.crt', 'ab') as both:
        both.write(Path('new/ca.crt').read_bytes())
    serves('zope')
    serves('fresh')


def test_another_authority_is_refused() -> None:
    cert('init')
    cert('node storage_01')
    cert('client zope')
    cert('init --dir other')
    other = Path('other')
    names = {read_certificate(folder / 'ca.crt').subject for folder in (FOLDER, other)}
    assert len(names) == 2
    for client, server in (other, FOLDER), (FOLDER, other):
        with pytest.raises(ssl.SSLCertVerificationError, match='self-signed'):
            shake_hands(context('zope', ssl.PROTOCOL_TLS_CLIENT, client),
                        context('storage_01', ssl.PROTOCOL_TLS_SERVER, server), 'localhost')


def test_openssl_is_content() -> None:
    need_program('openssl')
    cert('init')
    cert('node storage_01')
    cert('client zope')
    for name, purposes in ('ca', ['any']), ('zope', ['sslclient']), (
            'storage_01', ['sslclient', 'sslserver']):
        for purpose in purposes:
            subprocess.run(['openssl', 'verify', '-x509_strict', '-purpose', purpose, '-CAfile',
                            FOLDER / 'ca.crt', FOLDER / (name + '.crt')], check=True)


# -- files ------------------------------------------------------------------------------------
def contents() -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in FOLDER.iterdir()}


def test_private_keys_are_private() -> None:
    former = os.umask(0)
    try:
        cert('init')
        cert('client zope')
        cert('client zope --renew')
    finally:
        os.umask(former)
    assert {path.name: S_IMODE(path.stat().st_mode) for path in FOLDER.iterdir()} == {
        'ca.crt': 0o644, 'ca.key': 0o600, 'zope.crt': 0o644, 'zope.key': 0o600,
        'former.pem': 0o644}


def test_who_could_read_a_key_can_read_the_next() -> None:
    cert('init')
    cert('node storage_01')
    key = FOLDER / 'storage_01.key'
    key.chmod(0o644)
    if os.geteuid() == 0:
        os.chown(key, 1234, 1235)
    former = key.stat()
    cert('node storage_01 --renew')
    found = key.stat()
    assert found.st_ino != former.st_ino and S_IMODE(found.st_mode) == 0o640
    assert (found.st_uid, found.st_gid) == (former.st_uid, former.st_gid)


def test_nothing_is_replaced_by_accident(capsys: pytest.CaptureFixture[str]) -> None:
    cert('init')
    cert('client zope')
    before = contents()
    for typed in 'init', 'client zope', 'node zope':
        assert 'already exists: add --renew' in refused(typed, capsys)
    (FOLDER / 'zope.crt').unlink()
    assert refused('client zope', capsys).startswith('certificates/zope.key already exists')
    assert contents().items() < before.items()


def test_renewal() -> None:
    cert('init')
    cert('node storage_01 --host db1.example')
    cert('client report --read-only')
    before = contents()
    cert('node storage_01 --renew')
    cert('client report --renew')
    after = contents()
    assert {name for name in after if before.get(name) != after[name]} == {
        'storage_01.crt', 'storage_01.key', 'report.crt', 'report.key', 'former.pem'}
    assert subject(connect('report', 'storage_01', 'db1.example'))[
        'organizationalUnitName'] == 'read-only client'
    cert('node storage_01 --renew --host db2.example')
    connect('report', 'storage_01', 'db2.example')
    with pytest.raises(ssl.SSLCertVerificationError):
        connect('report', 'storage_01', 'db1.example')


def test_a_renewal_gives_no_more_rights(capsys: pytest.CaptureFixture[str]) -> None:
    """… but it may take some away."""
    cert('init')
    cert('node any')
    cert('node db1 --role storage')
    cert('client report --read-only')

    def roles() -> dict[str, str]:
        return {entry.name: entry.kind for entry in listed(FOLDER, NOW)[1:]}
    assert roles() == {'any': 'node', 'db1': 'storage', 'report': 'read-only client'}
    for typed in 'node db1', 'client report':
        cert(typed + ' --renew')
    assert roles() == {'any': 'node', 'db1': 'storage', 'report': 'read-only client'}
    cert('node any --role master --renew')
    assert roles()['any'] == 'master'
    for typed, what in ('node db1 --role master', 'a master'), ('node report', 'a node'), (
            'operator db1', 'an operator'):
        assert 'is not the certificate of %s: choose' % what in refused(typed + ' --renew', capsys)
    connect('any', 'db1', 'localhost')


def test_the_authority_is_prolonged() -> None:
    """Its certificates remain valid, for who has the new file and for who has the old one."""
    cert('init --days 10')
    cert('node storage_01 --days 20')
    assert [entry.days for entry in listed(FOLDER, datetime.now(timezone.utc))] == [10, 10]
    cert('client zope')
    old = Path('old')
    old.mkdir()
    (old / 'ca.crt').write_bytes((FOLDER / 'ca.crt').read_bytes())
    cert('init --renew')
    assert listed(FOLDER, datetime.now(timezone.utc))[0].days == 7300
    cert('client zope --renew')
    for ca in old, FOLDER:
        shake_hands(context('zope', ssl.PROTOCOL_TLS_CLIENT, ca),
                    context('storage_01', ssl.PROTOCOL_TLS_SERVER, ca), 'localhost')


def test_a_renewal_that_fails_changes_nothing() -> None:
    """The new key can be written, the new certificate is too large."""
    cert('init')
    cert('client zope')
    before = contents()
    size = len(before['zope.key'])
    done = subprocess.run(
        [sys.executable, '-B', '-c', 'import resource, sys; from neo.scripts.neoctl import main;'
         ' resource.setrlimit(resource.RLIMIT_FSIZE, (%d, %d));'
         ' sys.exit(main("cert client zope --renew".split()))' % (size, size)],
        capture_output=True, text=True)
    assert done.returncode == 1
    assert done.stderr == 'neoctl: cannot write certificates/zope.crt: File too large\n'
    assert contents() == before


# -- mistakes ---------------------------------------------------------------------------------
@pytest.mark.parametrize('typed, said', [
    ('client a/b', "'a/b' is not a valid certificate name"),
    ('client .hidden', "'.hidden' is not a valid certificate name"),
    ('client ' + 65 * 'x', 'is not a valid certificate name'),
    ('client ca', 'ca is reserved for the CA: choose another name'),
    ('client zope --renew', 'there is no certificates/zope.crt to renew'),
    *[('node x --host ' + host, "'%s' is not a host name or an IP address" % host)
      for host in ('10.0.0.5:10000', '10.0.0.256', 'a..b', 'db1.', 'x-', 'a/b',
                   'fe80::1%eth0', '[::1]', 'x' * 64)],
    ('node x --host 0.0.0.0', '0.0.0.0 is not an address to connect to')])
def test_what_makes_no_sense(typed: str, said: str, capsys: pytest.CaptureFixture[str]) -> None:
    cert('init')
    assert said in refused(typed, capsys)
    assert set(contents()) == {'ca.crt', 'ca.key'}


def test_no_authority_yet(capsys: pytest.CaptureFixture[str]) -> None:
    assert refused('node master', capsys) == (
        'there is no CA in certificates: run `neoctl cert init`, or name its directory with --dir')
    assert refused('list --dir my/folder', capsys) == (
        'there are no certificates in my/folder: run `neoctl cert init --dir my/folder`')
    assert not FOLDER.exists()
    assert not neoctl.main(advised(refused('node master', capsys),
                                   'no CA in %s: run `neoctl cert %s`'))
    cert('node master')
    assert not neoctl.main(advised(refused('list --dir my/folder', capsys),
                                   'no certificates in %s: run `neoctl cert %s`'))
    cert('list --dir my/folder')


def test_an_authority_that_has_expired(capsys: pytest.CaptureFixture[str]) -> None:
    init(FOLDER, 10, False, NOW - timedelta(20))
    issue(FOLDER, 'master', NODE, [], 30, False, NOW - timedelta(19))
    assert refused('client zope', capsys) == 'the CA expired on %s: run %s' % (
        (NOW - timedelta(10)).strftime('%Y-%m-%d'), '`neoctl cert init --renew`')
    cert('list')
    assert capsys.readouterr().out.count('| expired') == 2
    assert not neoctl.main(advised(refused('client zope', capsys),
                                   'the CA expired on %s: run `neoctl cert %s`'))
    cert('client zope')


def test_files_that_do_not_belong_together(capsys: pytest.CaptureFixture[str]) -> None:
    cert('init')
    cert('client one')
    cert('client two')
    cert('init --dir other')
    (FOLDER / 'one.key').write_bytes((FOLDER / 'two.key').read_bytes())
    (FOLDER / 'three.crt').write_bytes(Path('other/ca.crt').read_bytes())
    (FOLDER / 'four.crt').write_text('nothing')
    assert {entry.name: entry.trouble for entry in listed(FOLDER, NOW)} == {
        'ca': '', 'one': 'one.key belongs to another certificate', 'two': '',
        'three': 'signed by another CA', 'four': 'not a certificate'}
    (FOLDER / 'ca.key').write_bytes(Path('other/ca.key').read_bytes())
    assert refused('client zope', capsys) == (
        'certificates/ca.key does not match the certificate certificates/ca.crt')
    (FOLDER / 'ca.key').write_text('nothing')
    assert 'certificates/ca.key was not created by' in refused('client zope', capsys)
    (FOLDER / 'ca.key').unlink()
    assert 'certificates/ca.key is missing' in refused('client zope', capsys)
    (FOLDER / 'ca.crt').write_bytes((FOLDER / 'two.crt').read_bytes())
    assert 'is not a CA certificate' in refused('client zope', capsys)


def test_a_folder_that_takes_no_files(capsys: pytest.CaptureFixture[str]) -> None:
    """… whoever asks, root as well."""
    assert refused('init --dir /proc/certificates', capsys).startswith('/proc/certificates: ')


def test_a_file_instead_of_the_folder(capsys: pytest.CaptureFixture[str]) -> None:
    FOLDER.write_text('')
    assert refused('init', capsys) == 'certificates: File exists'
    assert refused('list', capsys) == 'certificates: Not a directory'


def test_without_cryptography() -> None:
    done = subprocess.run(
        [sys.executable, '-c', 'import sys; sys.modules["cryptography"] = None;'
         ' from neo.scripts.neoctl import main; sys.exit(main(["cert", "list"]))'],
        capture_output=True, text=True)
    assert done.returncode == 1 and not done.stdout and done.stderr == (
        'neoctl: `neoctl cert` needs cryptography 42 or later: pip install cryptography\n')


# -- what is printed --------------------------------------------------------------------------
def test_what_the_manual_shows(capsys: pytest.CaptureFixture[str]) -> None:
    shown = list(commands(text('reference/neoctl-output.md'), 'console certificates'))
    assert len(shown) > 4
    for line, printed in shown:
        neoctl.main(line.split()[1:])
        said = ''.join(capsys.readouterr()).rstrip('\n')
        assert pattern(printed).fullmatch(said), said


def test_json(capsys: pytest.CaptureFixture[str]) -> None:
    cert('init --json')
    assert list(json.loads(capsys.readouterr().out)) == ['message']
    issue(FOLDER, 'zope', CLIENT, [], 5, False, NOW)
    cert('list --json')
    found = json.loads(capsys.readouterr().out)
    assert [entry['name'] for entry in found] == ['ca', 'zope'] and found[1]['days'] == 5
    for field in found[0]:
        assert '`%s`' % field in text('reference/neoctl-output.md').partition('### cert list')[2]


def block_under(heading: str) -> str:
    _, section = text('security.md').split('# %s\n' % heading)
    return str(re.findall(r'^```\w*\n(.*?)^```', section, re.S | re.M)[0])


def test_what_security_shows() -> None:
    """Its commands, as they stand there."""
    need_program('openssl')
    certificates = block_under('Enable TLS')
    secret = block_under('A shared secret')
    for line in certificates.splitlines():
        cert(line.removeprefix('neoctl cert '))
    Certificates(*[str(FOLDER / name) for name in ('ca.crt', 'db1.crt', 'db1.key')])
    subprocess.run(['sh', '-c', secret], check=True)
    Secrets('secret')
    assert S_IMODE(os.stat('secret').st_mode) == 0o600
    check = re.search(r'`(openssl x509 -checkend .*?)`', text('security.md'))
    assert check
    cert('client nearly_over --days 29')
    for name, left in ('zope', 0), ('nearly_over', 1):
        command = check[1].replace('zope', str(FOLDER / name))
        assert subprocess.run(command.split(), stdout=subprocess.PIPE).returncode == left


def test_an_authority_without_a_revocation_list() -> None:
    """As people make them with OpenSSL."""
    need_program('openssl')
    for typed in 'init', 'node node', 'init --dir own', 'client zope --dir own':
        cert(typed)
    for name in 'zope.crt', 'zope.key':
        Path('own', name).rename(FOLDER / name)
    Path('own/ca.key').rename('own.key')
    Path('own.crt').write_bytes(LIST.sub(b'', Path('own/ca.crt').read_bytes()))
    ours = (FOLDER / 'ca.crt').read_bytes()

    def know_both() -> None:
        (FOLDER / 'ca.crt').write_bytes(ours + Path('own.crt').read_bytes())
    know_both()
    with pytest.raises(PermissionError, match='unable to get certificate CRL'):
        serves('zope')
    subprocess.run(['sh', '-c', block_under('Replace the CA')], check=True, stderr=subprocess.PIPE)
    know_both()
    serves('zope')
