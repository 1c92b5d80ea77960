"""The release check resumes, and counts a result only for the commit that it has tested."""
import os
import subprocess

import pytest

from .needs import need_program
from .release_check import check

COMMIT = 'git -c user.name=NEO -c user.email=neo@localhost commit --quiet --allow-empty -m change'
PARTS = {name: 'echo %s >>../ran; test ! -e ../%s-fails' % (name, name) for name in ('one', 'two')}


@pytest.fixture
def checkout(tmp_path, monkeypatch):
    need_program('git')
    # In a hook, git's variables name the developer's own repository.
    for name in list(os.environ):
        if name.startswith('GIT_'):
            monkeypatch.delenv(name)
    monkeypatch.setenv('GIT_CONFIG_GLOBAL', os.devnull)
    monkeypatch.setenv('GIT_CONFIG_SYSTEM', os.devnull)
    path = tmp_path / 'checkout'
    path.mkdir()
    (path / '.gitignore').write_text('.release-check')
    subprocess.run('git init --quiet; git add .; ' + COMMIT, shell=True, cwd=path, check=True)
    return path


def run(checkout, *named):
    """Return the exit status, and the parts that have run."""
    log = checkout.parent / 'ran'
    log.write_text('')
    return check(checkout, PARTS, list(named)), log.read_text().split()


def test_only_the_failed_part_runs_again(checkout, tmp_path):
    (tmp_path / 'one-fails').touch()
    assert run(checkout) == (1, ['one', 'two'])
    (tmp_path / 'one-fails').unlink()
    assert run(checkout) == (0, ['one'])
    assert run(checkout) == (0, [])


def test_a_failure_replaces_an_earlier_success(checkout, tmp_path, capsys):
    assert run(checkout, 'two') == (0, ['two'])
    assert 'one            has not passed yet' in capsys.readouterr().out
    (tmp_path / 'two-fails').touch()
    assert run(checkout, 'two') == (1, ['two'])
    assert run(checkout) == (1, ['one', 'two'])


def test_another_commit_starts_again(checkout):
    run(checkout)
    subprocess.run(COMMIT, shell=True, cwd=checkout, check=True)
    assert run(checkout) == (0, ['one', 'two'])


@pytest.mark.parametrize('change', ['touch new.py', COMMIT], ids=['file', 'commit'])
def test_a_change_during_a_part_voids_its_result(checkout, change):
    with pytest.raises(SystemExit, match='change'):
        check(checkout, {'one': change}, [])
    assert not list(checkout.glob('.release-check/*/one'))


def test_the_caller_cannot_make_a_part_check_less(checkout, monkeypatch):
    monkeypatch.setenv('MAKEFLAGS', 'ARGS=--quick')
    monkeypatch.setenv('PYTEST_ADDOPTS', '--gate')
    monkeypatch.setenv('CI', 'false')
    monkeypatch.setenv('NEO_CRASH_SEEDS', '1')
    part = 'test "$CI$MAKEFLAGS$PYTEST_ADDOPTS$NEO_CRASH_SEEDS" = true'
    assert check(checkout, {'one': part}, []) == 0
