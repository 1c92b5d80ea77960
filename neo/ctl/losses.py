"""What a command would destroy, where the description of the cluster is enough to know it."""
from argparse import Namespace
from collections.abc import Iterator

from ..cluster.durations import period_words
from ..cluster.monitoring import health
from ..cluster.monitoring.summary import Nothing, state_of
from ..cluster.table.facts import endangered_text
from ..cluster.table.partition_table import PartitionTable
from ..cluster.table.policies import COLLECT_EVERY, KEEP_HISTORY, POLICIES, removes_history
from ..protocol.packets import DescribeCluster
from ..protocol.types import NodeState, Policies
from .show import count

GARBAGE = 'would remove unreferenced objects, even those that another database refers to'


def kept_history(description: DescribeCluster.Answer) -> int | None:
    policy = POLICIES[KEEP_HISTORY]
    return policy.active(Policies.of(description.table.policies)) if description.table else None


def table_of(description: DescribeCluster.Answer) -> PartitionTable:
    if description.table is None:       # the primary would refuse too
        raise Nothing('the cluster is %s: %s' % (state_of(description), description.reason))
    return PartitionTable.unpack(description.table)


def replicas(options: Namespace, table: PartitionTable) -> Iterator[str]:
    if options.replicas < table.replicas:
        yield 'the next tweak would remove %d of the %d copies of each partition' % (
            table.replicas - options.replicas, table.replicas + 1)


def bypassed_copy(description: DescribeCluster.Answer) -> str:
    """Describe what a pack or a truncation costs during a bypass, or return ''."""
    ids = _needed_bypassed(description) if description.table else []
    return endangered_text('the bypassed storage ' + ', '.join(ids)) if ids else ''


def _needed_bypassed(description: DescribeCluster.Answer) -> list[str]:
    set_aside = {*description.set_aside, *health.bypassed(description)}
    return [id for id in table_of(description).needed_out_of_date() if id in set_aside]


def drop(options: Namespace, description: DescribeCluster.Answer) -> str:
    partitions = table_of(description).rows_of(options.node)
    running = [node.id for node in description.nodes if node.state == NodeState.RUNNING]
    if partitions and not options.cancel and (options.now or options.node not in running):
        text = 'the copies of %s on %s would be given up without being replicated' % (
            count(len(partitions), 'partition'), options.node)
        if options.node in _needed_bypassed(description):
            text += '. It was bypassed, but could still replace a copy that is lost'
        return text
    return ''


def check(options: Namespace, table: PartitionTable) -> Iterator[str]:
    if nodes := {it[1] for it in options.arguments if isinstance(it, tuple) and it[1]}:
        yield 'records that differ from %s would be overwritten' % ', '.join(sorted(nodes))


def release(options: Namespace, table: PartitionTable) -> Iterator[str]:
    if removes_history(table.policies):
        yield 'packs would remove the history that %s has not copied' % options.holder


def pack_gc(options: Namespace, table: PartitionTable) -> Iterator[str]:
    if options.collects and not table.collects:
        yield 'packs ' + GARBAGE


def pack_metadata(options: Namespace, table: PartitionTable) -> Iterator[str]:
    if options.prunes and not table.policies.prunes:
        yield 'packs would remove the user and description of transactions without records'


def collect_every(options: Namespace, table: PartitionTable) -> Iterator[str]:
    if options.seconds and not POLICIES[COLLECT_EVERY].active(table.policies):
        yield 'automatic garbage collection ' + GARBAGE


def blob_grace(options: Namespace, table: PartitionTable) -> Iterator[str]:
    if table.policies.blobs.buckets and options.seconds < table.policies.blobs.grace:
        yield 'unneeded objects would be deleted from buckets after %s instead of %s' % (
            period_words(options.seconds), period_words(table.policies.blobs.grace))


def resume_deletion(options: Namespace, table: PartitionTable) -> Iterator[str]:
    if table.policies.blobs.buckets and table.policies.blobs.suspended:
        yield 'unreferenced objects would be deleted from buckets again'


def unpin(options: Namespace, table: PartitionTable) -> Iterator[str]:
    if table.policies.blobs.buckets:
        yield 'blobs that only the holder of the pin %s needs would be deleted' % options.pin
