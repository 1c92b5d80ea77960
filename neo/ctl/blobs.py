"""The commands of neoctl about blobs: what may be typed, and what is shown."""
from ..cluster.formatting import size_text
from ..cluster.monitoring.summary import Data
from ..cluster.table.blob_settings import CLUSTER, parse_url
from .policies import value_words
from .show import count

RATE = 50                       # MB/s of a move
SHOWN = 10                      # oids in a line
REPAIR = ('To repair an object, bring back its previous version in the bucket, or upload an intact'
          ' file under its name: see "Recover from a loss" in the manual. A pack removes'
          ' older revisions')


def parse_store(text: str) -> tuple[str, str] | None:
    return None if text == CLUSTER else parse_url(text)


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
