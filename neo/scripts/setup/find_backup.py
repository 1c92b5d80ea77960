"""Tells the installer whether the installation's backup has any transactions.  It writes nothing.

    python -m neo.scripts.setup.find_backup DIR|URL
"""
import sys

from ZODB.POSException import POSError

from ...backup.store.directory import Directory
from ...backup.store.errors import BackupError
from ...cluster.formatting import printable
from ...cluster.table.blob_settings import SCHEME
from ...history.errors import MigrationError, reason
from ...restoring.generations import Generations
from ...restoring.places import SiteDirectory
from ...runtime.system.output import program
from ...setup.bundles.backup_secrets import KEY
from ...setup.bundles.config_files import ETC
from ...setup.install.earlier_backup import FOUND, NOT_FOUND


def is_in_bucket(url: str) -> bool:
    written = Generations(url).written
    if written:
        written[-1].check_key('%s/%s' % (ETC, KEY))     # or it is the backup of another site
    return bool(written)


def is_in_directory(path: str) -> bool:
    directory = Directory(SiteDirectory(path, None).latest())
    directory.inspect()
    if any(name.last for name in directory.intact):
        return True
    if directory.damaged:
        raise BackupError('its files are damaged')
    return False


@program('find backup')
def main(arguments: list[str]) -> int:
    location, = arguments
    try:
        if location.startswith(SCHEME):
            is_found = is_in_bucket(location)
        else:
            is_found = is_in_directory(location)
    except (MigrationError, POSError, OSError) as error:
        print(printable(reason(error)))
        return 1
    print(FOUND if is_found else NOT_FOUND)
    return 0


if __name__ == '__main__':
    sys.exit(main(sys.argv[1:]))
