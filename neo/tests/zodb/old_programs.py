"""Programs and applications of an older release, for a cluster that this one cannot connect to."""
from pathlib import Path

from ...local.process import Process
from ..daemons import Cluster
from ..former import Releases

APPLICATION = '''
from pathlib import Path
from ZODB.blob import Blob
from ZODB.Connection import TransactionMetaData
from ZODB.POSException import POSKeyError
from ZODB.serialize import ObjectWriter
from ZODB.utils import p64, z64
from neo.client.Storage import Storage

def main(argv=None):
    masters, name, records, blobs = %r
    storage, transaction = Storage(masters, name), TransactionMetaData()
    storage.tpc_begin(transaction)
    for oid, data in (records | blobs).items():
        try:
            serial = storage.load(p64(oid))[1]
        except POSKeyError:
            serial = z64
        if oid in blobs:
            Path('upload').write_bytes(data)
            storage.storeBlob(p64(oid), serial, ObjectWriter().serialize(Blob()), 'upload', '',
                              transaction)
        else:
            storage.store(p64(oid), serial, data, '', transaction)
    storage.tpc_vote(transaction)
    Path('tid').write_bytes(storage.tpc_finish(transaction))
    storage.close()
'''


def run(releases: Releases, cluster: Cluster, module: str, *arguments: object) -> tuple[int, str]:
    """Return the exit status and the output of `module.main()`."""
    process = Process('old', module, arguments, cluster.directory, releases)
    process.output.write_text('')
    return process.start().wait(120), process.log()


def commit(releases: Releases, cluster: Cluster, records: dict[int, bytes],
           blobs: dict[int, bytes] | None = None) -> int:
    """Commit these objects, and return the tid."""
    directory = Path(cluster.directory)
    # A new name each time, because Python may have cached the previous module.
    source = directory / ('application%d.py' % len(list(directory.glob('*.py'))))
    source.write_text(APPLICATION % ((cluster.masters, cluster.name, records, blobs or {}),))
    status, output = run(releases, cluster, source.stem)
    assert status == 0, output
    return int.from_bytes((directory / 'tid').read_bytes())


def stop(cluster: Cluster) -> None:
    for daemon in cluster.daemons:
        assert daemon.stop() == 0


def upgrade(releases: Releases, cluster: Cluster) -> None:
    """Stop all nodes, and start them with this release."""
    stop(cluster)
    releases.upgraded = {daemon.name for daemon in cluster.daemons}
    cluster.start()
