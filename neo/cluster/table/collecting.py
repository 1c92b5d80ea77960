"""What the primary and its worker know about automatic collections."""
from ...protocol.limits import MAX_MESSAGE
from ...protocol.types import Collected, Outcome
from .partition_table import PartitionTable
from .policies import COLLECT_EVERY, KEEP_HISTORY, POLICIES

WORKER = 'garbage collector'    # the client name by which the primary recognizes the worker
SWEEPER = 'blob deletion'       # that of the worker that deletes objects in buckets


def obstacle(table: PartitionTable) -> str:
    """Return which setting keeps `collect-every` from removing anything, or ''."""
    policies = table.policies
    if COLLECT_EVERY in policies.suspended:
        return 'it is suspended until `neoctl resume`'
    if not table.collects:
        return 'pack-gc is false'
    if policies.keep_history is None:
        return ('with `keep-history all`, the history refers to every object. Limit it, such as'
                ' with `neoctl set keep-history 30d`')
    if POLICIES[KEEP_HISTORY].active(policies) is None:
        return 'keep-history is suspended'
    return ''


def nothing_removed(outcome: Outcome, message: str = '') -> Collected:
    """Return the result of a run that has removed nothing, or has not finished."""
    return Collected(outcome, message[:MAX_MESSAGE], 0, 0, 0, 0, 0, 0, False)
