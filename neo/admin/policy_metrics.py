"""The metrics of the policies."""
from collections.abc import Iterator

from ..cluster.monitoring.summary import Data

Samples = list[tuple[dict[str, str], object]]       # (labels, value)

# The figures in each PolicyStatus; the metric of a figure has the prefix `neo_`.
FIGURES: dict[str, str] = {
    # rebuild-after
    'storage_away_seconds': 'Time for which the storage has been away',
    'rebuild_due_seconds': 'Time until the copies of the absent storage are rebuilt',
    'replacement_due_seconds': 'Time until the empty storage takes the place of an absent one',
    'storage_in_reserve': '1 while the old database of the replaced storage may be needed',
    'rebuild_copies': 'Copies that a rebuild is making',
    'rebuild_blocked_partitions': 'Partitions whose missing copies cannot be rebuilt',
    'maintenance_seconds': 'Time until the maintenance of the node expires',

    # check-every
    'check_progress_percent': 'Estimated progress of the running pass of check-every',
    'check_command_progress_percent': 'Estimated progress of the running neoctl check',
    'check_last_pass_timestamp_seconds': 'When the last pass of check-every finished',
    'check_repaired_partitions': 'Partitions in which the last pass repaired records',
    'check_unrepaired_partitions': 'Partitions with damage that the last pass could not repair',
    'check_incomplete_partitions': 'Partitions of which the last pass could not read all copies',

    # keep-history
    'automatic_packs': 'Automatic packs that this primary has started',
    'history_held': '1 while a snapshot, backup, standby or absent storage holds packs back',
    'history_seconds': 'Age of the oldest state that can still be read',

    # collect-every
    'collect_running': '1 while a worker collects garbage or blob chunks',
    'collect_records_read': 'Records that the running worker has read',
    'collect_failures': 'Runs of the worker that have failed in a row',
    'collect_last_timestamp_seconds': 'When the last garbage collection finished',
    'collect_removed_objects': 'Objects removed by the last garbage collection',
    'collect_removed_bytes': 'Bytes of these objects, without the contents of blobs',
    'collect_spared_objects': 'Unreferenced objects that the last garbage collection spared',
    'collect_removed_chunks': 'Blob chunks removed by the last run of the worker',

    # blob-grace
    'bucket_objects': 'Blob objects in the prefixes that this cluster owns, as of the last round',
    'bucket_bytes': 'Bytes of these objects',
    'bucket_condemned_objects': 'Unreferenced objects that wait for their deletion',
    'bucket_condemned_bytes': 'Bytes of the unreferenced objects',
    'bucket_deleted_objects': 'Objects that the last round deleted',
    'bucket_pinned_objects': 'Objects past their grace period that a pin keeps',
    'bucket_blocked_seconds': 'Time for which a silent pin has blocked a deletion',
    'bucket_missing_objects': 'Referenced objects that the last round did not find',
    'bucket_owned_prefixes': 'Prefixes that this cluster owns',
    'bucket_deletion_suspended': '1 while deletion in buckets is suspended',
    'bucket_round_failures': 'Rounds of deletion that have failed in a row',
    'bucket_last_round_timestamp_seconds': 'When the last round of deletion finished',
}


def policy_gauges(policies: dict[str, Data]) -> Iterator[tuple[str, str, Samples]]:
    """Yield `(name, help, samples)` of each gauge."""
    yield 'neo_policy_seconds', 'Value of the policy, unless it is off or suspended', [
        ({'policy': name}, policy['seconds']) for name, policy in policies.items()
        if policy['seconds'] is not None and not policy['suspended']]
    yield 'neo_policy_problem', '1 if the policy needs attention', [
        ({'policy': name}, int(bool(policy['problem']))) for name, policy in policies.items()]
    figures = {name: value
               for policy in policies.values() for name, value in policy['figures'].items()}
    for name, help in FIGURES.items():
        if name in figures:
            value = figures[name]
            yield 'neo_' + name, help, [({'node': id}, number) for id, number in value.items()] if (
                isinstance(value, dict)) else [({}, value)]
