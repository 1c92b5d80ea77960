"""What a developer does with an empty cluster named `test`.  The workflow runs this on macOS.

    python -m neo.tests.posix.laptop MASTERS ADMIN [CA CERT KEY]
"""
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir, closing
from functools import partial
from tempfile import TemporaryDirectory

import ZODB
from ZODB.blob import Blob

from neo.client.Storage import Storage
from neo.scripts import start

NAMES = 'abcd'
CONTENT = os.urandom(2 << 20)           # more than a socket takes at once


def run(*command: str) -> None:
    sys.argv = list(command)
    assert not start.run(command[0]), command


def append(db: ZODB.DB, name: str) -> None:
    with db.transaction() as connection, connection.root()[name].open('a') as file:
        file.write(CONTENT)


def verify(db: ZODB.DB) -> None:
    with closing(db), db.transaction() as connection:
        for name in NAMES:
            with connection.root()[name].open() as file:
                assert file.read() == name.encode() + CONTENT


def main(masters: str, admin: str, *files: str) -> None:
    tls = dict(zip(('ca', 'cert', 'key'), files))
    options = ['--%s=%s' % item for item in tls.items()]
    with closing(ZODB.DB('old.fs', blob_dir='old')) as db, db.transaction() as connection:
        connection.root().update({name: Blob(name.encode()) for name in NAMES})
    run('neomigrate', '-s', 'old.fs', '--blob-dir', 'old', '-d', masters, '-c', 'test', *options)

    with closing(ZODB.DB(Storage(masters, 'test', **tls))) as db, ThreadPoolExecutor() as pool:
        list(pool.map(partial(append, db), NAMES))
    verify(ZODB.DB(Storage(masters, 'test', **tls)))

    for command in 'print summary', 'print node', 'top', 'truncate -n 0x0':
        run('neoctl', '-a', admin, *options, *command.split())

    run('neomigrate', '-s', masters, '-c', 'test', '-d', 'new.fs', '--blob-dir', 'new', *options)
    verify(ZODB.DB('new.fs', blob_dir='new'))
    run('neobackup', 'backup', '-m', masters, '-c', 'test', *options)
    run('neobackup', '--restore', 'backup', '--to-filestorage', 'Data.fs', '--blob-dir', 'blobs')
    verify(ZODB.DB('Data.fs', blob_dir='blobs'))


if __name__ == '__main__':
    with TemporaryDirectory() as directory, chdir(directory):
        main(*sys.argv[1:])
