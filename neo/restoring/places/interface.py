"""What the backups of a site's successive clusters need from their place."""
from abc import ABC, abstractmethod
from collections.abc import Callable

from ...backup.access import Access
from ...backup.location import Location
from ...commands.base.connection import Connection
from .mixture import Mixture

# These are inside the site's place.
REPLACED = 'replaced-%s'        # what a new cluster had before it was restored, by its id
WRITER = 'writer'               # a directory: which neoserver writes the backup


class SitePlace(ABC):
    """`location` is a directory, or the URL above the generations.  The methods raise BackupError,
    POSError or OSError if the place cannot be read."""

    is_bucket: bool

    def __init__(self, location: Location, access: Access) -> None:
        self.location = location
        self.access = access

    # -- reading ----------------------------------------------------------------------------------
    @abstractmethod
    def newest(self) -> Location | None:
        """Return the site's newest backup, complete or not.  Return None if the location is to be
        taken for a backup itself: it has the files of one, or there is none below it."""

    @abstractmethod
    def latest_cluster(self) -> str | None:
        """Return how the id of the site's latest cluster begins, or None if its backups have no
        transaction.  This writes nothing, and raises an error if the key does not fit."""

    @abstractmethod
    def latest(self, inform: Callable[[str], None] = lambda text: None,
               is_for_time: bool = False) -> Location:
        """Return the site's latest backup: a new cluster may not have completed one yet.  Raise
        UsageError if that is in doubt, unless the backup `is_for_time`, which decides by itself."""

    @abstractmethod
    def last_tid(self) -> int:
        """Return the highest tid in the names of the latest backup, or 0.  This reads no file."""

    @abstractmethod
    def before(self, location: Location) -> list[Location]:
        """Return the backups of the clusters before the one with this backup, oldest first."""

    @abstractmethod
    def left_behind(self, in_use: Location) -> list[Location]:
        """Return the backups in which nothing expires any more, even partly removed ones: those of
        earlier clusters, and of replaced data.  In a bucket, this costs one request."""

    @abstractmethod
    def other_layout(self) -> Location | None:
        """Return a backup that is one level away from where this place keeps them."""

    # -- the backup of one cluster ----------------------------------------------------------------
    @abstractmethod
    def location_for(self, cluster_id: bytes) -> Location:
        """Return the backup that this cluster has, or would begin."""

    @abstractmethod
    def backup_of(self, cluster_id: bytes) -> Location | None:
        """Return the same, unless that would begin a backup beside those of other clusters."""

    @abstractmethod
    def own_backup(self, admin: Connection) -> Location | None:
        """Return that location for a running cluster, or None if it must not write there before a
        restore, because it lacks the site's data.  Raises NO_CLUSTER too."""

    @abstractmethod
    def may_continue(self, cluster_id: bytes) -> bool:
        """Return whether the backups of this cluster would be the site's latest."""

    def for_replaced_data(self, cluster_id: bytes) -> Location:
        """Return a location that no later restore takes for the site's backup."""
        return self.location.child(REPLACED % cluster_id[:4].hex())

    # -- making way for another cluster -----------------------------------------------------------
    @abstractmethod
    def begin_generation(self, cluster_id: bytes) -> tuple[Location, Location]:
        """Make way for a new backup, even if the latest one is of this cluster id.  Return where
        that one then is, and the location for the new one."""

    def is_foreign(self, cluster_id: bytes) -> bool:
        """Return whether the backup of another cluster is where this one would write."""
        return False

    def is_moving(self) -> bool:
        """Return whether a `set_aside` has not finished."""
        return False

    def set_aside(self, cluster_id: bytes) -> Location | None:
        """Move such a backup out of the way, and return where it is.  The caller keeps the writers
        out."""
        return None

    # -- two clusters in one backup ---------------------------------------------------------------
    def mixture(self) -> Mixture | None:
        """Return the files of a lost cluster that were fetched to where a new one has its own."""
        return None

    def is_separating(self) -> bool:
        """Return whether a `separate` has not finished."""
        return False

    def separate(self) -> list[Location]:
        """Move that new cluster's files to where its replaced data would go, and return where that
        is.  The caller keeps the writers out."""
        return []
