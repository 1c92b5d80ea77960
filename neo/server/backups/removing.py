"""`neobackup --remove` beside a neoserver.  Only the running site can tell that it has replaced an
old backup, and that no restore has yet to finish reading that."""
import os
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from ...backup.access import Access
from ...backup.location import Location
from ...backup.store.errors import BackupError
from ...cli.console import Console
from ...cluster.monitoring.health import is_restoring
from ...local import control
from ...protocol.packets import DescribeCluster
from ...restoring.old_backup_removal import OldBackupRemoval
from ...restoring.places import place_at, site_of
from ..own_cluster import OwnCluster, last_backed_up
from .backup_place import check_may_write
from .manual_jobs import server_backup
from .old_backup_watch import OldBackupWatch
from .old_backups import OldBackups

ANSWER = 10.0                   # seconds in which a running cluster describes itself
NO_SERVER = ('%s is not among the backups of a neoserver that runs here. Run this command on a'
             ' server of that site, or in its container')
NOT_NOW = '%s, so the old backup may still be needed. Nothing was removed'


def remove(location: Location, volume: str | None, access: Access, console: Console,
           confirm: Callable[[str, str], None] | None) -> None:
    """`confirm` takes the cluster and its loss.  Without it, only show the loss.  Raises what a
    JobRequest does."""
    server = server_backup(volume, site_of(location), access)
    if server is None:
        raise BackupError(NO_SERVER % location)
    with closing(control.Control(server.volume)) as connection:
        connection.become_its_user()    # the server's variables can name a program to run
        os.environ.update(connection.ask(control.DESCRIBE)['environment'])
    place = place_at(server.place, access._replace(key_file=server.key_file))
    if site_of(location) != location:
        location = server.place.child(location.name)    # as the server spells it
    cluster = OwnCluster(server.volume)

    def site_cluster() -> bytes:
        description = cluster.wait_running(ANSWER)
        if why := why_not_now(control.ask(server.volume, control.DESCRIBE), description):
            raise BackupError(NOT_NOW % why)
        check_may_write(server.place, access.endpoint, server.volume)
        assert description is not None and description.cluster_id is not None
        return description.cluster_id

    known = OldBackups(Path(server.volume), server.place)
    # Another member may have removed it, and the status here still names it.
    OldBackupWatch(place, known).look(place.location_for(site_cluster()))
    removal = OldBackupRemoval(place, location, site_cluster, console)
    if confirm is None:
        console.show(removal.loss())
        return
    removal.run(lambda loss: confirm(cluster.description().cluster, loss))
    known.forget(location)
    console.show('the old backup %s is removed' % location)


def why_not_now(facts: control.Message, description: DescribeCluster.Answer | None) -> str:
    """`facts` are those of the supervisor.  `description` is None unless the cluster runs."""
    if description is None:
        return 'the cluster is not running'
    if facts['is_busy']:
        return 'another command is changing this server'
    if is_restoring(description):
        return 'a restore has not finished'
    if facts['needs_decision']:
        return 'the status of this server asks for a decision about the site'
    if not last_backed_up(description):
        return 'the present data has no complete backup yet'
    return ''
