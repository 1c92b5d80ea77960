"""What a neoserver's own jobs ask of its backup."""
import sys
from collections.abc import Callable
from logging import INFO, WARNING

from ...backup.access import Access
from ...backup.backup import BUCKET_INTERVAL
from ...backup.jobs.backing_up import BackupRequest
from ...backup.jobs.comparing import ComparisonRequest
from ...backup.location import InBucket, Location
from ...backup.source.connector import Connector
from ...cli.console import Console, Stop
from ...cli.progress import Progress
from ...commands.base.connection import settings_by_file
from ...configuration import option_sources as sources
from ...configuration.client_options import complete_client, credentials
from ...configuration.option_values import integer, time_to_keep
from ..settings import Backup

INTERVAL = 2                    # seconds between two files on a disk: fsyncs delay the database's
SHARE = 'background-share'


def follow_request(backup: Backup, location: Location, conf: str) -> BackupRequest:
    """`conf` is the server's file for the commands.  Raises UsageError."""
    interval = BUCKET_INTERVAL if isinstance(location, InBucket) else INTERVAL
    return BackupRequest(location, Access(backup.key_file), _connector(conf), follow=True,
                         interval=interval, keep=time_to_keep(backup.keep), share=_share())


def check_request(backup: Backup, location: Location, conf: str) -> ComparisonRequest:
    """Raises UsageError."""
    return ComparisonRequest(location, Access(backup.key_file), _connector(conf), share=_share())


def logging_console(log: Callable[[int, str], None]) -> Console:
    def notify(text: str) -> None:
        log(WARNING, text)

    def inform(text: str) -> None:
        log(INFO, text)

    return Console('neobackup', Progress(sys.stderr), Stop(), notify, inform, _never, _never)


def _connector(conf: str) -> Connector:
    client = settings_by_file(conf)
    complete_client(client, writes=False)
    return Connector(client.cluster, client.masters, {'compress': False, **credentials(client)})


def _share() -> float | None:
    """NEO_BACKGROUND_SHARE counts for the server as it does for neobackup."""
    host = sources.host_of(None)
    settings = sources.Settings(host, sources.environment([SHARE], host.text))
    percent: int | None = settings.value(SHARE, integer(1, 100))
    return None if percent is None else percent / 100


def _never(*arguments: object) -> None:
    raise AssertionError('these jobs repeat their steps by themselves, and ask nobody')
