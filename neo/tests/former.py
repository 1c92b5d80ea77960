"""Older releases, as the history of this repository has them: their processes beside today's."""
import atexit
import fcntl
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from functools import cache
from pathlib import Path

from ..local.process import ROOT, Child
from ..protocol.versions import NEO_2_2, NEO_2_3, NEO_2_4
from . import releases
from .forkserver import Fork, ForkServer
from .needs import OLD_PROCESSES, need
from .temporary import TEMPORARY

NEO_2_0, NEO_2_1 = 1, 2
# By protocol version, which each release has raised by one.
COMMITS = dict(enumerate(releases.COMMITS.values(), NEO_2_0))
assert COMMITS[NEO_2_3] == releases.COMMITS['2.3']
PREVIOUS = max(COMMITS)
shared_directory: Path | None = None    # of all workers of a test run; set by conftest.py


def _has_history() -> bool:
    # Without .git, git would answer for a repository that contains the unpacked sdist.
    if not Path(ROOT, '.git').exists() or not shutil.which('git'):
        return False
    found = subprocess.run(['git', 'cat-file', '-e', COMMITS[NEO_2_0] + '^{commit}'], cwd=ROOT,
                           capture_output=True)
    return found.returncode == 0


def need_history() -> None:
    """Skip the running test in an sdist or a shallow clone, which lack the older releases."""
    need('a full git clone', _has_history())


def unpack(version: int, directory: Path, *paths: str) -> None:
    need_history()
    packed = subprocess.run(['git', 'archive', COMMITS[version], *paths], cwd=ROOT, check=True,
                            capture_output=True).stdout
    directory.mkdir(exist_ok=True)
    # Not tarfile: newer Pythons warn without a filter, which that of Debian 12 does not have.
    subprocess.run(['tar', '-x', '-C', directory], input=packed, check=True)


@cache
def checkout(version: int) -> Path:
    """Unpack a release once, so that its modules are compiled only once."""
    need_history()
    parent = shared_directory
    if parent is None:
        parent = Path(tempfile.mkdtemp(prefix='neo-former-', dir=TEMPORARY))
        atexit.register(shutil.rmtree, parent)
    directory = parent / COMMITS[version]
    with open(directory.with_suffix('.lock'), 'w') as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            unpack(version, directory, 'neo')
    return directory


def python_of(version: int) -> str:
    """Return an interpreter on which this release runs: see tools/install-system-python."""
    if version > NEO_2_1:
        return sys.executable
    python = Path(sys.prefix, 'lib/system-python/bin/python')
    need("an environment of the system's Python, 3.11 to 3.13", python.exists())
    return str(python)


@cache
def _server(version: int) -> ForkServer:
    """Start the fork server that this release has for its own tests."""
    return ForkServer(checkout(version), python_of(version))


class FormerFork:

    def __init__(self, version: int, **request: object) -> None:
        if version >= NEO_2_2:
            request['files'] = None
        if version >= NEO_2_4:
            request.update(errors=None, environment=None)
        self._server = _server(version)
        self.pid = self._server.start(network=None, **request)

    def reap(self) -> int:
        return self._server.reap(self.pid)


class Releases:
    """Starts processes of a cluster: those whose names are in `upgraded` are of this release, all
    others of an older one: `version`, unless `versions` has their name."""

    def __init__(self, version: int = NEO_2_1) -> None:
        if version < PREVIOUS:
            need(OLD_PROCESSES)
        need_history()
        self.version = version
        self.upgraded: set[str] = set()
        self.versions: dict[str, int] = {}

    def __call__(self, module: str, arguments: Sequence[str], directory: str,
                 output: str) -> Child | Fork | FormerFork:
        name = os.path.basename(output).removesuffix('.log')
        if name in self.upgraded:
            return Fork(module, arguments, directory, output)
        version = self.versions.get(name, self.version)
        if module.startswith('neo.'):
            return FormerFork(version, module=module, arguments=arguments, directory=directory,
                              output=output)
        # A fork would not find a module that the test has written into the directory.
        child = type('Former', (Child,), {'root': checkout(version), 'python': python_of(version)})
        return child(module, arguments, directory, output)
