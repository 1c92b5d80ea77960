"""The backup of a neoserver's site: whose it is, and how another cluster takes it over."""
import math
import time
from collections.abc import Callable, Mapping
from contextlib import closing, suppress

from transaction.interfaces import TransientError
from ZODB.POSException import POSError

from ...backup.access import Access, medium_at
from ...backup.location import InDirectory, Location
from ...backup.source.source import State
from ...backup.store.errors import BackupError
from ...backup.store.keys import read_key_file
from ...backup.store.timeline_record import ACCEPTED
from ...bucket import aws_variables
from ...cluster.ids import tid_at
from ...history.errors import MigrationError
from ...local import control
from ...protocol.types import RestoreEnd
from ...restoring import places
from ...restoring.backups import sources_of
from ...restoring.recovery import NO_CLUSTER
from ..volume import Volume, is_unmounted_backup
from .admission import STAGING
from .right_to_write import SILENCE, Record
from .writer import POLL, Superseded, Writer

FAILURES = *NO_CLUSTER, MigrationError, POSError, TransientError, OSError, ValueError
IN_USE = ('another server is still writing the backup in %s, so this one must not continue it. If'
          ' the site has moved here, stop the other server first. For a staging copy, ' + STAGING)
CUT_OFF = ('the cluster is still writing the backup in %s, so it is running somewhere, and this'
           ' server is only cut off from it. Repair the network, or stop those servers for good'
           ' and repeat this command')


class InUse(BackupError):
    """Another cluster is the writer, and its server is running."""


class BackupPlace:
    """`place` is a directory, or the URL above the generations.  `directory` is the volume.  The
    methods raise FAILURES."""

    def __init__(self, place: Location, key_file: str | None, directory: str,
                 endpoint: str = '') -> None:
        check_mounted(place)
        self.place = place
        self.backups = places.place_at(place, Access(key_file, endpoint))
        self._key_file = key_file
        self._volume = Volume(directory)
        self._medium = medium_at(place, endpoint)
        self.writer = Writer(self._medium, directory)

    def close(self) -> None:
        self._medium.close()

    def another_writer(self) -> Writer:
        """Return one for another thread."""
        return Writer(self._medium, str(self._volume.path))

    def latest_cluster(self) -> str | None:
        """Return how the id of the cluster with the latest backup begins, or None if the place has
        no site."""
        if self._key_file:
            read_key_file(self._key_file)       # an empty place would not need it
        found = self.backups.latest_cluster()
        other = None if found else self.backups.other_layout()
        if other and self._volume.awaits_restore:
            raise BackupError('%s has a backup that neoserver has not made: restore it with `neoctl'
                              ' restore --in-place --from %s`, or choose an empty place'
                              % (other, other))
        if other == self.place:
            raise BackupError('%s has a backup that neoserver has not made: choose an empty place'
                              % other)
        return found

    def clusters(self) -> set[bytes]:
        """Return the ids of the clusters that have a backup there, and of those from whose backups
        they were restored."""
        found = set[bytes]()
        newest = self.backups.newest() or self.place
        for location in newest, *self.backups.before(newest):
            # An earlier backup may be damaged, or have another key.
            with suppress(*FAILURES), self.backups.access.opened(location) as directory:
                directory.inspect()
                if directory.any_file:
                    found.add(directory.any_file.cluster_id)
                found |= sources_of(directory)
        return found - {ACCEPTED}

    # -- another writer ---------------------------------------------------------------------------
    def check_unused(self, say: Callable[[str], None]) -> Record | None:
        """Return the record once no other cluster can be writing.  Raises InUse."""
        record = self.writer.read()
        if record is None or self.writer.is_own(record):
            return record
        seconds = self._silence_left(record)
        if seconds:
            say('checking for %d s that no other server is writing to %s' % (seconds, self.place))
        if self.writer.stays(record, seconds):
            return record
        self.check_unchanged(record)
        return self.writer.read()       # the server of this volume has taken over meanwhile

    def check_silent(self, say: Callable[[str], None]) -> None:
        """Raise InUse if this very cluster is still writing, although this member sees it down.
        Only a running cluster changes the token."""
        record = self.writer.read()
        seconds = self._silence_left(record) if record else 0
        if not (record and seconds):
            return
        say('checking for %d s that no server of this cluster is still writing to %s'
            % (seconds, self.place))
        until = time.monotonic() + seconds
        while time.monotonic() < until:
            time.sleep(POLL)
            found = self.writer.read()
            if found is None or found.token != record.token:
                raise InUse(CUT_OFF % self.place)

    def _silence_left(self, record: Record) -> int:
        """Return for how many more seconds the record must stay as it is.  The server of this
        volume may have seen the very same one earlier, as while the operator read its status."""
        watched = 0.0
        with suppress(control.ControlError):
            watch = control.ask(str(self._volume.path), control.DESCRIBE).get('watch')
            if watch and watch['record'] == list(record):
                watched = watch['seconds']
        return max(0, math.ceil(SILENCE - watched))

    def check_unchanged(self, seen: Record | None) -> None:
        """Raise InUse if another cluster has written since `check_unused`."""
        record = self.writer.read()
        if record != seen and not self.writer.is_own(record):
            raise InUse(IN_USE % self.place)

    def claim(self, seen: Record | None, renews: bool = False) -> None:
        """Get the right to write, unless another cluster has written since `check_unused`.  If this
        one has it already, it `renews` it to begin again in a place that was emptied."""
        record = self.writer.read()
        if self.writer.is_own(record):
            if not renews:
                return
            seen = record
        try:
            self.writer.take_over(seen)
        except Superseded:
            raise InUse(IN_USE % self.place) from None

    def begin_generation(self, state: State) -> Location:
        """Let the cluster in this state begin a backup of its own, as the site from now on.  Return
        where the latest backup then is."""
        earlier, location = self.backups.begin_generation(state.cluster_id)
        # This cluster existed before, so its own history does not show since when it is the site.
        start = RestoreEnd(state.history, max(tid_at(state.time), state.last + 1), state.last,
                           ACCEPTED)
        with self.backups.access.opened(location) as directory, directory.writing():
            directory.timelines.add((), [start])
        return earlier


def endpoint_in(environment: Mapping[str, str]) -> str:
    """Return '' if only the AWS configuration knows it."""
    return aws_variables.endpoint_in(environment).rstrip('/')


def check_mounted(location: Location) -> None:
    if isinstance(location, InDirectory) and is_unmounted_backup(location.path):
        raise BackupError('nothing is mounted at %s, so a backup there would be lost with this'
                          ' container' % location)


def check_may_write(location: Location, endpoint: str, directory: str) -> None:
    """Raise BackupError if the neoserver of `directory` has no right to write this backup."""
    place = places.site_of(location)
    with closing(medium_at(place, endpoint)) as medium:
        writer = Writer(medium, directory)
        record = None
        with suppress(FileNotFoundError):
            record = writer.read()
        if record is not None and not writer.is_own(record):
            raise BackupError('%s is the backup of a neoserver on another volume, so only that one'
                              ' may change it' % place)
