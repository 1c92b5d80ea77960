"""What the primary reports about deletion in buckets."""
from dataclasses import dataclass

from ....cluster.formatting import count, duration, size_text
from ....cluster.table.blob_settings import (distinct_url, live_buckets, not_owned_text,
                                             suspension_text)
from ....cluster.table.partition_table import PartitionTable
from ....cluster.table.policies import BLOB_GRACE
from ....protocol.types import MAX_ID, Figure, PolicyStatus, Swept, as_reason

PATIENT_FAILURES = 3            # in a row, before they are a problem
PATIENT_BLOCK = 2 * 86400       # seconds, or the grace period: a nightly backup confirms in time


@dataclass
class Prefix:
    """The schedule of one prefix, and the `result` of its last round, which ended at `time`."""
    due: float = 0.0
    pause: float = 0.0
    result: Swept | None = None
    time: float = 0.0
    failures: int = 0
    failure: str = ''
    is_refused: bool = False    # by the store, on every admin node

    @property
    def is_idle(self) -> bool:
        return self.result is not None and not self.result.condemned


def status(table: PartitionTable, prefixes: dict[bytes, Prefix], stalls: dict[bytes, str],
           activity: str, problem: str) -> PolicyStatus:
    settings = table.policies.blobs
    if table.read_only:
        return PolicyStatus(BLOB_GRACE, 'only the active site deletes', '', ())
    texts, problems = [], [problem]
    if settings.suspended:
        texts.append(suspension_text(settings))
        problems.append(texts[0])
    if table.has_lone_copy():       # the missing copy is a problem already
        texts.append('deletion waits while a partition has only one readable copy')
    for bucket in live_buckets(settings):
        prefix, url = prefixes.get(bucket.id, Prefix()), distinct_url(settings, bucket)
        others = len(problems)
        if prefix.result is not None:
            texts.append('%s: %s' % (url, _result_text(url, prefix.result)))
            problems.append(_result_problem(url, prefix.result, settings.grace))
        if prefix.failure:
            texts.append('the last round in %s has failed %s' % (url, prefix.failure))
        if prefix.is_refused:
            problems.append('nothing is deleted from %s: the last round has failed %s'
                            % (url, prefix.failure))
        elif prefix.failures >= PATIENT_FAILURES:
            problems.append('nothing is deleted from %s: rounds keep failing, the last one %s'
                            % (url, prefix.failure))
        is_explained = settings.suspended or any(problems[others:])
        if stalls.get(bucket.id) and not is_explained:
            problems.append('deletion in %s makes no progress: %s' % (url, stalls[bucket.id]))
    return PolicyStatus(BLOB_GRACE, as_reason('; '.join(filter(None, [*texts, activity]))),
                        as_reason('; '.join(filter(None, problems))),
                        _figures(list(prefixes.values()), bool(settings.suspended)))


def _result_text(url: str, result: Swept) -> str:
    if result.owner:
        return not_owned_text(url, result.owner)
    text = 'owned by this cluster, %s (%s), of which %d are condemned (%s)' % (
        count(result.objects, 'object'), size_text(result.bytes), result.condemned,
        size_text(result.condemned_bytes))
    if result.pinned:
        text += ' and %d only kept for pins' % result.pinned
    if result.pin:
        text += ', pin %s has blocked deletion for %s' % (result.pin, duration(result.blocked))
    return text + ', %d deleted by the last round (%s)' % (result.deleted,
                                                           size_text(result.deleted_bytes))


def _result_problem(url: str, result: Swept, grace: int) -> str:
    if result.missing:
        return '%s lacks %s: run `neoctl blobs check`' % (
            url, count(result.missing, 'referenced object'))
    if result.pin and result.blocked >= min(grace, PATIENT_BLOCK):
        return ('pin %s (%s) has blocked deletion in %s for %s. Bring its holder up to date, or if'
                ' that is gone for good: neoctl retire %s' % (
                    result.pin, result.holder, url, duration(result.blocked), result.pin))
    return ''


def _figures(prefixes: list[Prefix], is_suspended: bool) -> tuple[Figure, ...]:
    figures = {'deletion_suspended': int(is_suspended),
               'round_failures': max([prefix.failures for prefix in prefixes])}
    if any([prefix.result for prefix in prefixes]):
        owned = [prefix.result for prefix in prefixes if prefix.result and not prefix.result.owner]
        figures |= {
            'last_round_timestamp_seconds': int(max([prefix.time for prefix in prefixes])),
            'owned_prefixes': len(owned),
            'blocked_seconds': max([result.blocked for result in owned], default=0),
            **{name: sum([getattr(result, name) for result in owned])
               for name in ('objects', 'bytes', 'condemned_bytes')},
            **{name + '_objects': sum([getattr(result, name) for result in owned])
               for name in ('condemned', 'deleted', 'pinned', 'missing')}}
    return tuple([Figure('bucket_' + name, None, min(value, MAX_ID))
                  for name, value in figures.items()])
