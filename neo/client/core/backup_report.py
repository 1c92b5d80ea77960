"""Telling the primary that a backup is complete."""
from typing import Any

from ...protocol.packets import ReportBackup
from ...protocol.types import ClusterState
from ..exception import RequestRefused
from .pack_requests import Order


class BackupReport(Order):
    """The backup has all up to `tid`, which was the last transaction at the time `at`."""

    __slots__ = 'tid', 'at'

    def __init__(self, tid: int, at: float) -> None:
        super().__init__()
        self.tid, self.at = tid, at

    def resume(self, client: Any) -> None:
        if client.phase != ClusterState.RUNNING:
            client.operations.stall(self)
        elif client.primary.knows(ReportBackup):
            client.ask(client.primary,
                       ReportBackup(self.tid, max(0, int(client.now - self.at))), self)
        else:
            self.fail(client, RequestRefused(
                '%s runs an older release: upgrade it' % client.primary))

    def answered(self, client: Any, peer: Any, answer: Any) -> None:
        self.succeed(client)
