"""The command that sets where new blobs go (docs/blobs-in-s3.md)."""
from ....cluster.nodes.node import Peer, handles, refused
from ....cluster.table.blob_settings import (bucket_of, location_of, store_text, suspension_text,
                                             why_invalid, with_suspension)
from ....protocol.limits import MAX_BUCKETS
from ....protocol.packets import SetBlobStore
from ....protocol.types import MAX_ID, BlobSettings, NodeKind
from ...announcements import ordered
from ..parts import MasterWithServing


def _changed(before: BlobSettings, packet: SetBlobStore) -> tuple[BlobSettings, str]:
    """Return the new settings, and the answer for the operator.  Raises Refused."""
    bucket, buckets, moved = packet.bucket, before.buckets, ''
    if bucket is not None:
        known = bucket_of(before, bucket.id)
        if known is None:
            buckets = (*buckets, bucket)
        elif known != bucket:
            buckets = tuple([bucket if other is known else other for other in buckets])
            moved = '. Blobs that were in %s are now read from the new location' % (
                location_of(known))
    above = before.above if bucket is None or packet.above is None else packet.above
    settings = before._replace(current=bucket and bucket.id, buckets=buckets, above=above)
    if bucket is not None and packet.adopts:
        settings = with_suspension(settings, 'a change of blob-store to existing objects')
        moved += '; ' + suspension_text(settings)
    if len(buckets) > MAX_BUCKETS:
        raise refused('the blobs are already in %d prefixes, which is the limit: empty one with'
                      ' `neoctl blobs move` and a pack, and wait for its deletion after'
                      ' blob-grace', MAX_BUCKETS)
    if why := why_invalid(settings):
        raise refused('%s', why)
    return settings, store_text(settings) + moved


@handles(SetBlobStore, sender=NodeKind.ADMIN)
def set_blob_store(master: MasterWithServing, peer: Peer, packet: SetBlobStore,
                   request_id: int) -> None:
    master.status.check_runs()
    table = master.tables.newest
    master.check_writable()
    settings, text = _changed(table.policies.blobs, packet)
    if packet.bucket is not None and packet.adopts:
        # All clusters begin with the same generation, and the prefix may have its markers.
        settings = settings._replace(generation=master.rnd.randint(1, MAX_ID))
    policies = table.policies._replace(blobs=settings)
    if packet.dry_run or policies == table.policies == master.tables.in_force.policies:
        master.answer(peer, request_id, SetBlobStore.Answer(text))
        return
    ordered(master, peer, '%s', text)
    master.serving.commands.write(peer, request_id, table.with_policies(policies),
                                  SetBlobStore.Answer(text))
