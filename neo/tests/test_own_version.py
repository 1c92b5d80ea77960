"""NEO reports its own version after the unrelated package `neo` has replaced `neo/__init__.py`."""
import json
import subprocess
import sys
from pathlib import Path

import pytest

import neo

from ..own_version import __version__
from ..setup.install.environments import INSPECT

PACKAGE = Path(__file__).parents[1]


@pytest.fixture(params=['installed', 'uninstalled'])
def shared_directory(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    """Return a directory with NEO's package, as pip leaves it after that other package."""
    package = tmp_path / 'neo'
    package.mkdir()
    for path in PACKAGE.iterdir():
        if path.name not in ('__init__.py', '__pycache__'):
            (package / path.name).symlink_to(path)
    if request.param == 'installed':
        (package / '__init__.py').write_text("__version__ = '0.14.6'\n")
    return tmp_path


def output_of(directory: Path, code: str) -> str:
    # Without `site`, an editable installation cannot provide the intact package instead.
    path = [str(directory), *(entry for entry in sys.path if entry.endswith('-packages'))]
    program = 'import sys; sys.path += %r\n%s' % (path, code)
    return subprocess.check_output([sys.executable, '-IS', '-c', program], text=True)


def test_neoctl_reports_our_version(shared_directory: Path) -> None:
    code = "from neo.scripts.neoctl import main; main(['--version'])"
    assert output_of(shared_directory, code) == 'neoctl %s\n' % __version__


def test_the_installer_finds_our_version(shared_directory: Path) -> None:
    version, package, *_ = json.loads(output_of(shared_directory, INSPECT))
    assert version == __version__
    assert package == str(shared_directory / 'neo')


def test_the_intact_package_has_the_version_too() -> None:
    assert neo.__version__ == __version__
