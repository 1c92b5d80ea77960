"""Older releases, as the history of this repository has them: their processes beside today's."""
import os
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from unittest import SkipTest

from ..local.process import ROOT, Child
from ..protocol.versions import NEO_2_2
from .forkserver import Fork

NEO_2_0, NEO_2_1 = 1, 2
COMMITS = {NEO_2_0: '8d9bf03', NEO_2_1: '9711ed9', NEO_2_2: 'c4e74a39'}     # by protocol version


def is_there() -> bool:
    """An archive, or a clone without its history, lacks it."""
    found = subprocess.run(['git', 'cat-file', '-e', COMMITS[NEO_2_0] + '^{commit}'], cwd=ROOT,
                           capture_output=True)
    return found.returncode == 0


def unpack(version: int, directory: Path, *paths: str) -> None:
    packed = subprocess.run(['git', 'archive', COMMITS[version], *paths], cwd=ROOT, check=True,
                            capture_output=True).stdout
    directory.mkdir(exist_ok=True)
    # Not tarfile: newer Pythons warn without a filter, which that of Debian 12 does not have.
    subprocess.run(['tar', '-x', '-C', directory], input=packed, check=True)


class Releases:
    """Starts processes of a cluster: those whose names are in `upgraded` are of this release, all
    others of an older one: `version`, unless `versions` has their name.  As a context manager it
    removes what it has unpacked."""

    def __init__(self, version: int = NEO_2_1) -> None:
        self.version = version
        self.upgraded: set[str] = set()
        self.versions: dict[str, int] = {}
        self._folder = tempfile.TemporaryDirectory(prefix='neo-former-')

    def _former(self, version: int) -> type[Child]:
        if version == NEO_2_0 and sys.version_info >= (3, 14):
            raise SkipTest('NEO 2.0 needs Python 3.13 or older')
        root = Path(self._folder.name, str(version))
        if not root.exists():
            unpack(version, root, 'neo')
        return type('Former', (Child,), {'root': root})

    def __call__(self, module: str, arguments: Sequence[str], directory: str,
                 output: str) -> Child | Fork:
        name = os.path.basename(output).removesuffix('.log')
        version = self.versions.get(name, self.version)
        spawn = Fork if name in self.upgraded else self._former(version)
        return spawn(module, arguments, directory, output)

    def __enter__(self) -> 'Releases':
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._folder.cleanup()
