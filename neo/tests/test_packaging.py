"""The sdist has the whole project; the wheel that is built from it has only what runs."""
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tomllib
import zipfile
from importlib import metadata
from importlib.util import find_spec
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from .needs import need, need_package

ROOT = Path(__file__).parents[2]
FILES = ROOT / 'neo/setup/files'
LINK = re.compile(r' (?:href|src|data)="(.*?)"')


def build(kind: str, source: Path, directory: Path) -> Path:
    subprocess.run([sys.executable, '-c', 'import setuptools.build_meta as backend, sys;'
                    ' backend.build_%s(sys.argv[1])' % kind, directory],
                   cwd=source, check=True, capture_output=True)
    built, = directory.iterdir()
    return built


def copy_build_files(source: Path) -> None:
    (source / 'neo').mkdir(parents=True, exist_ok=True)
    for name in ('pyproject.toml', 'setup.py', 'README', 'COPYING', 'neo/__init__.py',
                 'neo/own_version.py'):
        shutil.copy(ROOT / name, source / name)


def files(root: Path, *directories: str) -> set[str]:
    return {str(path.relative_to(root)) for name in directories for path in (root / name).rglob('*')
            if path.is_file() and '__pycache__' not in path.parts}


@pytest.mark.long
def test_sdist_and_wheel(tmp_path: Path) -> None:
    need('uv', find_spec('uv') is not None)
    source = shutil.copytree(ROOT, tmp_path / 'source', ignore=lambda directory, names: [
        name for name in names if name == '__pycache__' or directory == str(ROOT) and (
            name.startswith('.') or name.endswith('.egg-info') or name in ('var', 'build'))])
    archive = build('sdist', source, tmp_path / 'sdist')
    with tarfile.open(archive) as sdist:
        names = {name.partition('/')[2] for name in sdist.getnames()}
    assert files(source, 'neo', 'docs', 'deploy', 'tools') <= names
    assert {'CHANGES', 'COPYING', 'Makefile', 'README', 'neo.conf'} <= names

    shutil.unpack_archive(archive, tmp_path / 'unpacked')
    unpacked, = (tmp_path / 'unpacked').iterdir()
    with zipfile.ZipFile(build('wheel', unpacked, tmp_path / 'wheel')) as wheel:
        wheel.extractall(tmp_path / 'installed')
    assert files(tmp_path / 'installed', 'neo') == (
        files(source, 'neo') - files(source, 'neo/tests', 'neo/simulation'))

    # uv installs the wheel into an environment without pip.
    uv = [sys.executable, '-m', 'uv', '--quiet', '--offline', '--no-cache']
    venv = tmp_path / 'venv'
    subprocess.run([*uv, 'venv', '--python', sys.executable, venv], check=True)
    subprocess.run([*uv, 'pip', 'install', '--python', venv, '--no-deps',
                    *(tmp_path / 'wheel').iterdir()], check=True)
    assert (venv / 'bin/neoctl').exists()
    assert list(venv.glob('lib/*/site-packages/neo/setup/files/tested.txt'))


@pytest.mark.long
def test_releases_built_in_one_checkout_do_not_mix(tmp_path: Path) -> None:
    """Upgrades and downgrades run `pip install .` in the same checkout.  NEO 2.1 installs whatever
    is in build/lib, where a package of a later release would shadow its module of that name."""
    source = tmp_path / 'source'
    for name in 'neo/scripts/daemon/__init__.py', 'build/lib/neo/scripts/daemon.py':
        (source / name).parent.mkdir(parents=True)
        (source / name).touch()
    copy_build_files(source)
    with zipfile.ZipFile(build('wheel', source, tmp_path / 'wheel')) as wheel:
        wheel.extractall(tmp_path / 'installed')
    assert files(source, 'build') == {'build/lib/neo/scripts/daemon.py'}
    assert files(tmp_path / 'installed', 'neo') == files(source, 'neo')


def package_page(directory: Path, address: str, version: str) -> tuple[str, list[str]]:
    """Build a wheel, and return its description as HTML and its project URLs."""
    need_package('docutils')
    source = directory / 'source'
    copy_build_files(source)
    settings = source / 'pyproject.toml'
    line = 'repository = "%s"' % address
    settings.write_text(re.sub('(?m)^repository = .*', line, settings.read_text()))
    (source / 'neo/own_version.py').write_text('__version__ = %r\n' % version)
    wheel = build('wheel', source, directory / 'wheel')
    package, = metadata.distributions(path=[str(wheel)])
    page = subprocess.check_output([sys.executable, '-m', 'docutils', '--halt=warning'],
                                   input=package.metadata['Description'], text=True)
    return page, package.metadata.get_all('Project-URL', [])


