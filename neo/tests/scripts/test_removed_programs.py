"""What an upgrade and `neoctl uninstall` delete, and what they leave alone."""
import os
from pathlib import Path

from ...setup.install.programs import remove_releases
from ...setup.install.uninstall import removal_of_programs
from ...setup.system import take


def create(directory: Path, *names: str) -> None:
    for name in names:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).touch()


def uninstall(root: Path) -> None:
    steps = removal_of_programs(str(root / 'neo'), str(root / 'releases'), str(root / 'bin'))
    take(steps, dry_run=False)


def test_only_unused_environments_are_removed(tmp_path: Path) -> None:
    create(tmp_path, '3.0/pyvenv.cfg', '3.1/pyvenv.cfg', '2027/Data.fs', 'own/pyvenv.cfg')
    (tmp_path / 'previous').symlink_to('3.1')
    remove_releases(str(tmp_path), kept=[str(tmp_path / 'previous')])
    assert sorted(os.listdir(tmp_path)) == ['2027', '3.1', 'own', 'previous']


def test_uninstall_removes_only_its_own_commands(tmp_path: Path) -> None:
    create(tmp_path, 'releases/3.0/bin/neoctl', 'bin/neofetch')
    (tmp_path / 'neo').symlink_to('releases/3.0')
    (tmp_path / 'bin/neoctl').symlink_to(tmp_path / 'neo/bin/neoctl')
    (tmp_path / 'bin/neovim').symlink_to(tmp_path / 'neovim/bin/nvim')
    uninstall(tmp_path)
    assert os.listdir(tmp_path) == ['bin']
    assert sorted(os.listdir(tmp_path / 'bin')) == ['neofetch', 'neovim']


def test_uninstall_removes_a_directory_only_if_it_is_an_environment(tmp_path: Path) -> None:
    create(tmp_path, 'neo/notes')
    uninstall(tmp_path)
    assert os.listdir(tmp_path / 'neo') == ['notes']
    create(tmp_path, 'neo/pyvenv.cfg')
    uninstall(tmp_path)
    assert not os.listdir(tmp_path)
