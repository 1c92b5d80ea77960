"""A prefix in a bucket as the place of a site.  Each cluster has a generation below it."""
import re
from collections.abc import Callable
from contextlib import closing, suppress

from ...backup.location import InBucket, Location
from ...backup.medium.bucket import BucketMedium
from ...backup.store.file_format import Extent, Name
from ...client.exception import BucketRefused
from ...commands.base.connection import Connection
from ..generations import NAME, Generations
from ..recovery import describe_running, has_data_of_site
from .interface import REPLACED, SitePlace

OF_REPLACED_DATA = re.compile(REPLACED % '[0-9a-f]{8}')


class SiteBucket(SitePlace):

    is_bucket = True
    location: InBucket

    def _generations(self) -> Generations:
        return Generations(self.location, self.access.endpoint)

    def _medium(self) -> closing[BucketMedium]:
        return closing(BucketMedium(self.location.in_store(self.access.endpoint)))

    def newest(self) -> Location | None:
        if NAME.fullmatch(self.location.name):
            return None
        with suppress(BucketRefused):   # whoever opens it as a backup reports that
            if not self._is_backup():
                for generation in self._generations().written[-1:]:
                    return generation.url
        return None

    def _is_backup(self) -> bool:
        with self._medium() as medium:
            keys = (listed.key for listed in medium.client.list('0', recursive=False))
            return any(Extent.parse(key) or Name.parse(key) for key in keys)

    def latest_cluster(self) -> str | None:
        for generation in self._generations().written[-1:]:
            with self.access.opened(generation.url) as directory:
                directory.inspect()
            return generation.cluster
        return None

    def latest(self, inform: Callable[[str], None] = lambda text: None,
               is_for_time: bool = False) -> Location:
        return self._generations().latest(self.access, inform, is_for_time).url

    def last_tid(self) -> int:
        written = self._generations().written
        return written[-1].last if written else 0

    def before(self, location: Location) -> list[Location]:
        found = NAME.fullmatch(location.name)
        if found is None or found[1] == '1':
            return []
        with suppress(BucketRefused):   # the credentials may reach only this generation
            return [generation.url for generation in self._generations().written
                    if generation.number < int(found[1])]
        return []

    def left_behind(self, in_use: Location) -> list[Location]:
        with self._medium() as medium:
            names = list(medium.client.subdirectories())
        numbers = {name: int(found[1]) for name in [*names, in_use.name]
                   if (found := NAME.fullmatch(name))}
        earlier = sorted((number, name) for name, number in numbers.items()
                         if number < numbers[in_use.name])
        replaced = sorted(filter(OF_REPLACED_DATA.fullmatch, names))
        return [self.location.child(name) for name in [name for _, name in earlier] + replaced]

    def other_layout(self) -> Location | None:
        with self._medium() as medium:
            has_files = any(Name.parse(name) for name in medium.names())
        return self.location if has_files else None

    def location_for(self, cluster_id: bytes) -> Location:
        return self._generations().of(cluster_id).url

    def backup_of(self, cluster_id: bytes) -> Location | None:
        generations = self._generations()
        own = generations.of(cluster_id)
        if generations.written and own == generations.next_of(cluster_id):
            return None
        return own.url

    def own_backup(self, admin: Connection) -> Location | None:
        cluster_id = describe_running(admin).cluster_id
        assert cluster_id is not None
        generations = self._generations()
        own = generations.of(cluster_id)
        if own.last or has_data_of_site(admin, generations.written):
            return own.url
        return None

    def may_continue(self, cluster_id: bytes) -> bool:
        generations = self._generations()
        own = generations.of(cluster_id)
        return all(other.number <= own.number for other in generations.written)

    def begin_generation(self, cluster_id: bytes) -> tuple[Location, Location]:
        generations = self._generations()
        return generations.written[-1].url, generations.next_of(cluster_id).url
