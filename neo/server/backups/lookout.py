"""Gathering the facts from which right_to_write.py decides."""
import os
import time

from ...backup.location import InBucket
from ...backup.saving.appending import Copying
from ...backup.saving.coverage import Coverage, coverage_of
from ...backup.store.directory import Directory
from ...backup.store.file_format import Name
from ...cluster.ids import time_of
from ...cluster.monitoring.health import is_restoring
from ...protocol.packets import DescribeCluster
from ...protocol.types import TurnRequest
from ..own_cluster import OwnCluster
from ..volume import Volume
from .backup_place import FAILURES, BackupPlace, endpoint_in
from .last_place import LastPlace, Sighting
from .right_to_write import Data, Facts, Record, Turn, is_own, was_writer

AS_DATA = {Coverage.ALL: Data.ALL, Coverage.LACKING: Data.LACKING,
           Coverage.UNSETTLED: Data.UNSETTLED}
OF_THIS_CLUSTER = AS_DATA.values()


class Lookout:
    """As of the last look, `location` is the cluster's own backup, which has so many `files`, and
    `error` says why the data was unknown.  The `record` has been the same `since` that monotonic
    time.  The methods raise FAILURES."""

    def __init__(self, site: BackupPlace, volume: Volume, cluster: OwnCluster) -> None:
        self.location = site.place
        self.files = 0
        self.error: Exception | None = None
        self._site = site
        self._volume = volume
        self._cluster = cluster
        self._cluster_id = b''
        self._earlier_clusters: set[bytes] | None = None
        self._address = str(site.place)
        if site.backups.is_bucket:      # the same URL at another provider is another place
            self._address += ' ' + endpoint_in(os.environ)
        self._last_place = LastPlace(str(volume.path))
        self.record = site.writer.read()
        self.since = time.monotonic()
        self._has_changed = False

    def _read_record(self) -> None:
        record = self._site.writer.read()
        if record != self.record:
            # A record that appears may have come with a disk, or from the off-site copy.
            self._has_changed |= self.record is not None
            self.record = record
            self.since = time.monotonic()

    def _read_record_and_claims(self) -> None:
        """The member with the turn may replace the record before the primary answers, even several
        times.  So a record that does not fit the claims counts only if it is still there."""
        writer = self._site.writer
        claims = writer.claims
        self._read_record()
        while True:
            record = self.record
            claims.ask(writer.key_of_turn(record), TurnRequest.ASK)
            if record is None or claims.turn is not Turn.OTHER:
                return
            if is_own(claims.of(record.site), record, must_be_last=True):
                return
            self._read_record()
            if self.record == record:
                return

    def look(self, description: DescribeCluster.Answer) -> Facts:
        """The order matters.  The data counts for a record that was there before and after it.  The
        claims come last, because the cluster notes each token before the backup gets it."""
        assert description.cluster_id is not None
        self._cluster_id = description.cluster_id
        self._read_record()
        began = time.monotonic()
        data = self._data_or_unknown(description)
        is_replaced = self._is_replaced(data)
        self._read_record_and_claims()
        record = self.record
        writer = self._site.writer
        claims = writer.claims

        # Somebody may have put the files of the site back.
        is_complete = description.last_tid and not is_restoring(description)
        has_site = is_complete and data in OF_THIS_CLUSTER
        has_changed, self._has_changed = self._has_changed, False
        return Facts(record, claims.of(record.site) if record else claims.latest(), data,
                     claims.turn, max(0.0, began - self.since), has_changed,
                     may_be_other_disk=record is not None and writer.may_be_other_disk(record),
                     saved_in=self._saved_in(data), is_replaced=is_replaced,
                     is_new=self._volume.awaits_restore and not has_site,
                     is_serving=claims.is_serving or self._has_served_unchecked(description))

    def _has_served_unchecked(self, description: DescribeCluster.Answer) -> bool:
        """Return whether the cluster has taken commits after a start without its backup."""
        since = self._volume.unchecked_since()
        return since is not None and time_of(description.last_tid) > since

    # -- the transactions -------------------------------------------------------------------------
    def _data_or_unknown(self, description: DescribeCluster.Answer) -> Data:
        self.error = None
        try:
            return self._data(description)
        except FAILURES as error:
            self.error = error
            return Data.UNKNOWN

    def _data(self, description: DescribeCluster.Answer) -> Data:
        backups = self._site.backups
        self.location = backups.location_for(self._cluster_id)
        if not backups.may_continue(self._cluster_id):
            return Data.OF_OTHER_CLUSTER
        with backups.access.opened(self.location) as directory:
            directory.inspect()
            self.files = len(directory.intact) + len(directory.damaged)
            if self.files:
                return self._compare(directory, description)
        return Data.NOT_BEGUN if self._site.latest_cluster() else Data.NO_SITE

    def _is_replaced(self, data: Data) -> bool:
        """This reads every generation, so only the first look that needs it does."""
        if data not in (Data.OF_OTHER_CLUSTER, Data.NOT_BEGUN) or self._volume.awaits_restore:
            return False
        if self._earlier_clusters is None:
            self._earlier_clusters = self._site.clusters()
        return self._cluster_id in self._earlier_clusters

    def _compare(self, directory: Directory, description: DescribeCluster.Answer) -> Data:
        if is_restoring(description):
            return Data.UNSETTLED
        with self._cluster.client(description) as source:
            copying = Copying(directory, source, notify=lambda text: None, stop=lambda: False)
            return AS_DATA[coverage_of(directory, copying, copying.read_state())]

    # -- a place that was emptied -----------------------------------------------------------------
    def finds_files(self, description: DescribeCluster.Answer) -> bool:
        """Return whether the cluster's backup has any file.  Unlike a look, this only lists."""
        assert description.cluster_id is not None
        backups = self._site.backups
        with backups.access.opened(backups.location_for(description.cluster_id)) as directory:
            return any(map(Name.parse, directory.medium.names()))

    def remember_backup(self, record: Record) -> None:
        self._last_place.remember(self._sighting(record))

    def has_seen_backup(self, record: Record) -> bool:
        return self._last_place.sighting == self._sighting(record)

    def _sighting(self, record: Record) -> Sighting:
        return Sighting(self._address, self._cluster_id.hex(), record.tenure)

    def _saved_in(self, data: Data) -> str | None:
        last = self._last_place.sighting
        if last is not None:
            is_same = (last.place, last.cluster_id) == (self._address, self._cluster_id.hex())
            return last.tenure if is_same else None
        if self.record is None and data is Data.NO_SITE and self._was_reported():
            return ''
        return None

    def _was_reported(self) -> bool:
        """Return whether the cluster knows of a backup there.  The volume does not if it has just
        joined, or has saved no sighting.  The same path may be another disk on another member."""
        place = self._site.place
        names = self._cluster.reported_backups()
        if isinstance(place, InBucket):
            return any(name.startswith('%s/' % place) for name in names)
        has_written = any(map(was_writer, self._site.writer.claims.saved.read()))
        path = os.path.abspath(place.path)
        return has_written and any(name.endswith(':' + path) for name in names)
