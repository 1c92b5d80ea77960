"""`neoctl print blobs`."""
from collections.abc import Iterator
from contextlib import closing

from ...cluster.ids import utc
from ...cluster.monitoring import summary
from ...cluster.monitoring.summary import Data
from ...cluster.table.blob_settings import is_forgotten, pin_of, url_of
from ...cluster.table.policies import BLOB_GRACE
from ...protocol.types import BlobSettings, Bucket
from ..base.command import Output, Query, Result
from ..base.periods import value_words
from .common import blob_settings, location_text


class PrintBlobs(Query):
    name = 'print blobs'
    help = 'where new blobs go, the owner and the pins of each bucket, and the state of deletion'

    def run(self) -> Output:
        description = self.cluster.describe()
        settings = blob_settings(description)
        deletion = summary.policies(description).get(BLOB_GRACE)
        if deletion:
            deletion['suspended'] = settings.suspended or None
        buckets = [self._bucket(bucket, settings, description.cluster_id)
                   for bucket in settings.buckets]
        found = {'blob_store': summary.blob_store(description), 'buckets': buckets,
                 'deletion': deletion}
        lines = ['%-10s %s' % (label, text) for label, text in _rows(found) if text]
        has_problem = any(bucket['problem'] for bucket in buckets)
        return Result(found, lines, int(has_problem))

    def _bucket(self, bucket: Bucket, settings: BlobSettings, cluster_id: bytes | None) -> Data:
        from ZODB.POSException import StorageError
        found: Data = {
            'id': bucket.id.hex(), 'url': url_of(bucket), 'endpoint': bucket.endpoint or None,
            'current': bucket.id == settings.current, 'owner': None, 'pins': [], 'problem': None,
            'forgotten': is_forgotten(settings, bucket.id)}
        if not found['forgotten']:
            try:
                self._add_owner_and_pins(found, bucket, cluster_id)
            except StorageError as error:
                found['problem'] = 'its owner and pins cannot be read: %s' % error
        return found

    def _add_owner_and_pins(self, found: Data, bucket: Bucket, cluster_id: bytes | None) -> None:
        from ...bucket.prefix import BucketClient
        from ...jobs.bucket_deletion import ownership, pins
        with closing(BucketClient.of_cluster(bucket, self.cluster.timeout)) as client:
            owner = ownership.read(client)
            if owner is None:
                advice = ownership.RECLAIM % url_of(bucket)
                found['problem'] = 'its object `owner` is missing: ' + advice
                return
            if owner.bucket != bucket.id:
                found['problem'] = ownership.wrong_owner_text(client)
                return
            found['owner'] = {'cluster': owner.cluster, 'cluster_id': owner.cluster_id.hex(),
                              'is_this_cluster': owner.cluster_id == cluster_id}
            rounds = pins.rounds(client)
            found['pins'] = [{'name': pin.name, 'holder': pin.holder, 'time': utc(pin.modified),
                              'confirmed': pin.round == rounds[-1].id if rounds else None}
                             for pin in pins.listed(client) if pin.name != pin_of(owner.cluster_id)]


def _rows(found: Data) -> Iterator[tuple[str, str | None]]:
    """Yield the label and the text of each line."""
    store = found['blob_store']
    yield 'setting', store['text'] if store else 'all blobs are in the cluster'
    if deletion := found['deletion']:
        problems = (deletion['problem'] or '').split('; ')      # the status repeats a suspension
        clauses = (deletion['status'] or '').split('; ')
        yield 'grace', value_words(deletion)
        yield 'deletion', '; '.join([clause for clause in clauses if clause not in problems])
        yield 'trouble', deletion['problem']
    for bucket in found['buckets']:
        yield from _bucket_rows(bucket)


def _bucket_rows(bucket: Data) -> Iterator[tuple[str, str | None]]:
    if bucket['current']:
        note = ''
    elif bucket['forgotten']:
        note = ' (forgotten)'
    else:
        note = ' (gets no new blobs)'
    yield 'bucket', location_text(bucket) + note
    owner = bucket['owner']
    if owner and owner['is_this_cluster']:
        yield '  owner', 'this cluster'
    elif owner:
        yield '  owner', 'another cluster, named ' + owner['cluster']
    for pin in bucket['pins']:
        text = '%(name)s: %(holder)s, written %(time)s' % pin
        if pin['confirmed'] is False:
            text += '; has not confirmed the last round'
        yield '  pin', text
    yield '  trouble', bucket['problem']
