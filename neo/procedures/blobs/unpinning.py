"""The pins in buckets, for `neoctl print holds`, `retire` and `blobs unpin`."""
from argparse import Namespace
from contextlib import closing
from typing import NamedTuple

from ZODB.POSException import StorageError

from ...client.blobs.bucket.prefix import BucketClient
from ...client.blobs.deletion import ownership, pins
from ...cluster.monitoring.summary import Nothing
from ...cluster.table.blob_settings import pin_of, url_of
from ...protocol.packets import DescribeCluster, SetDeletion
from ...protocol.types import Bucket, Table
from ..admin_connection import Admins
from .blob_commands import settings_of, translated


class FoundPin(NamedTuple):
    bucket: Bucket
    pin: pins.Pin
    is_owned: bool              # the prefix is this cluster's, and not its upstream's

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


def find_pins(description: DescribeCluster.Answer,
              timeout: float) -> tuple[dict[str, list[FoundPin]], list[str]]:
    """Return the pins that this cluster may remove, by name, and why some buckets cannot be read.
    In a prefix of its upstream, those are the pins of backups, which may be its own."""
    by_name: dict[str, list[FoundPin]] = {}
    problems = []
    buckets, upstream = settings_of(description).buckets, Table.of(description.table).upstream
    for bucket in buckets:
        try:
            with closing(BucketClient(bucket, timeout)) as client:
                owner = ownership.read(client)
                listed = list(pins.listed(client))
        except StorageError as error:
            problems.append('the pins in %s cannot be read: %s' % (url_of(bucket), error))
            continue
        if owner is None:
            problems.append('the owner of %s is unknown' % url_of(bucket))
            continue
        is_ours = owner.cluster_id == description.cluster_id
        is_upstreams = upstream is not None and owner.cluster_id == upstream.cluster_id
        for pin in listed:
            found = FoundPin(bucket, pin, is_ours)
            may_remove = is_ours or is_upstreams and found.is_of_backup
            if may_remove and found.pin.name != pin_of(owner.cluster_id):
                by_name.setdefault(found.pin.name, []).append(found)
    return by_name, problems


@translated()
def unpin(options: Namespace, answers: Admins) -> str:
    """Remove a pin from the table, and from the prefixes that this cluster owns.  Return the
    answer.  Raises Nothing and NoAnswer."""
    description, name = answers(DescribeCluster()), options.pin
    settings = settings_of(description)
    if not pins.NAME.fullmatch(name) or not settings.buckets:
        raise Nothing('there is no such pin: see `neoctl print blobs`')
    if name == pin_of(description.cluster_id):
        raise Nothing('that is the pin of this cluster, which only blocks others')
    # First the table, or a worker would write the pin again.
    done = [answers(SetDeletion(None, None, name)).message]
    for bucket in settings.buckets:
        with closing(BucketClient(bucket, options.timeout)) as client:
            owner, pin = ownership.read(client), pins.read(client, name)
            if pin and owner and owner.cluster_id == description.cluster_id:
                pins.remove(client, name)
                done.append('%s no longer keeps objects for %s' % (url_of(bucket), pin.holder))
    if not any(done):
        raise Nothing('no prefix that this cluster owns has the pin %s: see `neoctl print blobs`'
                      % name)
    return '; '.join(filter(None, done))
