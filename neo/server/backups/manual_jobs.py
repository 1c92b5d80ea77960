"""The jobs of neobackup that somebody starts by hand, perhaps beside a neoserver.  One that changes
the server's backup pauses it (docs/design/server.md, "Commands beside the server")."""
import os
import time
from contextlib import closing, suppress
from dataclasses import dataclass, replace

from ...backup.access import Access
from ...backup.jobs.request import JobRequest
from ...backup.location import InBucket, Location, parse_location
from ...backup.store.errors import BackupError, Busy
from ...cli.console import Console
from ...local import control
from ...restoring.places import site_of
from .backup_place import BackupPlace, check_may_write, check_mounted, endpoint_in
from .pause import Pause

ANSWER = 10.0                   # seconds in which a supervisor describes itself
STOPPING = 30.0                 # … in which the writer stops, if that is another member
POLL = .5


@dataclass(frozen=True)
class ServerBackup:
    """The backup of the running neoserver on `volume`."""
    volume: str
    place: Location
    key_file: str | None
    keep: str


def server_backup(volume: str | None, location: Location, access: Access) -> ServerBackup | None:
    """Return the backup of the neoserver on this volume, if the location is part of it."""
    if volume is None:
        return None
    facts = None
    with suppress(control.ControlError):        # it is stopped, or that of another user
        facts = control.ask(volume, control.DESCRIBE, ANSWER)
    if facts is None or facts['place'] is None:
        return None
    place = parse_location(facts['place'])
    if isinstance(location, InBucket):
        endpoints = {access.endpoint.rstrip('/') or endpoint_in(os.environ),
                     endpoint_in(facts['environment'])}
        is_same = site_of(location) == place and len(endpoints - {''}) < 2
    else:
        is_same = os.path.realpath(location.path) == os.path.realpath(str(place))
    if not is_same:
        return None
    return ServerBackup(volume, place, facts['key_file'], facts['keep'])


def check_may_change(request: JobRequest, volume: str | None) -> None:
    """`volume` is the data directory of the neoserver on which the command works, if any.  Raises
    BackupError."""
    check_mounted(request.location)
    # Neither the addresses nor the cluster id tell a copy from its original.
    if volume:
        check_may_write(request.location, request.access.endpoint, volume)


class Unconfirmed(Exception):
    """The arguments of a `confirm` that must not keep the backup paused."""


def run_in_pause(request: JobRequest, server: ServerBackup, command: str, console: Console,
                 has_consent: bool) -> int:
    """The status names the `command`.  Without consent in advance, the job leaves the pause to ask,
    and then begins again."""
    def interrupt(cluster: str, loss: str) -> None:
        raise Unconfirmed(cluster, loss)

    if not has_consent:
        try:
            return _run_in_pause(request, server, command, replace(console, confirm=interrupt))
        except Unconfirmed as unconfirmed:
            question = unconfirmed.args
        console.confirm(*question)
        console = replace(console, confirm=lambda cluster, loss: None)
    return _run_in_pause(request, server, command, console)


def _run_in_pause(request: JobRequest, server: ServerBackup, command: str, console: Console) -> int:
    access = request.access
    with (closing(BackupPlace(server.place, access.key_file, server.volume,
                              access.endpoint)) as site,
          closing(control.Control(server.volume)) as connection):
        # New files in a place that was emptied would let a mirror erase the last copy.
        if connection.ask(control.DESCRIBE)['needs_decision'] and not site.latest_cluster():
            raise BackupError('%s has no backup, and the server does not begin one: its status says'
                              ' why' % server.place)
        with Pause(connection, site, command).held():
            return _run_once_free(request, server.volume, console)


def _run_once_free(request: JobRequest, volume: str, console: Console) -> int:
    until = time.monotonic() + STOPPING
    while True:
        check_may_change(request, volume)       # another cluster may have taken over meanwhile
        try:
            return request.run(console)
        except Busy:
            if time.monotonic() > until:
                raise
        time.sleep(POLL)
