"""Finds the source tree that an option of tools/bench names: a directory or a commit."""
import compileall
import re
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .peers import ROOT, BenchError


@contextmanager
def checkout(name: str) -> Iterator[Path]:
    """Yield the directory `name`, or else a temporary one with the files of that commit."""
    if Path(name).is_dir():
        yield _with_neo(Path(name).resolve(), name)
        return
    with tempfile.TemporaryDirectory(prefix='bench-') as parent:
        # Reports name a tree after its directory.
        directory = Path(parent, name.replace('/', '-'))
        _unpack(name, directory)
        yield _with_neo(directory.resolve(), name)


def compile_modules(root: Path) -> None:
    """Otherwise a new checkout may compile them in each process that is measured."""
    compileall.compile_dir(root / 'neo', rx=re.compile('/neo/tests/'), quiet=2)


def _with_neo(directory: Path, name: str) -> Path:
    if not (directory / 'neomaster').exists():
        raise BenchError('there is no NEO in %s' % name)
    return directory


def _unpack(commit: str, directory: Path) -> None:
    command = ['git', 'archive', '--end-of-options', commit]
    archive = subprocess.run(command, cwd=ROOT, capture_output=True)
    if archive.returncode:
        raise BenchError('there is no NEO in %s: it is neither a directory nor a commit' % commit)
    directory.mkdir()
    subprocess.run(['tar', '-x', '-C', directory], input=archive.stdout, check=True)
