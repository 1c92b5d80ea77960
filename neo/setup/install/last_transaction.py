"""Prints the last tid of the storage whose ZConfig section is on stdin, without changing it.

`neoctl install --zope` runs this as Zope's user and with Zope's interpreter: only that has the
storage's packages, and root must not act on a configuration that another user can write.
"""
import sys
from contextlib import closing
from tempfile import NamedTemporaryFile

from ...history.errors import MigrationError
from ...migrate.uris import URISide


def read_last_tid(section: bytes) -> int:
    with NamedTemporaryFile(suffix='.conf') as file:
        file.write(section)
        file.flush()
        uri = 'zconfig:' + file.name
        try:
            with closing(URISide(uri, read_only=True)) as side:
                tid: int = side.last_tid()
        except MigrationError as error:
            sys.exit(' '.join(str(error).replace(uri, 'it').split()))
    return tid


if __name__ == '__main__':
    print(read_last_tid(sys.stdin.buffer.read()))
