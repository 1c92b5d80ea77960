"""The commands that set where new blobs go, and that forget a prefix (docs/blobs-in-s3.md)."""
from collections.abc import Callable
from functools import partial

from ....cluster.nodes.node import Peer, handles, refused
from ....cluster.table.blob_settings import (FORGOTTEN, bucket_of, is_forgotten, live_buckets,
                                             location_of, store_text, suspension_text, undo_advice,
                                             why_invalid, with_round, with_suspension)
from ....protocol.limits import MAX_BUCKETS
from ....protocol.packets import ForgetBucket, SetBlobStore
from ....protocol.types import MAX_ID, BlobSettings, Bucket, NodeKind
from ...announcements import ordered
from ..parts import MasterWithServing

NewId = Callable[[], int]       # returns a random generation


def _changed(before: BlobSettings, packet: SetBlobStore, new_id: NewId) -> tuple[BlobSettings, str]:
    """Return the new settings, and the answer for the operator.  Raises Refused."""
    bucket, buckets, moved = packet.bucket, before.buckets, ''
    if bucket is not None:
        known = bucket_of(before, bucket.id)
        if known is None:
            buckets = (*buckets, bucket)
            if live_buckets(before):
                moved = '. It is not a copy: existing blobs still need their previous prefix'
        elif known != bucket:
            buckets = tuple([bucket if other is known else other for other in buckets])
            moved = '. Blobs that were in %s are now read from the new location' % (
                location_of(known))
    above = before.above if bucket is None or packet.above is None else packet.above
    settings = before._replace(current=bucket and bucket.id, buckets=buckets, above=above)
    if bucket is not None and packet.adopts:
        settings = with_suspension(settings, 'a change of blob-store to existing objects')
        # All clusters begin with the same generation, and the prefix may have its markers.
        settings = settings._replace(generation=new_id())
        moved += '; ' + suspension_text(settings)
    if len(buckets) > MAX_BUCKETS:
        raise refused('the blobs are already in %d prefixes, which is the limit: empty one with'
                      ' `neoctl blobs move` and a pack, and wait for its deletion after'
                      ' blob-grace', MAX_BUCKETS)
    if why := why_invalid(settings):
        raise refused('%s', why)
    if bucket is not None and is_forgotten(before, bucket.id):
        settings = _recalled(settings, bucket, new_id)
        moved += '. It is no longer forgotten'
        if not packet.adopts:
            moved += '; ' + suspension_text(settings)
    return settings, store_text(settings) + moved


def _forgotten(settings: BlobSettings, packet: ForgetBucket,
               new_id: NewId) -> tuple[BlobSettings, str]:
    """Return the new settings, and the answer for the operator.  Raises Refused."""
    bucket = packet.bucket
    if bucket not in settings.buckets:
        raise refused('the cluster no longer has a prefix at that location')
    location, verb = location_of(bucket), 'would be' if packet.dry_run else 'is'
    was_forgotten = is_forgotten(settings, bucket.id)
    if packet.undo and was_forgotten:
        settings = _recalled(settings, bucket, new_id)
        text = '%s %s used again' % (location, verb)
        if not packet.dry_run:
            text += '. Let each backup run once; ' + suspension_text(settings)
    elif packet.undo:
        text = '%s is not forgotten' % location
    elif was_forgotten:
        text = '%s is already forgotten' % location
    elif bucket.id == settings.current:
        raise refused('%s is in use for new blobs: first name its replacement with `neoctl set'
                      ' blob-store URL`, or `cluster` for none', location)
    else:
        settings = with_round(settings, bucket.id, FORGOTTEN)
        text = '%s %s forgotten, which deletes nothing. %s' % (location, verb, undo_advice(bucket))
    return settings, text


def _recalled(settings: BlobSettings, bucket: Bucket, new_id: NewId) -> BlobSettings:
    """Return the settings with a forgotten bucket in use again.  Nobody could write a pin there
    meanwhile.  A round without a list voids all confirmations, and restarts the grace period."""
    settings = with_round(settings, bucket.id, new_id())
    return with_suspension(settings, 'the return of a forgotten prefix')


@handles(SetBlobStore, ForgetBucket, sender=NodeKind.ADMIN)
def set_blob_store(master: MasterWithServing, peer: Peer, packet: SetBlobStore | ForgetBucket,
                   request_id: int) -> None:
    master.status.check_runs()
    table = master.tables.newest
    master.check_writable()
    new_id = partial(master.rnd.randint, 1, MAX_ID)
    if isinstance(packet, ForgetBucket):
        settings, text = _forgotten(table.policies.blobs, packet, new_id)
    else:
        settings, text = _changed(table.policies.blobs, packet, new_id)
    policies = table.policies._replace(blobs=settings)
    if packet.dry_run or policies == table.policies == master.tables.in_force.policies:
        master.answer(peer, request_id, packet.Answer(text))
        return
    ordered(master, peer, '%s', text)
    master.serving.commands.write(peer, request_id, table.with_policies(policies),
                                  packet.Answer(text))
