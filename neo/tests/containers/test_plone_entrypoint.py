"""The lines that switch_zope adds to the entry script of Plone's image."""
import os
import subprocess
from pathlib import Path

import pytest

from ...scripts.setup import switch_zope

ZOPE_CONF = '<zodb_db main>\n<filestorage>\npath x\n</filestorage>\nmount-point /\n</zodb_db>\n'
SCRIPT = '#!/bin/bash\nset -eu\necho "$1 on ${RELSTORAGE_DSN-${ZEO_ADDRESS-neo}}"\n'
ADMIN_JOB = 'run', '/scripts/set-admin-password.py'


def build(home: Path, text: str) -> Path:
    """Run the Dockerfile's step in an image with this entry script."""
    (home / 'etc').mkdir(exist_ok=True)
    (home / 'etc/zope.conf').write_text(ZOPE_CONF)
    script = home / 'docker-entrypoint.sh'
    script.write_text(text)
    script.chmod(0o755)
    assert switch_zope.main(['--environment', str(home / 'etc/zope.conf')]) == 0
    return script


@pytest.fixture
def script(tmp_path: Path) -> Path:
    return build(tmp_path, SCRIPT)


def enter(script: Path, *arguments: str, **variables: str) -> tuple[int, str]:
    done = subprocess.run([script, *arguments], env={'PATH': os.defpath, **variables}, text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    return done.returncode, done.stdout.strip()


@pytest.mark.parametrize('variable', ['RELSTORAGE_DSN', 'ZEO_ADDRESS'])
def test_only_the_switch_hides_the_other_database(script: Path, variable: str) -> None:
    other = {variable: 'other'}
    assert enter(script, 'console', **other) == (0, 'console on other')
    assert enter(script, 'console', **other, USE_NEO='off') == (0, 'console on other')
    assert enter(script, 'console', **other, USE_NEO='on') == (0, 'console on neo')
    assert enter(script, 'console', **other, USE_NEO='yes') == (
        1, 'USE_NEO must be on or off, not yes')


def test_the_secret_is_saved_before_the_switch_too(script: Path, tmp_path: Path) -> None:
    """neomigrate needs it."""
    file = tmp_path / 'secret'
    for secret in 'client: old', 'client: old\nclient: new':
        assert enter(script, 'start', USE_NEO='off', DATABASE_SECRET=secret,
                     NEO_SECRET_FILE=str(file)) == (0, 'start on neo')
        assert file.read_text() == secret + '\n'


@pytest.mark.parametrize('path', ['', '/missing/secret'])
def test_nothing_starts_if_the_secret_cannot_be_saved(script: Path, path: str) -> None:
    status, output = enter(script, 'start', USE_NEO='on', DATABASE_SECRET='client: hidden',
                           NEO_SECRET_FILE=path)
    assert status == 1
    assert 'hidden' not in output


@pytest.mark.parametrize(('use_neo', 'in_use', 'unused'), [
    ('off', 'RELSTORAGE_READ_ONLY', 'NEO_READ_ONLY'),
    ('on', 'NEO_READ_ONLY', 'RELSTORAGE_READ_ONLY')])
def test_the_admin_job_is_skipped_only_on_a_read_only_database(
        script: Path, use_neo: str, in_use: str, unused: str) -> None:
    read_only = {'USE_NEO': use_neo, in_use: 'on'}
    assert enter(script, *ADMIN_JOB, **read_only) == (
        0, 'The database is read-only, so the password of admin stays as it is')
    assert enter(script, 'run', 'other.py', **read_only) == (0, 'run on neo')
    writable = {'USE_NEO': use_neo, in_use: 'off', unused: 'on'}
    assert enter(script, *ADMIN_JOB, **writable) == (0, 'run on neo')


def test_the_lines_are_added_once(script: Path, tmp_path: Path) -> None:
    switched = script.read_text()
    assert build(tmp_path, switched).read_text() == switched


@pytest.mark.parametrize('text', ['#!/bin/sh\nexec "$@"\n', '#!/bin/python\n# RELSTORAGE_DSN\n'])
def test_the_script_of_another_image_is_kept(tmp_path: Path, text: str) -> None:
    assert build(tmp_path, text).read_text() == text
