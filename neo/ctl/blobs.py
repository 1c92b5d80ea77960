"""The commands of neoctl about blobs: what may be typed, and what is shown."""
import argparse
from collections.abc import Callable
from typing import Any, TypeVar

from ..cluster.formatting import size_text
from ..cluster.monitoring.summary import Data
from ..cluster.table.blob_settings import CLUSTER, exact_size, parse_endpoint, parse_size, parse_url
from ..protocol.types import NO_BUCKETS
from .effects import HARMLESS, declare
from .policies import value_words
from .show import count

RATE = 50                       # MB/s of a move
SHOWN = 10                      # oids in a line
REPAIR = ('To repair an object, bring back its previous version in the bucket, or upload an intact'
          ' file under its name: see "Recover from a loss" in the manual. A pack removes'
          ' older revisions')
T = TypeVar('T')
Add = Callable[..., argparse.ArgumentParser]


def _typed(parse: Callable[[str], T]) -> Callable[[str], T]:
    """Keep argparse from repeating the text, which may contain a password."""
    def value(text: str) -> T:
        try:
            return parse(text)
        except ValueError as error:
            raise argparse.ArgumentTypeError(str(error)) from None
    return value


def add_set(what: Any, add: Add) -> None:
    sub = add(what, 'blob-store', None, 'where new blobs go: to an S3 bucket, or into the cluster',
              HARMLESS)
    sub.add_argument('store', metavar='s3://BUCKET/PREFIX|' + CLUSTER,
                     type=_typed(lambda text: None if text == CLUSTER else parse_url(text)),
                     help='an empty prefix that only this cluster will use')
    sub.add_argument('--endpoint', metavar='URL', type=_typed(parse_endpoint),
                     help='address of the store (default: as set before for this prefix, or else'
                     ' that of the AWS configuration)')
    sub.add_argument('--above', metavar='SIZE', type=_typed(parse_size), help='smaller blobs stay'
                     ' in the cluster (default: as set before, at first %s)'
                     % exact_size(NO_BUCKETS.above))
    sub.add_argument('--take-over', action='store_true', help='become the owner of the prefix of'
                     ' another cluster, such as a lost one whose backup you will restore')
    sub.add_argument('--force', action='store_true', help='use a copy of a prefix even if it lacks'
                     ' objects')


def add_commands(what: Any, add: Add, number: Callable[[str], int]) -> None:
    sub = add(what, 'move', None, 'move existing blobs to where `blob-store` says, while'
              ' applications keep running. After an interruption, run it again', HARMLESS)
    sub.add_argument('-n', '--dry-run', action='store_true', help='only show what would move')
    sub.add_argument('--rate', type=number, metavar='MB/s', default=RATE,
                     help='average rate; 0 means no limit (default: %d)' % RATE)
    sub = add(what, 'check', None, 'find objects that are missing from the buckets, or have the'
              ' wrong size', HARMLESS)
    sub.add_argument('--contents', action='store_true', help='also download and verify all objects')
    sub = add(what, 'forget', None, 'declare a prefix gone for good, so that the cluster, backups'
              ' and migrations stop contacting it. This deletes nothing')
    sub.add_argument('store', metavar='s3://BUCKET/PREFIX', type=_typed(parse_url),
                     help='a prefix that gets no new blobs, and cannot be read')
    sub.add_argument('--endpoint', metavar='URL', type=_typed(parse_endpoint),
                     help='address of its store, if the cluster has that prefix in several')
    sub.add_argument('--undo', action='store_true', help='use the prefix again')
    sub.add_argument('--force', action='store_true', help='take errors of the store or of the'
                     ' credentials as a sign that it is gone')
    declare(sub, 'access to the blobs in that prefix', 'only count the affected blobs')


# -- output ---------------------------------------------------------------------------------------
def lines(found: Data) -> list[str]:
    """Return the output of `print blobs`."""
    store, deletion = found['blob_store'], found['deletion']
    rows = [('setting', store['text'] if store else 'all blobs are in the cluster')]
    if deletion:
        problems = (deletion['problem'] or '').split('; ')      # the status repeats a suspension
        status = [clause for clause in (deletion['status'] or '').split('; ')
                  if clause not in problems]
        rows += [('grace', value_words(deletion)), ('deletion', '; '.join(status)),
                 ('trouble', deletion['problem'])]
    for bucket in found['buckets']:
        owner = bucket['owner']
        note = ' (forgotten)' if bucket['forgotten'] else ' (gets no new blobs)'
        rows += [
            ('bucket', _location(bucket) + note * (not bucket['current'])),
            ('  owner', owner and ('this cluster' if owner['is_this_cluster'] else
                                   'another cluster, named ' + owner['cluster'])),
            *[('  pin', '%(name)s: %(holder)s, written %(time)s' % pin
               + '; has not confirmed the last round' * (pin['confirmed'] is False))
              for pin in bucket['pins']],
            ('  trouble', bucket['problem'])]
    return ['%-10s %s' % row for row in rows if row[1]]


def _location(bucket: Data) -> str:
    return ' at '.join(filter(None, [bucket['url'], bucket['endpoint']]))


def loss_text(loss: Data) -> str:
    oids = ', '.join(loss['oids'][:SHOWN]) + ', …' * (loss['blobs'] > SHOWN)
    details = oids and ' (%s: %s)' % (size_text(loss['bytes']), oids)
    return '%s%s and %s' % (count(loss['blobs'], 'current blob'), details,
                            count(loss['older_revisions'], 'older revision'))


def _loss_lines(found: Data) -> list[str]:
    return ['lost with the forgotten %s: %s' % (_location(loss), loss_text(loss))
            for loss in found['forgotten']]


def check_lines(found: Data) -> list[str]:
    result = ['%s was NOT checked: %s' % (bucket['url'], bucket['reason'])
              for bucket in found['unchecked']] + _loss_lines(found)
    result += ['%s: %s; needed by %s' % (fault['url'], fault['problem'], ', '.join([
        'blob %(oid)s at %(tid)s' % revision + ' (an older revision)' * (not revision['current'])
        for revision in fault['revisions']])) for fault in found['faults']]
    checked = '%s in buckets (%s)' % (count(found['objects'], 'object'), size_text(found['bytes']))
    if found['damaged']:
        more = found['damaged'] - len(found['faults'])
        return [*result, *['… and %d more' % more] * bool(more),
                'missing or damaged: %d of %s' % (found['damaged'], checked), REPAIR]
    return result + ['checked the %s of %s: none is missing or damaged' % (
        'contents' if found['contents'] else 'sizes', checked)] * bool(
            found['objects'] or not result)


def move_lines(found: Data) -> list[str]:
    def places(key: str, noun: str, text: str) -> list[str]:
        return [text % ('%s (%s)' % (count(total['blobs'], noun), size_text(total['bytes'])),
                        'the cluster' if total['place'] == 'cluster' else total['place'])
                for total in found[key]]
    left = places('left', 'blob', 'would move %s from %s' if found['dry_run'] else
                  'could not move %s from %s: run this command again')
    rest = 'other' if any(loss['blobs'] for loss in found['forgotten']) else 'current'
    return [found['setting'], *_loss_lines(found), *places('moved', 'blob', 'moved %s from %s'),
            *['blob %(oid)s cannot be read: %(reason)s' % blob for blob in found['unreadable']],
            *(left or ['all %s blobs are where they belong' % rest]),
            *places('older', 'older revision', 'history keeps %s in %s until a pack')]
