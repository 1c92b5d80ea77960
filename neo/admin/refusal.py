"""What an admin node knows about the primary's refusal of applications."""
from ..cluster.monitoring.health import AWAITED_RESTORE, RESTORING
from ..cluster.table.timeline_ids import begins_restore
from ..protocol.packets import DescribeIds
from ..protocol.types import Refusal, RefusalCause, Table
from ..protocol.versions import NEO_2_9

NOT_ASKED = Refusal(RefusalCause.UNKNOWN,
                    'the primary has not yet said whether it admits applications')


def refusal_in(ids: DescribeIds.Answer, table: Table | None, version: int) -> Refusal | None:
    """Return the refusal of a primary with this protocol version.  An older one names none."""
    if version >= NEO_2_9:
        return ids.refusal
    for problem in ids.jobs:
        if problem.job == AWAITED_RESTORE:      # or the refusal of its neoserver
            return Refusal(RefusalCause.UNKNOWN, problem.text)
    if ids.staging is not None and ids.staging.is_unfinished:
        return Refusal(RefusalCause.REFRESH, RESTORING)
    if table and table.restoring and table.cuts and begins_restore(table.cuts[-1].history):
        return Refusal(RefusalCause.RESTORE, RESTORING)
    return None
