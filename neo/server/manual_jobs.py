"""The jobs of neobackup that somebody starts by hand, perhaps beside a neoserver."""
from ..backup.jobs.request import JobRequest
from ..cli.console import Console
from .backup_place import check_may_write, check_mounted


def run_beside_server(request: JobRequest, volume: str | None, console: Console) -> int:
    """`volume` is the data directory of the neoserver on which the command works, if any."""
    if request.changes_backup:
        check_mounted(request.location)
        # Neither the addresses nor the cluster id tell a copy from its original.
        if volume:
            check_may_write(request.location, request.access.endpoint, volume)
    return request.run(console)
