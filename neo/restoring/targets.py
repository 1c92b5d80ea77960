"""The targets that lose nothing by a restore, or that the copy job guards itself."""
from functools import partial

from ..backup.source.connector import Connector
from ..copying import endpoints
from ..copying.backup.source import BackupSource
from ..copying.cluster.restored import RestoredCluster
from ..copying.cluster.standby import Standby
from ..copying.endpoints import Destination
from ..copying.filestorage.target import RestoredFile
from .copier import Copier
from .procedure import Target


class FileTarget(Target):

    how_to_empty = 'remove the FileStorage and its blobs'

    def __init__(self, copier: Copier, path: str, blob_dir: str | None) -> None:
        super().__init__(copier)
        self._path = path
        self._blob_dir = blob_dir

    def destination(self, source: BackupSource) -> Destination:
        open_file = partial(RestoredFile, self._path, self._blob_dir, self.copier.console)
        return Destination(open_file, self._path, takes_blobs=self._blob_dir is not None)


class ClusterTarget(Target):
    """An empty cluster, or a staging copy that is refreshed."""

    how_to_empty = 'empty the cluster with `neoctl truncate 0x0`'

    def __init__(self, copier: Copier, connect: Connector) -> None:
        super().__init__(copier)
        self._connect = connect

    def destination(self, source: BackupSource) -> Destination:
        return Destination(partial(self._open, source), None, is_cluster=True)

    def _open(self, source: BackupSource, spool: str) -> endpoints.Target:
        client = self._connect(read_only=False)
        masters = self._connect.masters
        console = self.copier.console
        if source.plan.standby:
            return Standby(client, masters, console, spool, source)
        return RestoredCluster(client, masters, console, spool, source.plan.kept)
