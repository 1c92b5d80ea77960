"""The cluster that replaces a lost one, as the target of a restore from the site's bucket."""
from ..backup.source.connector import Connector
from ..commands.base.connection import Connection
from ..copying.backup.source import BackupSource
from ..copying.endpoints import Destination
from ..protocol.packets import Truncate
from . import blob_prefix
from .catalog import Point
from .copier import Copier
from .generations import Generations
from .procedure import Method, Plan
from .recovery import Recovery
from .targets import ClusterTarget


class NewCluster(ClusterTarget):
    """It has no data of the site, so nothing is backed up or verified beforehand."""

    def __init__(self, copier: Copier, connect: Connector, admin: Connection,
                 generations: Generations, has_other_site: bool) -> None:
        super().__init__(copier, connect)
        self.recovery = Recovery(admin, generations)
        self._admin = admin
        self._has_other_site = has_other_site

    def plan(self, point: Point) -> Plan:
        risks = self.recovery.risks(self._has_other_site)
        method = Method.ERASE if self.recovery.must_be_emptied else Method.COPY
        return Plan(self, point, method, risks=tuple(risks))

    def remove(self, plan: Plan) -> None:
        self.copier.console.inform(self._admin.ask_when_ready(Truncate(0)).message)

    def destination(self, source: BackupSource) -> Destination:
        if not self.recovery.table.policies.blobs.buckets:
            blobs = blob_prefix.settings_in(source.directory, source.branch)
            blob_prefix.take_over(self._admin, blobs, self.copier.console.inform)
        return super().destination(source)
