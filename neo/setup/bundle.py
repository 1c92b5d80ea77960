"""Bundles: tar files with NEO's wheel, and with the files of one machine or of the applications."""
import io
import json
import re
import tarfile
from typing import NamedTuple

from ..configuration.conf_syntax import UsageError
from . import previous_release
from .paths import VARIABLES
from .release import Release
from .variables import Variables

MANIFEST = 'manifest.json'
WHEEL = 'neo.whl'
FILES = 'files/'
FILE_NAME = re.compile(r'\w[\w.@+-]*', re.ASCII)


class Bundle(NamedTuple):
    """`host` is None in the bundle for applications.  `files` are the contents by name, and
    `extras` are those that the holder's NEO needs.  With `has_used_backup`, an earlier installation
    has created the backup's directory."""
    cluster: str
    host: str | None
    files: dict[str, bytes]
    release: Release
    extras: tuple[str, ...]
    has_used_backup: bool = False

    @property
    def variables(self) -> Variables:
        """Only the bundle of a machine has them."""
        return Variables.parse(VARIABLES, self.files[VARIABLES])

    def packed(self) -> bytes:
        manifest = {'cluster': self.cluster, 'host': self.host, 'extras': self.extras,
                    'version': self.release.version, 'digest': self.release.digest,
                    'constraints': self.release.constraints,
                    'has_used_backup': self.has_used_backup}
        members = {FILES + name: data for name, data in self.files.items()}
        members[WHEEL] = self.release.wheel
        # It comes last, so that a file which was cut short lacks it.
        members[MANIFEST] = json.dumps(manifest, indent=2).encode()
        stream = io.BytesIO()
        with tarfile.open(fileobj=stream, mode='w') as tar:
            for name, data in members.items():
                info = tarfile.TarInfo(name)
                info.size = len(data)
                info.mode = 0o600
                tar.addfile(info, io.BytesIO(data))
        return stream.getvalue()


def read_bundle(path: str) -> Bundle:
    """Raises UsageError or OSError."""
    try:
        members = _members(path)
        if previous_release.MANIFEST in members:
            raise UsageError(previous_release.TWO_WAYS % path)
        manifest = json.loads(members.pop(MANIFEST))
        release = Release(manifest['version'], manifest['digest'], members.pop(WHEEL),
                          manifest['constraints'])
        files = {name.removeprefix(FILES): data for name, data in members.items()}
        if not all(map(FILE_NAME.fullmatch, [*files, manifest['cluster']])):
            raise ValueError('unexpected name')
        return Bundle(manifest['cluster'], manifest['host'], files, release,
                      tuple(manifest['extras']), manifest['has_used_backup'])
    except (tarfile.TarError, KeyError, TypeError, ValueError):
        raise UsageError('%s is damaged, or is not a bundle: copy it again from the directory that'
                         ' `neoctl init` wrote' % path)


def _members(path: str) -> dict[str, bytes]:
    members = {}
    with tarfile.open(path, 'r:') as tar:
        for info in tar:
            if content := tar.extractfile(info):
                members[info.name] = content.read()
    return members