@pytest.mark.long
def test_description_has_only_absolute_links(tmp_path: Path) -> None:
    """A package page shows the description without the files around README."""
    page, urls = package_page(tmp_path, '', '2.8')
    links = LINK.findall(page)
    assert 'https://zodb.org' in links
    assert [link for link in links if not link.startswith('https://')] == []
    assert 'docs/install.md' in page
    assert urls == []


@pytest.mark.release
@pytest.mark.parametrize('version, revision', [('2.8', 'v2.8'), ('2.9.dev0', 'HEAD')])
def test_description_is_the_readme_with_links_to_the_repository(tmp_path: Path, version: str,
                                                                revision: str) -> None:
    address = 'https://github.com/example/neo'
    pages = '%s/blob/%s/' % (address, revision)
    pictures = '%s/raw/%s/' % (address, revision)
    page, urls = package_page(tmp_path, address, version)
    links = LINK.findall(page)
    assert [link for link in links if not link.startswith(('https://', '#'))] == []
    assert pictures + 'docs/images/status-page.png' in links
    assert 'Changelog, %sCHANGES' % pages in urls

    readme = subprocess.check_output([sys.executable, '-m', 'docutils', ROOT / 'README'], text=True)
    relative = page.replace(pages, '').replace(pictures, '')
    assert relative.partition('<body>')[2].split() == readme.partition('<body>')[2].split()


def test_workflows_use_no_action_that_needs_node_20() -> None:
    """GitHub has removed it.  An action names its runtime in action.yml, under `runs.using`."""
    first_with_node_24 = {'actions/checkout': 5, 'actions/setup-python': 6,
                          'actions/download-artifact': 7,
                          'actions/upload-artifact': 6, 'mamba-org/setup-micromamba': 3}
    workflows = ''.join(path.read_text() for path in ROOT.glob('.github/workflows/*.yml'))
    used = re.findall(r'uses: (\S+)@v?(\w+)', workflows)
    used.remove(('pypa/gh-action-pypi-publish', 'release'))     # it runs in a container
    assert {action for action, _ in used} == set(first_with_node_24)
    for action, major in used:
        assert int(major) >= first_with_node_24[action], action


def test_workflow_tests_each_supported_python() -> None:
    supported = re.findall(r'Python :: (3\.\d+)', (ROOT / 'pyproject.toml').read_text())
    assert 'python: %s\n' % supported in (ROOT / '.github/workflows/tests.yml').read_text()


@pytest.mark.release
def test_no_link_to_a_directory(tmp_path: Path) -> None:
    """`scp -r` fails on them.  A checkout also has the virtual environment of `make run`."""
    subprocess.run([ROOT / 'tools/make-venv', tmp_path / 'venv'], check=True,
                   env={**os.environ, 'PYTHON': sys.executable})
    trees = [tmp_path, *(ROOT / name for name in ('deploy', 'docs', 'neo', 'tools'))]
    paths = [*ROOT.glob('[!.]*'), *(path for tree in trees for path in tree.rglob('*'))]
    assert [path for path in paths if path.is_symlink() and path.is_dir()] == []


@pytest.mark.parametrize('python', ['3.13', '3.14', '3.15'])
def test_all_dependencies_are_pinned(python: str) -> None:
    for name in 'boto3', 'pymysql', 'MySQLdb':          # their metadata is read
        need(name, find_spec(name) is not None)

    def applying(lines: list[str], extras: set[str]) -> list[Requirement]:
        environments = [{'python_version': python, 'python_full_version': python + '.0',
                         'extra': extra} for extra in {'', *extras}]
        return [found for found in map(Requirement, lines)
                if not found.marker or any(map(found.marker.evaluate, environments))]

    lines = [line for line in (FILES / 'tested.txt').read_text().splitlines() if line[:1].isalpha()]
    pins = {canonicalize_name(pin.name): str(pin.specifier) for pin in applying(lines, set())}
    project = tomllib.loads((ROOT / 'pyproject.toml').read_text())['project']
    pending = applying(project['dependencies'], set())
    for extra in 'tls', 'encryption', 's3', 'pymysql', 'mysql':
        pending += applying(project['optional-dependencies'][extra], set())
    while pending:
        needed = pending.pop()
        pin = pins.get(canonicalize_name(needed.name), '')
        assert pin.startswith('=='), 'tested.txt does not pin ' + needed.name
        assert needed.specifier.contains(pin.removeprefix('==')), needed
        pending += applying(metadata.requires(needed.name) or [], needed.extras)


def test_the_image_has_the_default_python() -> None:
    version = (ROOT / '.python-version').read_text().strip()
    lines = (ROOT / 'deploy/container/Containerfile').read_text().splitlines()
    bases = {line.split()[1] for line in lines if line.startswith('FROM ')}
    assert bases == {'docker.io/library/python:%s-slim-trixie' % version}
