"""What a command would destroy, where the description of the cluster is enough to know it."""
from argparse import Namespace

from ..cluster.durations import period_words
from ..cluster.monitoring.summary import Nothing, state_of
from ..cluster.table.partition_table import PartitionTable
from ..cluster.table.policies import COLLECT_EVERY, KEEP_HISTORY, POLICIES, removes_history
from ..protocol.packets import DescribeCluster
from ..protocol.types import NodeState, Policies
from .show import count

COMMANDS = ('replicas', 'drop', 'check', 'release', 'pack-gc', 'pack-metadata', COLLECT_EVERY,
            'blob-grace', 'resume', 'unpin')        # by their last word
GARBAGE = 'would remove unreferenced objects, even those that another database refers to'


def name_of(options: Namespace) -> str:
    return str(getattr(options, 'what', options.command))


def kept_history(description: DescribeCluster.Answer) -> int | None:
    policy = POLICIES[KEEP_HISTORY]
    return policy.active(Policies.of(description.table.policies)) if description.table else None


def loss_of(options: Namespace, description: DescribeCluster.Answer) -> str:
    """Describe the loss, or return '' if there is none.  Raises Nothing."""
    if description.table is None:       # the primary would refuse too
        raise Nothing('the cluster is %s: %s' % (state_of(description), description.reason))
    table = PartitionTable.unpack(description.table)
    policies = table.policies
    running = [node.id for node in description.nodes if node.state == NodeState.RUNNING]
    match name_of(options):
        case 'replicas' if options.replicas < table.replicas:
            return 'the next tweak would remove %d of the %d copies of each partition' % (
                table.replicas - options.replicas, table.replicas + 1)
        case 'drop' if not options.cancel and (options.now or options.node not in running):
            if partitions := table.rows_of(options.node):
                return 'the copies of %s on %s would be given up without being replicated' % (
                    count(len(partitions), 'partition'), options.node)
        case 'check':
            if nodes := {it[1] for it in options.arguments if isinstance(it, tuple) and it[1]}:
                return 'records that differ from %s would be overwritten' % ', '.join(sorted(nodes))
        case 'release' if removes_history(policies):
            return 'packs would remove the history that %s has not copied' % options.holder
        case 'pack-gc' if options.collects and not table.collects:
            return 'packs ' + GARBAGE
        case 'pack-metadata' if options.prunes and not policies.prunes:
            return 'packs would remove the user and description of transactions without records'
        case 'collect-every' if options.seconds and not POLICIES[COLLECT_EVERY].active(policies):
            return 'automatic garbage collection ' + GARBAGE
        case 'blob-grace' if policies.blobs.buckets and options.seconds < policies.blobs.grace:
            return 'unneeded objects would be deleted from buckets after %s instead of %s' % (
                period_words(options.seconds), period_words(policies.blobs.grace))
        case 'resume' if policies.blobs.buckets and policies.blobs.suspended:
            return 'unreferenced objects would be deleted from buckets again'
        case 'unpin' if policies.blobs.buckets:
            return 'blobs that only the holder of the pin %s needs would be deleted' % options.pin
    return ''
