"""A release of NEO as bundles carry it: a wheel, and the versions of its dependencies.

pip keeps no wheel, so the wheel is packed again from the installed files.
"""
import io
import os
import re
import zipfile
from base64 import urlsafe_b64encode
from functools import cache
from hashlib import sha256
from importlib import metadata, resources
from pathlib import Path
from typing import NamedTuple

from ..configuration.conf_syntax import UsageError
from ..disk import exists
from ..own_version import __version__

DISTRIBUTION = 'neo-zodb'
PREVIOUS = 2, 9                 # the only earlier release that works with this one
PACKAGE = Path(__file__).parents[1]
NOT_SHIPPED = 'tests', 'simulation'
METADATA = 'METADATA', 'entry_points.txt', 'licenses/COPYING'
WHEEL = b'Wheel-Version: 1.0\nGenerator: neoctl\nRoot-Is-Purelib: true\nTag: py3-none-any\n'

Files = dict[str, bytes]        # by relative path


class Release(NamedTuple):
    """`digest` tells builds of one version apart.  `constraints` is a file for pip's -c."""
    version: str
    digest: str
    wheel: bytes
    constraints: str

    @property
    def wheel_name(self) -> str:
        return 'neo_zodb-%s-py3-none-any.whl' % self.version


@cache
def own_release() -> Release:
    """Return the release that is running."""
    try:
        installed = metadata.distribution(DISTRIBUTION)
    except metadata.PackageNotFoundError:
        raise UsageError('this neoctl runs from a checkout, and has no wheel to deploy: run'
                         ' tools/install')
    if not _has_own_init():
        raise UsageError('the unrelated package `neo` has overwritten or removed files of NEO:'
                         ' uninstall it, and install NEO again')
    texts = {name: installed.read_text(name) for name in METADATA}
    texts['METADATA'] = texts['METADATA'] or installed.read_text('PKG-INFO')
    return packed(__version__, package_files(PACKAGE), texts, template('tested.txt'))


def template(name: str) -> str:
    return resources.files('neo.setup').joinpath('files', name).read_text('utf-8')


def _has_own_init() -> bool:
    path = PACKAGE / '__init__.py'
    return exists(path) and b'own_version' in path.read_bytes()


def package_files(package: Path) -> Files:
    """Return the files of a package that belong in its wheel."""
    files = {}
    for parent, directories, names in os.walk(package):
        skipped = '__pycache__', *(NOT_SHIPPED if parent == str(package) else ())
        directories[:] = [name for name in directories if name not in skipped and name[0] != '.']
        for name in names:
            if not re.search(r'^[.#]|~$|\.(pyc|orig|rej)$', name):
                path = Path(parent, name)
                files[str(path.relative_to(package.parent))] = path.read_bytes()
    return files


def digest_of(files: Files) -> str:
    listing = sorted((name, sha256(data).digest()) for name, data in files.items())
    return sha256(repr(listing).encode()).hexdigest()[:12]


def packed(version: str, files: Files, texts: dict[str, str | None], constraints: str) -> Release:
    """Make a wheel of a package's files, and of the `texts` that METADATA names."""
    directory = 'neo_zodb-%s.dist-info/' % version
    members = {**files, directory + 'WHEEL': WHEEL}
    for name, text in texts.items():
        if text:        # The version of an editable installation may be out of date.
            current = re.sub('(?m)^Version: .*', 'Version: ' + version, text, count=1)
            members[directory + name] = current.encode()
    record = ['%s,sha256=%s,%d\n' % (
        name, urlsafe_b64encode(sha256(data).digest()).decode().rstrip('='), len(data))
        for name, data in sorted(members.items())]
    members[directory + 'RECORD'] = ''.join([*record, directory + 'RECORD,,\n']).encode()
    return Release(version, digest_of(files), zipped(members), constraints)


def zipped(files: Files) -> bytes:
    """Return an archive that depends only on the names and contents."""
    stream = io.BytesIO()
    with zipfile.ZipFile(stream, 'w') as archive:
        for name, data in sorted(files.items()):
            info = zipfile.ZipInfo(name)
            info.external_attr = 0o100644 << 16
            archive.writestr(info, data, zipfile.ZIP_DEFLATED)
    return stream.getvalue()


# -- versions -------------------------------------------------------------------------------------
def order(version: str) -> tuple[int, ...]:
    """Return a key by which 3.0.dev0 < 3.0 < 3.0.1 < 3.1.dev0."""
    found = re.match(r'(\d+)\.(\d+)(?:\.(\d+))?(\.?[a-z]+)?(\d*)', version)
    if found is None:
        raise UsageError('%r is not a version of NEO' % version)
    major, minor, patch, preview, number = found.groups()
    return int(major), int(minor), int(patch or 0), preview is None, int(number or 0)


def are_consecutive(one: str, other: str) -> bool:
    """Return whether nodes of these versions work together."""
    (major, minor), later = sorted([order(one)[:2], order(other)[:2]])
    if (major, minor) == PREVIOUS and later == (3, 0):
        return True
    return later in ((major, minor), (major, minor + 1))


def is_previous(version: str) -> bool:
    """Return whether this is NEO 2.9, which a finalized cluster refuses."""
    return order(version)[:2] == PREVIOUS


def check_installed(version: str) -> None:
    if order(version)[:2] < PREVIOUS:
        raise UsageError('NEO %s is installed, which is older than 2.9: first upgrade to NEO 2.9,'
                         ' as the file UPGRADE says' % version)


def check_step(installed: str, wanted: str, may_downgrade: bool) -> None:
    """Refuse to skip a release, or to downgrade by accident."""
    check_installed(installed)
    if not are_consecutive(installed, wanted):
        raise UsageError('NEO %s is installed, and %s would skip a release: deploy each release in'
                         ' between first' % (installed, wanted))
    if order(wanted) < order(installed) and not may_downgrade:
        raise UsageError('NEO %s is installed, and the bundle has the older %s: upgrade neoctl, or'
                         ' run `neoctl deploy --downgrade`' % (installed, wanted))
