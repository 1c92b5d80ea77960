"""Reporting a completed backup to the primary."""
from typing import TYPE_CHECKING

from ...protocol.packets import ReportBackup
from .pack_requests import PrimaryRequest

if TYPE_CHECKING:
    from .client import Client


class BackupReport(PrimaryRequest):
    """The backup is complete up to `tid`, which was the last transaction at the time `at`."""

    __slots__ = 'tid', 'at'

    def __init__(self, tid: int, at: float) -> None:
        super().__init__()
        self.tid, self.at = tid, at

    def send(self, client: 'Client') -> None:
        self.ask_if_known(client, ReportBackup(self.tid, max(0, int(client.now - self.at))))
