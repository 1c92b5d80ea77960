"""The pins in all buckets of a cluster, for `neoctl print holds` and `retire`."""
from contextlib import closing
from typing import NamedTuple

from ZODB.POSException import StorageError

from ...bucket.prefix import BucketClient
from ...cluster.monitoring.summary import Nothing
from ...cluster.table.blob_settings import live_buckets, pin_of, url_of
from ...cluster.table.partition_table import PartitionTable
from ...protocol.packets import DescribeCluster
from ...protocol.types import BlobSettings, Bucket
from ..bucket_deletion import ownership, pins


class FoundPin(NamedTuple):
    bucket: Bucket
    pin: pins.Pin
    is_owned: bool              # the prefix is this cluster's, which accepts writes
    is_removable: bool = True   # by this cluster

    @property
    def is_of_backup(self) -> bool:
        return not pins.SITE.match(self.pin.name)

    def remove(self, timeout: float) -> None:
        try:
            with closing(BucketClient(self.bucket, timeout)) as client:
                pins.remove(client, self.pin.name)
        except StorageError as error:
            raise Nothing('the pin is still in %s: %s. Correct that, and run `neoctl retire %s'
                          ' --force` on the active site'
                          % (url_of(self.bucket), error, self.pin.name)) from error


def find_pins(description: DescribeCluster.Answer, settings: BlobSettings,
              timeout: float) -> tuple[dict[str, list[FoundPin]], list[str]]:
    """Return the pins by name, and why some buckets cannot be read.  Unless this cluster is the
    writable owner, it can remove only the pins of backups, which may be its own."""
    by_name: dict[str, list[FoundPin]] = {}
    problems = []
    table = PartitionTable.unpack(description.table)
    sites = [description.cluster_id, table.upstream and table.upstream.cluster_id]
    # A worker may write these at any moment.
    due = [pins.Pin(pin_of(id), 'cluster ' + name) for name, id in settings.standbys]
    for bucket in live_buckets(settings):
        try:
            with closing(BucketClient.of_cluster(bucket, timeout)) as client:
                owner = ownership.read(client)
                listed = {pin.name: pin for pin in (*due, *pins.listed(client))}
        except StorageError as error:
            problems.append('the pins in %s cannot be read: %s' % (url_of(bucket), error))
            continue
        if owner is None:
            problems.append('the owner of %s is unknown' % url_of(bucket))
            continue
        is_ours = owner.cluster_id == description.cluster_id and not table.read_only
        of_owner = pin_of(owner.cluster_id)     # its successor will write that one
        listed.setdefault(of_owner, pins.Pin(of_owner, 'the owner'))
        for pin in listed.values():
            found = FoundPin(bucket, pin, is_ours)
            may_remove = is_ours or owner.cluster_id in sites and found.is_of_backup
            by_name.setdefault(pin.name, []).append(
                found._replace(is_removable=may_remove and pin.name != of_owner))
    return by_name, problems
