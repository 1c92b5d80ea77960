"""A Python that is too old gets advice, and nothing changes.  The rehearsal covers the machines."""
import ast
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from ...configuration.conf_syntax import UsageError
from ...setup.install.application import check_python
from ..ctl.prepared import command_of
from .test_zeo_sites import buildout

ROOT = Path(__file__).parents[3]
NEEDS_PYTHON = 'NEO needs Python 3.13 or later'
RUN_BEFORE_THE_CHECK = ['neomaster', 'neo/__init__.py', 'neo/own_version.py', 'neo/platforms.py',
                        'neo/scripts/__init__.py', 'neo/scripts/start.py']


@pytest.fixture(scope='module')
def old_python(tmp_path_factory: pytest.TempPathFactory) -> str:
    command = [ROOT / 'tools/install-python', '3.11', tmp_path_factory.mktemp('python') / '3.11']
    return subprocess.check_output(command, text=True).strip()


def refusal(*command: str | Path, **variables: str) -> str:
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True)
    assert done.returncode == 1
    assert 'Traceback' not in done.stderr
    return done.stderr


def test_an_old_python_can_parse_what_refuses_it() -> None:
    for name in RUN_BEFORE_THE_CHECK:
        ast.parse((ROOT / name).read_text(), name, feature_version=(3, 11))


@pytest.mark.release
def test_commands_name_the_python_that_they_need(old_python: str, tmp_path: Path) -> None:
    launcher = shutil.copy(ROOT / 'neoctl', tmp_path)
    assert NEEDS_PYTHON in refusal(old_python, launcher)

    entry_point = 'from neo.scripts.start import neoctl; neoctl()'
    assert NEEDS_PYTHON in refusal(old_python, '-Bc', entry_point, PYTHONPATH=str(ROOT))


@pytest.mark.release
def test_an_old_environment_stays_until_there_is_a_newer_python(old_python: str,
                                                                tmp_path: Path) -> None:
    make_venv = ROOT / 'tools/make-venv'
    python = str(tmp_path / 'bin/python')
    subprocess.run([old_python, '-m', 'venv', tmp_path], check=True)

    assert NEEDS_PYTHON in refusal(make_venv, tmp_path, PYTHON=old_python)
    with pytest.raises(UsageError, match=NEEDS_PYTHON):
        check_python(python)

    subprocess.run([make_venv, tmp_path], env=os.environ | {'PYTHON': sys.executable}, check=True)
    check_python(python)


@pytest.mark.release            # replace-zeo needs supervisor or systemd
def test_a_site_on_an_old_python_stays_with_zeo(tmp_path: Path) -> None:
    """Without the check of Python, the bucket would stop the command."""
    python = tmp_path / 'python'
    python.write_text('#!%s -IS\nimport sys\nsys.version_info = 3, 12, 9\nexec(sys.argv[-1])\n'
                      % sys.executable)
    python.chmod(0o755)
    site = tmp_path / 'site'
    buildout(site, script='#!%s\n' % python)
    bundles = tmp_path / 'neo-cluster'
    command = command_of('replace-zeo', str(site), '--backup', 's3://backups/site',
                         '--user', 'nobody', '--dir', str(bundles))
    with pytest.raises(UsageError, match=NEEDS_PYTHON):
        command.act()
    assert not bundles.exists()
