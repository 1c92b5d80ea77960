"""A substitute for the official image of Python, from which NEO's image is built."""
import shutil
from pathlib import Path

from .cache import ROOT, Failure, cached, call

VERSION = (ROOT / '.python-version').read_text().strip()
NAME = 'docker.io/library/python:%s-slim-trixie' % VERSION
SUBSTITUTION = NAME + " is a debootstrap tree with conda-forge's Python"
PREFIX = Path('/opt/python')    # in /usr/local, its libraries would replace Debian's


def tree(system: Path) -> Path:
    """Return a copy of this Debian with Python.  Like the image, it has no compiled modules."""
    def build(path: Path) -> None:
        if not shutil.which('micromamba'):
            raise Failure("install micromamba: it provides the Python of NEO's image")
        call('cp', '--archive', '--no-target-directory', system, path)
        prefix = path / PREFIX.relative_to('/')
        call('micromamba', 'create', '--quiet', '--yes', '--always-copy', '--prefix', prefix,
             '--relocate-prefix', PREFIX, '--channel', 'conda-forge', 'python=' + VERSION)
        (path / 'usr/local/bin/python3').symlink_to(PREFIX / 'bin/python3')
        for directory in list(prefix.rglob('__pycache__')):
            shutil.rmtree(directory)
    return cached('python-image', (VERSION, system.name), build)
