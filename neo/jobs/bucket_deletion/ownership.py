"""The owner of a prefix: the only cluster that deletes in it (docs/design/buckets.md).

Every cluster pins a prefix before it claims it, and an owner disregards only its own pin.  So two
clusters that both believe that they own it block each other, whatever the store does with
concurrent writes."""
import json
from typing import NamedTuple

from ...bucket.prefix import BucketClient
from ...client.exception import BucketRefused, MissingObject, RequestRefused
from ...cluster.formatting import printable
from ...cluster.table.blob_settings import pin_of, url_of
from ...cluster.table.partition_table import PartitionTable
from ...cluster.table.sites import SiteRole, role_of
from ...protocol.limits import MAX_NAME
from . import pins

OWNER = 'owner'
FORMAT = 1
RECLAIM = 'run `neoctl blobs check`, then `neoctl set blob-store %s --take-over`'


class Owner(NamedTuple):
    """The prefix with the id `bucket` belongs to this cluster, which was then in the site `epoch`.
    """
    bucket: bytes
    cluster: str
    cluster_id: bytes
    epoch: int = 0


def read(client: BucketClient) -> Owner | None:
    """Return the owner, or None if there is none.  Raises BucketRefused if that is unreadable."""
    try:
        data = client.get(OWNER)
    except MissingObject:
        return None
    try:
        fields = json.loads(data)
        owner = Owner(bytes.fromhex(fields['id']), printable(fields['cluster'])[:MAX_NAME],
                      bytes.fromhex(fields['cluster_id']), int(fields['epoch']))
        if (fields['format'], len(owner.bucket), len(owner.cluster_id)) == (FORMAT, 8, 16):
            return owner
    except (ArithmeticError, AttributeError, LookupError, TypeError, ValueError):
        pass
    raise BucketRefused('%s/%s is corrupt, or was not written by this version of NEO: restore it,'
                        ' or choose another prefix' % (url_of(client.bucket), OWNER))


def wrong_owner_text(client: BucketClient) -> str:
    """Return what to do about an `owner` with another id than the cluster knows for its prefix."""
    return ('%s names another prefix than the one that this cluster has used. If no other cluster'
            ' uses this location, delete that object, %s'
            % (client.url(OWNER), RECLAIM % url_of(client.bucket)))


def pin(client: BucketClient, cluster: str, cluster_id: bytes) -> None:
    """Create the pin of a cluster that has references to this prefix, unless it exists."""
    pins.create(client, pin_of(cluster_id), 'cluster ' + cluster)


def establish(client: BucketClient, me: Owner, table: PartitionTable) -> Owner:
    """Return the owner.  The prefix passes to the site that is active in a later epoch."""
    owner = claim(client, me)
    if owner.bucket != me.bucket:
        raise RequestRefused(wrong_owner_text(client))
    pin(client, me.cluster, me.cluster_id)
    if inherits(me, owner, table):
        return take_over(client, me)
    return owner


def inherits(me: Owner, owner: Owner, table: PartitionTable) -> bool:
    """Return whether the next round of this cluster takes the prefix from `owner`."""
    standbys = table.policies.blobs.standbys
    sites = [site.cluster_id for site in (me, table.upstream, *standbys) if site]
    is_successor = role_of(table) is SiteRole.ACTIVE and owner.epoch < me.epoch
    return is_successor and owner.cluster_id in sites


def claim(client: BucketClient, owner: Owner) -> Owner:
    """Make this cluster the owner of an empty prefix.  Return the owner that the prefix has then,
    which may be another one.  Raises BucketRefused if it has no owner, is not empty, and was
    never used by this cluster."""
    found = read(client)
    if found is not None:
        return found
    has_lost_owner = pins.read(client, pin_of(owner.cluster_id)) is not None
    for listed in () if has_lost_owner else client.list():
        if listed.key and listed.key != OWNER and not listed.key.startswith(pins.PINS):
            url = url_of(client.bucket)
            raise BucketRefused('%s is not empty, and has no object `owner`: choose another prefix.'
                                ' If this cluster already uses it, %s' % (url, RECLAIM % url))
    return write(client, owner)


def take_over(client: BucketClient, owner: Owner) -> Owner:
    """Make this cluster the owner, and return the result like `claim`.  The prefix keeps its id.
    The previous owner keeps a pin, until it becomes a standby or the operator removes that."""
    previous = read(client)
    if previous is None:
        return claim(client, owner)
    pin(client, previous.cluster, previous.cluster_id)
    return write(client, owner._replace(bucket=previous.bucket))


def write(client: BucketClient, owner: Owner) -> Owner:
    pin(client, owner.cluster, owner.cluster_id)
    client.put(OWNER, json.dumps({
        'format': FORMAT, 'id': owner.bucket.hex(), 'cluster': owner.cluster,
        'cluster_id': owner.cluster_id.hex(), 'epoch': owner.epoch}).encode() + b'\n')
    return read(client) or owner
