"""`neoctl blobs check`."""
from collections.abc import Iterator
from typing import TYPE_CHECKING

from ...cluster.formatting import count, size_text
from ...cluster.monitoring.summary import Data
from ...cluster.table.blob_settings import live_buckets, url_of
from ..base.arguments import flag
from ..base.command import ClusterCommand, Output, Result
from ..base.connection import Connection
from .common import blob_settings, counter, forgotten_lines, forgotten_losses, scanning

if TYPE_CHECKING:
    from ...jobs.blob_upkeep.checking import Fault

REPAIR = ('To repair an object, bring back its previous version in the bucket, or upload an intact'
          ' file under its name: see "Recover from a loss" in the manual. A pack removes'
          ' older revisions')
UNKNOWN = 'the cluster does not know its location: add it with `neoctl set blob-store URL`'


class BlobsCheck(ClusterCommand):
    name = 'blobs check'
    help = 'find objects that are missing from the buckets, or have the wrong size'
    read_only = True

    contents: bool = flag('--contents', help='also download and verify all objects')

    def run(self) -> Output:
        return check_buckets(self.cluster, self.contents)


def check_buckets(cluster: Connection, contents: bool) -> Result:
    from ...jobs.blob_upkeep.checking import BucketCheck
    description = cluster.describe()
    settings = blob_settings(description)
    with scanning(cluster, description) as (storage, line):
        done = BucketCheck(storage, live_buckets(settings), counter(line), contents).run()
        losses = forgotten_losses(storage, settings, line)
    unchecked = [{'url': url_of(bucket), 'reason': why} for bucket, why in done.unchecked.items()]
    for id in sorted(done.others - {bucket.id for bucket in settings.buckets}):
        unchecked.append({'url': 'the bucket with the id ' + id.hex(), 'reason': UNKNOWN})
    found = {'objects': done.objects, 'bytes': done.bytes, 'contents': contents,
             'damaged': done.faults, 'forgotten': losses, 'unchecked': unchecked,
             'faults': list(map(_fault_data, done.listed))}
    return Result(found, _lines(found), int(bool(done.faults or unchecked)))


def _fault_data(fault: 'Fault') -> Data:
    revisions = [{'oid': '%#x' % revision.oid, 'tid': '%#018x' % revision.tid,
                  'current': revision.is_current} for revision in fault.revisions]
    return {'url': fault.url, 'problem': fault.problem, 'revisions': revisions}


def _lines(found: Data) -> Iterator[str]:
    for bucket in found['unchecked']:
        yield '%(url)s was NOT checked: %(reason)s' % bucket
    yield from forgotten_lines(found['forgotten'])
    for fault in found['faults']:
        revisions = ', '.join(map(_revision_text, fault['revisions']))
        yield '%s: %s; needed by %s' % (fault['url'], fault['problem'], revisions)
    checked = '%s in buckets (%s)' % (count(found['objects'], 'object'), size_text(found['bytes']))
    if found['damaged']:
        if unlisted := found['damaged'] - len(found['faults']):
            yield '… and %d more' % unlisted
        yield 'missing or damaged: %d of %s' % (found['damaged'], checked)
        yield REPAIR
    elif found['objects'] or not (found['unchecked'] or found['forgotten']):
        compared = 'contents' if found['contents'] else 'sizes'
        yield 'checked the %s of %s: none is missing or damaged' % (compared, checked)


def _revision_text(revision: Data) -> str:
    text = 'blob %(oid)s at %(tid)s' % revision
    if not revision['current']:
        text += ' (an older revision)'
    return text
