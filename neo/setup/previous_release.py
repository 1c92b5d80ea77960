"""Recognizes what NEO 2.9 has installed, so that the commands leave it alone."""
import os
from pathlib import Path

from ..configuration.conf_syntax import UsageError

LAYOUT = 'cluster.json'         # in its directory of bundles
MANIFEST = 'bundle.json'        # in each bundle
RECORD = 'installed.json'       # in /etc/neo, and in the directory of an application's files
TWO_WAYS = ('%s is from an installation of NEO 2.9, so nothing was changed. The file UPGRADE has'
            ' two ways: "Keep the daemons of an installation", and "Turn an installation into'
            ' neoservers"')


def refuse_directory(directory: Path) -> None:
    if os.path.lexists(directory / LAYOUT):
        raise UsageError(TWO_WAYS % directory)


def refuse_installed(directory: str) -> None:
    if os.path.lexists(Path(directory, RECORD)):
        raise UsageError(TWO_WAYS % directory)
