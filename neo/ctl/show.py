"""What neoctl prints for people, from the description of a cluster;
neo/cluster/monitoring/summary.py has the same for programs."""
from ..cluster.formatting import count, duration, printable, rows_text, size_text
from ..cluster.monitoring.health import RESTORING, is_restoring, should_add_all
from ..cluster.monitoring.summary import (Nothing, has_room, ids, nodes, pack, primary, pt,
                                          state_of, summary, table_of)
from ..cluster.table.partition_table import PartitionTable
from ..cluster.table.policies import PLACEHOLDERS
from ..protocol.types import NodeState
from . import policies

LETTERS = {NodeState.RUNNING: 'R', NodeState.DOWN: 'D', NodeState.PENDING: 'P',
           NodeState.UNKNOWN: 'U'}


# -- cluster, primary ---------------------------------------------------------------------------
def cluster_lines(description):
    return [state_of(description)]


def primary_lines(description):
    found = primary(description)
    if found is None:
        raise Nothing('there is no primary master: the cluster is RECOVERING, %s'
                      % description.reason)
    return [found]


# -- nodes --------------------------------------------------------------------------------------
def node_lines(description, kind=None):
    return aligned([without_end((
        node['id'], node['kind'], node['address'], node['state'], node['name'],
        label_of(node), node['database'], node['condition'])) for node in nodes(description, kind)])


def label_of(node):
    """Of its machine, if that is not the host of its address anyway."""
    label, host = node['topology'], (node['address'] or '').rpartition(':')[0].strip('[]')
    return label if label and label != host else None


def without_end(cells):
    """A dash for what is not there, but for what nothing follows."""
    last = max(place for place, cell in enumerate(cells) if cell)
    return [cell or '-' * (place < last) for place, cell in enumerate(cells)]


def aligned(rows):
    widths = [max(map(len, column)) for column in zip(*rows)]
    return [' | '.join(cell.ljust(width) for cell, width in zip(row, widths)).rstrip(' |')
            for row in rows]


# -- partition table ----------------------------------------------------------------------------
def pt_lines(description, first=0, last=None, node=None):
    table = pt(description, first, last, node)
    width = max(len(storage['id']) for storage in table['storages'])
    return ['# ptid: %(ptid)d, replicas: %(replicas)d' % table] + [
        '%s %s %s' % (storage['id'].ljust(width), LETTERS[NodeState[storage['state']]],
                      storage['cells']) for storage in table['storages']]


# -- what is or would be done -----------------------------------------------------------------
def tweak(answer):
    table = PartitionTable.unpack(answer.table)
    return {'message': answer.message, 'ptid': table.ptid, 'replicas': table.replicas,
            'storages': [{'id': storage, 'cells': table.letters(storage)}
                         for storage in table.storages()]}


def tweak_lines(answer):
    found = tweak(answer)
    width = max(len(storage['id']) for storage in found['storages'])
    return ['%s %s' % (storage['id'].ljust(width), storage['cells'])
            for storage in found['storages']] + [found['message']]


# -- ids, summary -----------------------------------------------------------------------------
def ids_lines(description):
    found = ids(description)
    when = found.pop('last_time')
    if when:
        found['last_tid'] += ' (%s)' % when
    return ['%s = %s' % (name, '-' if value is None else value) for name, value in found.items()]


def filling_text(found):
    text = '%s out of date' % count(found['rows'], 'partition')
    if found['state'] != 'RUNNING':
        return '%s is %s; %s' % (found['id'], found['state'], text)
    text = '%s: %s' % (found['id'], text)
    if found['bytes'] is not None:
        text += ', %.1f MiB replicated' % (found['bytes'] / 2 ** 20)
    return text + (', about %s left' % duration(found['seconds'])
                   if found['seconds'] is not None else '')


def leaving_text(found):
    return '%s: waiting for other storages to replicate %s before it is dropped' % (
        found['id'], rows_text(found['rows']))


def drained_text(found):
    if found['rows']:
        return '%s: waiting for other storages to replicate %s' % (
            found['id'], rows_text(found['rows']))
    return '%s: it gets no partitions until `neoctl drain --cancel %s` and `neoctl tweak`' % (
        found['id'], found['id'])


def maintenance_text(found):
    return '%s: no rebuild and no alerts%s' % (found['id'], '' if found['seconds'] is None else
                                               ' for another ' + duration(found['seconds']))


def kept_text(found):
    return ('%s: it keeps %s until corrupt records on %s are repaired. If this persists, see the'
            ' `trouble` lines' % (found['id'], rows_text(found['rows']),
                                            ', '.join(found['broken'])))


