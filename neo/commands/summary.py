"""`neoctl print summary`: all that matters about a cluster, or one line for monitoring."""
from collections.abc import Iterator
from typing import Any

from ..cluster.formatting import count, duration, printable, rows_text, size_text
from ..cluster.monitoring import health, summary
from ..cluster.monitoring.summary import Data
from ..cluster.table.policies import (BLOB_GRACE, CHECK_EVERY, COLLECT_EVERY, KEEP_HISTORY,
                                      PLACEHOLDERS, REBUILD_AFTER)
from ..protocol.packets import DescribeCluster
from .base.arguments import flag
from .base.command import Output, Print, Result
from .base.periods import value_words
from .pack import pack_text

POLICY_LABELS = {REBUILD_AFTER: 'rebuild', CHECK_EVERY: 'check', KEEP_HISTORY: 'history',
                 COLLECT_EVERY: 'garbage', BLOB_GRACE: 'bucket'}
MOUNTED = ('false: an application has opened this database beside `%s`, which may refer to its'
           ' objects. If it never does, run `neoctl set pack-gc true`')
Rows = Iterator[tuple[str, object]]     # the label and the value of each line


class PrintSummary(Print):
    name = 'print summary'
    help = 'the cluster state, fault tolerance and problems'

    check: bool = flag(
        '--check', help='print one line for monitoring, and exit with 0 if the cluster is healthy,'
        ' 1 if it needs attention, 2 if it is not serving, 3 if no admin node responds or the'
        ' command line is wrong')

    def only_prints(self) -> bool:
        return not self.check           # a check answers by its exit status

    def run(self) -> Output:
        if not self.check:
            return super().run()
        status, reason = health.check(self.cluster.describe())
        name = health.NAMES[status]
        return Result({'status': name, 'reason': reason}, ['%s: %s' % (name, reason)], status)

    def data(self, description: DescribeCluster.Answer) -> Any:
        return summary.summary(description)

    def lines(self, description: DescribeCluster.Answer) -> list[str]:
        return summary_lines(description)


def summary_lines(description: DescribeCluster.Answer) -> list[str]:
    found = summary.summary(description)
    rows = [*_overview(found, description), *_policies(found), *_copies(found),
            *_settings(found), *_activities(found), *_troubles(found, description)]
    return ['%-10s %s' % (label, '-' if value is None else value) for label, value in rows]


def _overview(found: Data, description: DescribeCluster.Answer) -> Rows:
    """Yield the lines that every summary has."""
    yield 'cluster', found['cluster']
    if found['reason']:
        yield 'state', '%(state)s: %(reason)s' % found
    else:
        yield 'state', found['state']
    yield 'primary', found['primary']
    yield 'storages', _storages_text(found, description)
    for key in 'clients', 'partitions', 'placement', 'replicas':
        yield key, found[key]
    yield 'may_lose', _may_lose_text(found['may_lose'])
    if found['size'] is None:
        yield 'size', None
    else:
        yield 'size', 'about %s per copy' % size_text(found['size'], decimal=True)
    yield 'last_tid', found['last_tid']
    yield 'last_time', found['last_time']


def _storages_text(found: Data, description: DescribeCluster.Answer) -> str:
    text = '%(storages)d, of which %(storages_running)d running' % found
    pending = found['storages_pending']
    if not pending or description.table is None:    # `start` takes all storages of a new cluster
        return text
    if health.should_add_all(found) and not health.is_growing(description):
        return text + ', %d not added (neoctl add all, then neoctl tweak)' % pending
    return text + ', %d pending' % pending


def _may_lose_text(may_lose: dict[str, int] | None) -> str | None:
    if may_lose is None:
        return None
    parts = []
    fatal = []
    for plural, number in may_lose.items():
        noun = plural.removesuffix('s')
        parts.append('any ' + count(number, noun) if number else 'no ' + noun)
        if not number:
            fatal.append(noun)
    text = ', '.join(parts)
    if fatal:                           # on its own, "no storage" reads as "nothing can be lost"
        text += ' (losing one %s can stop the cluster)' % ' or '.join(fatal)
    return text


def _policies(found: Data) -> Rows:
    policies = found['policies']
    if not policies:
        return
    values = []
    for name, policy in policies.items():
        note = ' (suspended)' if policy['suspended'] else ''
        values.append('%s %s%s' % (name, value_words(policy), note))
    values.append('pack-metadata ' + str(found['pack_metadata']).lower())
    if found['bypass_slow'] is False:
        values.append('bypass-slow false')
    yield 'policies', ', '.join(values)
    for name, policy in policies.items():
        if policy['status']:
            yield POLICY_LABELS[name], policy['status']


