"""Secrets, passwords and certificates mean the same however an editor has saved them as UTF-8.
Another encoding is refused."""
from pathlib import Path
from random import Random

import pytest

from neo.cluster.nodes.roles import NODE
from neo.configuration.certificates import read_certificate
from neo.configuration.conf_syntax import UsageError, read_password
from neo.runtime.security import secret, validity
from neo.runtime.security.tls import CertificateError, Certificates
from neo.saved_files import normalized
from neo.scripts.neosimple import files, make_certificates

from .runtime.sessions import talk

SECRET = '0123456789abcdef' * 2
COMMENT = '# the secret of the cluster'
forms = pytest.mark.parametrize('form', ['plain', 'crlf', 'bom'])
wide = pytest.mark.parametrize('encoding', ['utf-16', 'utf-16-le', 'utf-16-be', 'utf-32'])


def save(path: Path, text: str, form: str) -> str:
    if form != 'plain':
        text = text.replace('\n', '\r\n')
    path.write_bytes(text.encode('utf-8-sig' if form == 'bom' else 'utf-8'))
    return str(path)


def connects(caller: secret.Secrets, listener: secret.Secrets) -> bool:
    return all(talk(caller.session('localhost'), listener.session(None)))


@forms
@pytest.mark.parametrize('text', [SECRET, SECRET + ' \n\n', 'node: %s\n' % SECRET,
                                  '%s\n\n%s\n' % (COMMENT, SECRET), '\xa0# a: b\n' + SECRET])
def test_a_secret(tmp_path: Path, form: str, text: str) -> None:
    path = save(tmp_path / 'saved', text, form)
    assert secret.read(path) == {NODE: [SECRET.encode()]}
    saved = secret.Secrets(path)
    plain = secret.Secrets(save(tmp_path / 'plain', SECRET, 'plain'))
    assert connects(saved, plain) and connects(plain, saved)


@forms
def test_comments_are_no_secret(tmp_path: Path, form: str) -> None:
    with pytest.raises(secret.SecretError, match='contains no secret'):
        secret.read(save(tmp_path / 'secret', (COMMENT + '\n') * 2, form))


def test_files_that_were_joined_with_cat(tmp_path: Path) -> None:
    path, lines = tmp_path / 'secret', [SECRET, COMMENT, SECRET.upper()]
    path.write_bytes(b''.join((line + '\n').encode('utf-8-sig') for line in lines))
    assert secret.read(str(path)) == {NODE: [SECRET.encode(), SECRET.upper().encode()]}


def test_a_colored_comment_is_no_secret(tmp_path: Path) -> None:
    path = save(tmp_path / 'secret', '\x1b[32m%s\x1b[0m\n%s' % (COMMENT, SECRET), 'bom')
    assert secret.read(path) == {NODE: [SECRET.encode()]}


@wide
@pytest.mark.parametrize('text', [SECRET, COMMENT + '\r\n' + SECRET + '\r\n'])
def test_a_secret_in_another_encoding(tmp_path: Path, encoding: str, text: str) -> None:
    path = tmp_path / 'secret'
    path.write_bytes(text.encode(encoding))
    with pytest.raises(secret.SecretError) as refusal:
        secret.read(str(path))
    assert str(refusal.value) == (
        '%s: the file is saved as UTF-16 or UTF-32: save it as UTF-8' % path)


def test_random_bytes_stay_as_they_are() -> None:
    random = Random(0)
    for start in b'', b'\0', b'a\0', b'\r\n':
        for _ in range(200):
            data = start + random.randbytes(30)
            assert normalized(data) == data


@forms
def test_a_password(tmp_path: Path, form: str) -> None:
    assert read_password('', save(tmp_path / 'password', 'pä ss \n \n', form)) == 'pä ss '


@pytest.mark.parametrize('encoding, cause', [
    ('latin-1', 'line 1 is not UTF-8: save the file as UTF-8'),
    ('utf-16-le', 'the file is saved as UTF-16 or UTF-32: save it as UTF-8')])
def test_a_password_in_another_encoding(tmp_path: Path, encoding: str, cause: str) -> None:
    path = tmp_path / 'password'
    path.write_bytes('#pä ss\n'.encode(encoding))
    with pytest.raises(UsageError) as refusal:
        read_password('--option', str(path))
    assert str(refusal.value) == '--option: %s: %s' % (path, cause)


@pytest.fixture
def paths(tmp_path: Path) -> dict[str, str]:
    make_certificates(tmp_path / 'ca', [NODE])
    return files(tmp_path / 'ca', NODE)


@forms
def test_certificates(paths: dict[str, str], form: str) -> None:
    dates = validity.read(paths['cert'])
    for path in map(Path, paths.values()):
        save(path, path.read_text(), form)
    certificates = Certificates(**paths)
    assert dates and validity.read(paths['cert']) == dates
    client, server = certificates.session('127.0.0.1'), certificates.session(None)
    sent = client.seal(b'')
    while sent:
        sent = client.open(server.open(sent)[1])[1]
    assert (client.role, server.role) == (NODE, NODE)


@pytest.mark.parametrize('name', ['ca', 'cert', 'key'])
def test_a_certificate_in_another_encoding(paths: dict[str, str], name: str) -> None:
    path = Path(paths[name])
    path.write_text(path.read_text(), 'utf-16')
    with pytest.raises(CertificateError, match='%s: the file is saved as UTF-16' % path):
        Certificates(**paths)
    with pytest.raises(UsageError, match='%s: the file is saved as UTF-16' % path):
        read_certificate(path)


def test_no_part_of_a_joined_file_is_skipped(paths: dict[str, str]) -> None:
    """That part might be the list of revoked certificates."""
    path = Path(paths['ca'])
    path.write_text(path.read_text() + '\n\ufeff' + path.read_text())
    with pytest.raises(CertificateError, match='a byte order mark in the middle'):
        Certificates(**paths)
