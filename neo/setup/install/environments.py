"""What a Python environment has of NEO, and installing a release into one."""
import json
import os
import re
import shutil
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Any, NamedTuple

from ...configuration.conf_syntax import UsageError, one_line
from ...platforms import OLDEST_PYTHON
from ..release import Release, digest_of, package_files
from ..system import call

DOWNLOAD_TIMEOUT = 1800.0       # seconds for pip or apt
# The package by which each extra is recognized.
EXTRAS = {'s3': 'boto3', 'encryption': 'cryptography'}
# As in pyproject.toml.
BESIDE_ZODB = 'msgpack>=1.1', 'xxhash>=3.5', 'zstandard>=0.23', 'argcomplete>=3.9.3'
HAS_EGGS = ('import sys, zc.buildout; from importlib.util import find_spec;'
            ' sys.exit(bool(find_spec("ZODB")))')
# Runs in the other environment, which may have any release.
INSPECT = '''
import json, neo
from importlib.metadata import distributions
try:
    from neo.own_version import __version__
except ImportError:     # a release older than 2.9, whose version is needed to refuse it
    from neo import __version__
print(json.dumps([__version__, list(neo.__path__)[0], [each.name for each in distributions()]]))
'''


class Environment(NamedTuple):
    directory: str
    version: str
    digest: str
    packages: list[str]

    def has(self, release: Release, extras: Iterable[str]) -> bool:
        if self.digest != release.digest:
            return False
        return all(EXTRAS[extra] in self.packages for extra in extras)


def inspect(python: str, **user: Any) -> Environment | None:
    """Return the environment of this interpreter, or None if it has no working NEO."""
    try:
        done = call(python, '-IB', '-c', INSPECT, **user)
        version, package, packages = json.loads(done.stdout.splitlines()[-1])
    except (OSError, ValueError, IndexError):
        return None
    directory = os.path.realpath(Path(python).parents[1])
    return Environment(directory, version, digest_of(package_files(Path(package))), packages)


def is_too_old(python: str, **user: Any) -> bool:
    """Return whether this interpreter answers, and is older than NEO allows."""
    question = 'import sys; print(sys.version_info < %r)' % (OLDEST_PYTHON,)
    try:
        return call(python, '-I', '-c', question, **user).stdout.endswith('True\n')
    except OSError:
        return False


def installer_for(python: str, **user: Any) -> list[str]:
    """Return the command that installs packages for an interpreter, which may lack pip."""
    quiet = 'install', '--quiet', '--disable-pip-version-check', '--no-input'
    if not call(python, '-I', '-c', 'import pip', **user).returncode:
        return [python, '-I', '-m', 'pip', *quiet]
    if not call(sys.executable, '-I', '-c', 'import pip', **user).returncode:
        return [sys.executable, '-I', '-m', 'pip', '--python', python, *quiet]
    if uv := shutil.which('uv'):
        return [uv, 'pip', 'install', '--quiet', '--python', python]
    raise UsageError('%s has no pip, and there is no uv: install one of them' % python)


def install(python: str, release: Release, extras: Iterable[str], *arguments: str,
            pinned: bool = False, **user: Any) -> None:
    """Install the wheel and its dependencies: in the tested versions if they are `pinned`."""
    with tempfile.TemporaryDirectory(prefix='neo-') as directory:
        os.chmod(directory, 0o755)
        wheel, constraints = Path(directory, release.wheel_name), Path(directory, 'constraints.txt')
        wheel.write_bytes(release.wheel)
        constraints.write_text(release.constraints)
        options = ['-c', str(constraints)] if pinned else []
        wanted = '%s[%s]' % (wheel, ','.join(extras)) if extras else str(wheel)
        done = call(*installer_for(python, **user), wanted, *options, *arguments,
                    timeout=DOWNLOAD_TIMEOUT, **user)
    if done.returncode:
        raise UsageError('cannot install NEO %s and its dependencies (%s): correct that, and repeat'
                         ' this command' % (release.version, first_error(done.stdout)))


def has_eggs(python: str, **user: Any) -> bool:
    """Return whether this interpreter runs a buildout that keeps ZODB among its own eggs."""
    return not call(python, '-I', '-c', HAS_EGGS, **user).returncode


def install_beside_eggs(python: str, release: Release, extras: Iterable[str], **user: Any) -> None:
    """Install the wheel, but no package of ZODB's: buildout would find that instead of the version
    that the site pins."""
    install(python, release, (), '--no-deps', **user)
    done = call(*installer_for(python, **user), *BESIDE_ZODB, *[EXTRAS[extra] for extra in extras],
                timeout=DOWNLOAD_TIMEOUT, **user)
    if done.returncode:
        raise UsageError("cannot install NEO's dependencies (%s): correct that, and repeat this"
                         ' command' % first_error(done.stdout))


def first_error(output: str) -> str:
    """Return the line of pip's, uv's or apt's output that best says what went wrong."""
    lines = output.strip().splitlines() or ['no message']
    errors = [line for line in lines if re.match(r'(?i)error|E: ', line)]
    return one_line(errors[0] if errors else lines[-1])[:300]
