"""The file with the secrets."""
from pathlib import Path

import pytest

from neo.runtime.security.secret import SHORTEST, SecretError, Secrets, read

from .sessions import caller, secrets_of, talk

SECRET = 'correct horse battery'


@pytest.mark.parametrize('end', ['', '\n', '\r\n'])
@pytest.mark.parametrize('line', ['x7:kQ9/generated+password', '#7kQ9/generated+password',
                                  ':7kQ9/generated:password:', 'clients:7kQ9/generated',
                                  'a phrase: with spaces'])
def test_a_single_line_is_the_secret(tmp_path: Path, line: str, end: str) -> None:
    path = tmp_path / 'secret'
    path.write_text(line + end)
    assert read(str(path)) == {'node': [line.encode()]}
    path.write_text('node: %s\nnode: %s\n' % (line, SECRET))       # as a rotation begins
    assert read(str(path)) == {'node': [line.encode(), SECRET.encode()]}


def test_a_single_line_keeps_its_role(tmp_path: Path) -> None:
    path = tmp_path / 'secret'
    path.write_text('read-only client : #with: a colon and more\n')
    assert read(str(path)) == {'read-only client': [b'#with: a colon and more']}


@pytest.mark.parametrize('text, said', [
    ('', 'the file contains no secret$'),
    (' \n', 'the file contains no secret'),
    ('# Put the secret here', 'the file contains no secret'),
    ('#client: of all applications', 'the file contains no secret'),
    ('# two lines, but\n# only comments', 'only comments. Write `node: ` before'),
    ('short', 'needs 16 characters or more'),
    ('client: short', 'needs 16 characters or more'),
    (SECRET + '\nshort', 'needs 16 characters or more'),
    (SECRET + '\nclient:\n', 'needs 16 characters or more'),
    ('# all\nRead-only client: a long one, but short',
     'line 2 does not begin with one of these roles')])
def test_unusable_files(tmp_path: Path, text: str, said: str) -> None:
    with pytest.raises(SecretError, match=said) as raised:
        secrets_of(tmp_path, text)
    assert 'short' not in str(raised.value).removeprefix(str(tmp_path))


def test_a_missing_file(tmp_path: Path) -> None:
    with pytest.raises(SecretError, match='No such file'):
        Secrets(str(tmp_path / 'none'))


def test_blank_lines_are_skipped(tmp_path: Path) -> None:
    assert secrets_of(tmp_path, '\n%s\n\n' % SECRET[:SHORTEST]).role == 'node'


def test_each_connection_reads_the_file_again(tmp_path: Path) -> None:
    path = tmp_path / 'rotated'
    path.write_text('the one that was stolen')
    secrets = Secrets(str(path))
    path.write_text(SECRET)
    session = secrets.session(None)
    talk(caller(tmp_path, SECRET), session)
    assert session.role == 'node'


def test_an_unusable_new_file_is_logged_once(tmp_path: Path) -> None:
    path, logged = tmp_path / 'secret', []
    path.write_text(SECRET)
    secrets = Secrets(str(path))
    path.write_text('short')
    for _ in range(2):
        secrets.reload(lambda level, message: logged.append(message))
    assert len(logged) == 1 and logged[0].startswith('cannot load the new secret')