def _copies(found: Data) -> Rows:
    if found['lacking']:
        first = ''
        if not summary.has_room(found):
            first = 'start a new storage, run `neoctl add all`, then '
        yield 'lacking', 'copies of %s: %srun `neoctl tweak`' % (rows_text(found['lacking']), first)
    for storage in found['leaving']:
        yield 'leaving', '%s: waiting for other storages to replicate %s before it is dropped' % (
            storage['id'], rows_text(storage['rows']))
    for storage in found['drained']:
        yield 'drained', _drained_text(storage)
    for storage in found['kept']:
        yield 'kept', _kept_text(storage)
    for storage in found['filling']:
        yield 'filling', filling_text(storage)
    for node in found['maintenance']:
        yield 'maintenance', _maintenance_text(node)
    for server in found['shared_servers']:
        yield 'shared', '%s depend on the database server %s, so their machines count as one' % (
            ', '.join(server['nodes']), printable(server['host']))


def _drained_text(storage: Data) -> str:
    id = storage['id']
    if storage['rows']:
        return '%s: waiting for other storages to replicate %s' % (id, rows_text(storage['rows']))
    return '%s: it gets no partitions until `neoctl drain --cancel %s` and `neoctl tweak`' % (
        id, id)


def _kept_text(storage: Data) -> str:
    return ('%s: it keeps %s until corrupt records on %s are repaired. If this persists, see the'
            ' `trouble` lines'
            % (storage['id'], rows_text(storage['rows']), ', '.join(storage['broken'])))


def filling_text(storage: Data) -> str:
    text = '%s out of date' % count(storage['rows'], 'partition')
    if storage['state'] != 'RUNNING':
        return '%s is %s; %s' % (storage['id'], storage['state'], text)
    text = '%s: %s' % (storage['id'], text)
    if storage['bytes'] is not None:
        text += ', %.1f MiB replicated' % (storage['bytes'] / 2 ** 20)
    if storage['seconds'] is not None:
        text += ', about %s left' % duration(storage['seconds'])
    return text


def _maintenance_text(node: Data) -> str:
    text = '%s: no rebuild and no alerts' % node['id']
    if node['seconds'] is not None:
        text += ' for another ' + duration(node['seconds'])
    return text


def _settings(found: Data) -> Rows:
    if staging := found['staging']:
        state = 'unfinished since' if staging['unfinished'] else 'refreshed at'
        yield 'staging', 'a copy of %s, %s %s' % (
            printable(staging['source']), state, staging['refreshed'])
    if found['placeholders']:
        yield 'copy', PLACEHOLDERS
    if found['mounted_database']:
        yield 'pack-gc', MOUNTED % printable(found['mounted_database'])
    elif found['pack_gc'] is False:
        yield 'pack-gc', 'false'
    if found['blob_store']:
        yield 'blobs', found['blob_store']['text']


def _activities(found: Data) -> Rows:
    pack = found['pack']
    if pack and pack['state'] in ('ordered', 'running'):
        yield 'pack', pack_text(pack)
    if backup := found['backup']:
        if backup['tid']:
            yield 'backup', '%(text)s: as of %(time)s, up to %(tid)s' % backup
        else:
            yield 'backup', backup['text']
    for text in found['old_backups']:
        yield 'old backup', printable(text)
    if found['following']:
        yield 'following', found['following']['text']
    site = found['site'] or {}
    if site.get('text'):
        yield 'site', site['text']
    if site.get('problem'):
        yield 'trouble', site['problem']
    for key in 'release', 'version':
        if found[key]:
            yield key, found[key]['text']
    if found['security'] is not None:
        yield 'security', found['security']


def _troubles(found: Data, description: DescribeCluster.Answer) -> Rows:
    if found['floor']:
        yield 'trouble', found['floor']['text']
    if health.is_restoring(description):
        yield 'trouble', health.RESTORING
    for text in found['jobs'].values():
        yield 'trouble', text
    for id, condition in found['trouble'].items():
        yield 'trouble', '%s: %s' % (id, condition)
    for name, policy in found['policies'].items():
        if policy['problem']:
            yield 'trouble', '%s: %s' % (name, policy['problem'])
