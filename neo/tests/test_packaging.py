"""The sdist has the whole project; the wheel that is built from it has only what runs."""
import shutil
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

ROOT = Path(__file__).parents[2]


def build(kind: str, source: Path, directory: Path) -> Path:
    subprocess.run([sys.executable, '-c', 'import setuptools.build_meta as backend, sys;'
                    ' backend.build_%s(sys.argv[1])' % kind, directory],
                   cwd=source, check=True, capture_output=True)
    built, = directory.iterdir()
    return built


def files(root: Path, *directories: str) -> set[str]:
    return {str(path.relative_to(root)) for name in directories for path in (root / name).rglob('*')
            if path.is_file() and '__pycache__' not in path.parts}


def test_sdist_and_wheel(tmp_path: Path) -> None:
    source = shutil.copytree(ROOT, tmp_path / 'source', ignore=lambda directory, names: [
        name for name in names if name == '__pycache__' or directory == str(ROOT) and (
            name.startswith('.') or name.endswith('.egg-info') or name in ('var', 'build'))])
    archive = build('sdist', source, tmp_path / 'sdist')
    with tarfile.open(archive) as sdist:
        names = {name.partition('/')[2] for name in sdist.getnames()}
    assert files(source, 'neo', 'docs', 'deploy') | {'CHANGES', 'neo.conf'} <= names

    shutil.unpack_archive(archive, tmp_path / 'unpacked')
    unpacked, = (tmp_path / 'unpacked').iterdir()
    with zipfile.ZipFile(build('wheel', unpacked, tmp_path / 'wheel')) as wheel:
        wheel.extractall(tmp_path / 'installed')
    assert files(tmp_path / 'installed', 'neo') == (
        files(source, 'neo') - files(source, 'neo/tests', 'neo/simulation'))


def test_releases_built_in_one_checkout_do_not_mix(tmp_path: Path) -> None:
    """Upgrades and downgrades run `pip install .` in the same checkout.  NEO 2.1 installs whatever
    is in build/lib, where a package of a later release would shadow its module of that name."""
    source = tmp_path / 'source'
    for name in 'neo/scripts/daemon/__init__.py', 'build/lib/neo/scripts/daemon.py':
        (source / name).parent.mkdir(parents=True)
        (source / name).touch()
    for name in 'pyproject.toml', 'setup.py', 'README', 'COPYING', 'neo/__init__.py':
        shutil.copy(ROOT / name, source / name)
    with zipfile.ZipFile(build('wheel', source, tmp_path / 'wheel')) as wheel:
        wheel.extractall(tmp_path / 'installed')
    assert files(source, 'build') == {'build/lib/neo/scripts/daemon.py'}
    assert files(tmp_path / 'installed', 'neo') == files(source, 'neo')
