"""tools/make-venv: it replaces a broken environment, and nothing else."""
import os
import subprocess
import sys
import venv
from pathlib import Path

import pytest

MAKE_VENV = Path(__file__).resolve().parents[3] / 'tools' / 'make-venv'


def refused(*arguments: object) -> str:
    done = subprocess.run([MAKE_VENV, *map(str, arguments)], capture_output=True, text=True,
                          timeout=60)
    assert done.returncode and not done.stdout
    return done.stderr


@pytest.mark.parametrize('arguments', [(), ('--help',)])
def test_no_folder_is_named(arguments: tuple[str, ...]) -> None:
    assert refused(*arguments) == 'usage: make-venv FOLDER\n'


def test_a_folder_with_other_files_is_kept(tmp_path: Path) -> None:
    (tmp_path / 'Data.fs').touch()
    assert 'has other files' in refused(tmp_path)
    assert (tmp_path / 'Data.fs').exists()


@pytest.mark.release
def test_an_activated_environment_without_pip_is_replaced(tmp_path: Path) -> None:
    """`uv venv` makes such environments."""
    folder = tmp_path / 'venv'
    venv.create(folder, symlinks=True)
    path = [folder / 'bin', Path(sys.base_prefix, 'bin'), *os.get_exec_path()]
    activated = {'PATH': os.pathsep.join(map(str, path))}
    subprocess.run([MAKE_VENV, folder], env=activated, check=True, timeout=120)
    subprocess.run([folder / 'bin/python', '-m', 'pip', '--version'], check=True, timeout=60)
