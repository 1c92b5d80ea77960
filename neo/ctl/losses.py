"""What a command would destroy, where the description of the cluster is enough to know it."""
from argparse import Namespace
from typing import NamedTuple

from ..cluster.durations import period_words
from ..cluster.monitoring.summary import Nothing, state_of
from ..cluster.table.partition_table import PartitionTable
from ..cluster.table.policies import COLLECT_EVERY, KEEP_HISTORY, POLICIES, removes_history
from ..protocol.packets import DescribeCluster
from ..protocol.types import NodeState, Policies
from .show import count

GARBAGE = 'would remove unreferenced objects, even those that another database refers to'


class Facts(NamedTuple):
    table: PartitionTable
    policies: Policies
    running: list[str]          # node ids


def kept_history(description: DescribeCluster.Answer) -> int | None:
    policy = POLICIES[KEEP_HISTORY]
    return policy.active(Policies.of(description.table.policies)) if description.table else None


def facts_of(description: DescribeCluster.Answer) -> Facts:
    if description.table is None:       # the primary would refuse too
        raise Nothing('the cluster is %s: %s' % (state_of(description), description.reason))
    table = PartitionTable.unpack(description.table)
    running = [node.id for node in description.nodes if node.state == NodeState.RUNNING]
    return Facts(table, table.policies, running)


def replicas(options: Namespace, facts: Facts) -> str:
    if options.replicas < facts.table.replicas:
        return 'the next tweak would remove %d of the %d copies of each partition' % (
            facts.table.replicas - options.replicas, facts.table.replicas + 1)
    return ''


def drop(options: Namespace, facts: Facts) -> str:
    if not options.cancel and (options.now or options.node not in facts.running):
        if partitions := facts.table.rows_of(options.node):
            return 'the copies of %s on %s would be given up without being replicated' % (
                count(len(partitions), 'partition'), options.node)
    return ''


def check(options: Namespace, facts: Facts) -> str:
    if nodes := {it[1] for it in options.arguments if isinstance(it, tuple) and it[1]}:
        return 'records that differ from %s would be overwritten' % ', '.join(sorted(nodes))
    return ''


def release(options: Namespace, facts: Facts) -> str:
    if removes_history(facts.policies):
        return 'packs would remove the history that %s has not copied' % options.holder
    return ''


def pack_gc(options: Namespace, facts: Facts) -> str:
    if options.collects and not facts.table.collects:
        return 'packs ' + GARBAGE
    return ''


def pack_metadata(options: Namespace, facts: Facts) -> str:
    if options.prunes and not facts.policies.prunes:
        return 'packs would remove the user and description of transactions without records'
    return ''


def collect_every(options: Namespace, facts: Facts) -> str:
    if options.seconds and not POLICIES[COLLECT_EVERY].active(facts.policies):
        return 'automatic garbage collection ' + GARBAGE
    return ''


def blob_grace(options: Namespace, facts: Facts) -> str:
    if facts.policies.blobs.buckets and options.seconds < facts.policies.blobs.grace:
        return 'unneeded objects would be deleted from buckets after %s instead of %s' % (
            period_words(options.seconds), period_words(facts.policies.blobs.grace))
    return ''


def resume_deletion(options: Namespace, facts: Facts) -> str:
    if facts.policies.blobs.buckets and facts.policies.blobs.suspended:
        return 'unreferenced objects would be deleted from buckets again'
    return ''


def unpin(options: Namespace, facts: Facts) -> str:
    if facts.policies.blobs.buckets:
        return 'blobs that only the holder of the pin %s needs would be deleted' % options.pin
    return ''