KEPT = 'packs keep unreferenced objects (pack-gc false)'


# -- packs --------------------------------------------------------------------------------------
def pack_lines(description):
    found = pack(description)
    kept = [] if table_of(description).collects else [KEPT]
    if found is None:
        return ['the history was never packed', *kept]
    return [pack_text(found)] + aligned([
        (it['id'], '%d %%' % (100 * it['done']), count(it['removed'], 'revision') + ' removed'
         + ('' if it['seconds'] is None else ', about %s left' % duration(it['seconds'])))
        for it in found['storages']]) + kept


def pack_text(found):
    if found['awaits_standby']:
        return 'up to %(tid)s (%(time)s): waiting for a standby to copy that history' % found
    return 'up to %(tid)s (%(time)s): ' % found + {
        'ordered': 'waiting for open transactions, and for partitions that are being replicated',
        'unknown': 'progress unknown until the cluster runs again',
        'running': 'running', 'done': 'done'}[found['state']]


# -- all that matters ---------------------------------------------------------------------------
def summary_lines(description):
    found = summary(description)
    enough = found['replicas'] is None or has_room(found)
    found['storages'] = '%d, of which %d running' % (
        found['storages'], found.pop('storages_running'))
    pending = found['storages_pending']
    if pending and description.table is not None:       # else none is added one by one
        if should_add_all(found):
            found['storages'] += ', %d not added (neoctl add all, then neoctl tweak)' % pending
        else:
            found['storages'] += ', %d pending' % pending
    del found['storages_pending']
    found['state'] += ': ' + found['reason'] if found['reason'] else ''
    del found['reason']
    lose = found['may_lose']
    if lose is not None:
        found['may_lose'] = ', '.join('any ' + count(number, nouns[:-1]) if number
                                      else 'no ' + nouns[:-1] for nouns, number in lose.items())
    if found['size'] is not None:
        found['size'] = 'about %s per copy' % size_text(found['size'], decimal=True)
    rows = found.pop('lacking')
    settings = found.pop('policies')
    extra = policies.summary_lines(settings, found.pop('pack_metadata'), found.pop('bypass_slow'))
    first = '' if enough else 'start a new storage, run `neoctl add all`, then '
    extra += [('lacking', 'copies of %s: %srun `neoctl tweak`' % (
        rows_text(rows), first))] * bool(rows)
    extra += [(name, text(one)) for name, text in (
        ('leaving', leaving_text), ('drained', drained_text), ('kept', kept_text),
        ('filling', filling_text), ('maintenance', maintenance_text)) for one in found.pop(name)]
    for server in found.pop('shared_servers'):
        extra.append(('shared', '%s depend on the database server %s, so their machines count as'
                      ' one' % (', '.join(server['nodes']), printable(server['host']))))
    if staging := found.pop('staging'):
        state = 'unfinished since' if staging['unfinished'] else 'refreshed at'
        extra.append(('staging', 'a copy of %s, %s %s' % (
            printable(staging['source']), state, staging['refreshed'])))
    if found.pop('placeholders'):
        extra.append(('copy', PLACEHOLDERS))
    if found.pop('pack_gc') is False:
        extra.append(('pack-gc', 'false'))
    if store := found.pop('blob_store'):
        extra.append(('blobs', store['text']))
    packing = found.pop('pack')
    if packing is not None and packing['state'] in ('ordered', 'running'):
        extra.append(('pack', pack_text(packing)))
    backup = found.pop('backup')
    if backup is not None:
        extra.append(('backup', backup['text'] + (
            ': as of %(time)s, up to %(tid)s' % backup if backup['tid'] else '')))
    following = found.pop('following')
    if following is not None:
        extra.append(('following', following['text']))
    site = found.pop('site') or {}
    extra += [(name, site[key]) for name, key in (('site', 'text'), ('trouble', 'problem'))
              if site.get(key)]
    if release := found.pop('release'):
        extra.append(('release', release['text']))
    if version := found.pop('version'):
        extra.append(('version', version['text']))
    secured = found.pop('security')
    if secured is not None:
        extra.append(('security', secured))
    extra += [('trouble', RESTORING)] * is_restoring(description)
    extra += [('trouble', text) for text in found.pop('jobs').values()]
    extra += [('trouble', '%s: %s' % item) for item in found.pop('trouble').items()]
    extra += [('trouble', '%s: %s' % (name, it['problem'])) for name, it in settings.items()
              if it['problem']]
    return ['%-10s %s' % (name, '-' if value is None else value)
            for name, value in (*found.items(), *extra)]
