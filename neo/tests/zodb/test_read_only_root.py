"""An application in a container whose only writable directory is its volume."""
import os
import subprocess
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path

import pytest
import transaction
import ZODB
from ZODB.blob import Blob
from ZODB.FileStorage import FileStorage
from ZODB.utils import u64

from ...client.exception import NEOStorageError
from ...client.Storage import Storage
from ..daemons import Cluster
from ..forkserver import ROOT
from .blob_calls import commit

CONTENT = b'of several chunks' * 40_000

# Only this namespace's view of each mount becomes read-only, never the file system itself.
CONFINE = '''set -e
mount --bind "$0" "$0"
for path in / /tmp /var/tmp /usr/tmp "$PWD"; do
    test ! -e "$path" || mount -o remount,bind,ro "$(findmnt -fno TARGET -T "$path")"
done
exec "$@"'''


def test_the_blob_dir_is_enough(cluster: Cluster, tmp_path: Path) -> None:
    if subprocess.run(['unshare', '--mount', 'true'], capture_output=True).returncode:
        pytest.skip('no mount namespace can be created here')
    with closing(FileStorage(str(tmp_path / 'Data.fs'), blob_dir=str(tmp_path / 'old'))) as source:
        commit(source, imported=CONTENT)
    environment = {name: value for name, value in os.environ.items()
                   if name not in ('TMPDIR', 'TEMP', 'TMP')}
    subprocess.run(['unshare', '--mount', '--propagation', 'private', 'sh', '-c', CONFINE, tmp_path,
                    sys.executable, '-m', __name__, cluster.masters, cluster.name, tmp_path],
                   check=True, timeout=120, cwd=ROOT, env=environment)


def application(masters: str, name: str, volume: str) -> None:
    with pytest.raises(FileNotFoundError):
        tempfile.gettempdir()
    storage = Storage(masters, name, blob_dir=volume + '/blobs', client='zope', var=volume)
    storage.copyTransactionsFrom(FileStorage(volume + '/Data.fs', blob_dir=volume + '/old'))
    with closing(ZODB.DB(storage)) as db:
        with db.transaction() as connection:
            blob = connection.root()['imported']
            assert Path(blob.committed()).read_bytes() == CONTENT
            with blob.open('a') as file:
                file.write(b'more')
        db.undo(db.undoLog()[0]['id'])
        transaction.commit()
        with db.transaction() as connection:
            connection.add(blob := Blob())
            with blob.open('w') as file:
                file.write(b'garbage')
        assert u64(blob._p_oid) in storage.pack(time.time(), db.references).oids
        with db.transaction() as connection, connection.root()['imported'].open() as file:
            assert file.read() == CONTENT
    assert list(Path(volume).glob('zope-*.cache'))

    with closing(ZODB.DB(Storage(masters, name))) as db, db.transaction() as connection:
        with pytest.raises(NEOStorageError, match='Set blob-dir or TMPDIR'):
            connection.root()['imported'].open()


if __name__ == '__main__':
    application(*sys.argv[1:])
