"""Refuses an application's pack that would remove history that `keep-history` keeps
(docs/design/history.md, "Packs by applications")."""
from ....cluster.durations import days_text, period_words
from ....cluster.ids import tid_at, time_of, utc
from ....cluster.nodes.node import Peer, handles, refused
from ....cluster.table.partition_table import PartitionTable
from ....cluster.table.policies import KEEP_HISTORY
from ....protocol.limits import CLOCK_TOLERANCE
from ....protocol.packets import MayPack
from ....protocol.types import ClientKind, ClusterState, NodeKind
from ...notes import Notes
from ..parts import MasterWithServing
from ..settings import choices
from .holds import Holds

LIMITED = ('this pack would remove the history up to %s, but keep-history is %s. Pack with days=%s'
           ' or more. To keep only N days, run `neoctl pack --days N`')
UNLIMITED = ('this pack would remove history, but an operator has set keep-history to `all`. To'
             ' keep only N days anyway, run `neoctl pack --days N`')
SUSPENDED = ('this pack would remove history, but all history is kept while keep-history is'
             ' suspended. Check the site, and then run `neoctl resume`')


@handles(MayPack, sender=NodeKind.CLIENT, phase=ClusterState.RUNNING)
def may_pack(master: MasterWithServing, peer: Peer, packet: MayPack, request_id: int) -> None:
    table = master.tables.newest
    holds = master.serving.holds
    kept = table.policies.keep_history
    tid = packet.tid
    time = packet.time
    if kept and tid > table.packed:
        kept_since = holds.time_before(kept)
        asks_for_enough = time <= master.serving.clock.time() - kept + _tolerance(kept)
        # Downtime does not age history, and a job with a fixed number of days cannot know of it.
        if asks_for_enough and tid > tid_at(kept_since + _tolerance(kept)):
            time = kept_since
            tid = tid_at(kept_since)
    check_pack(table, master.notes, holds, peer, tid, packet.clock)
    master.answer(peer, request_id, MayPack.Answer(time))


def check_pack(table: PartitionTable, notes: Notes, holds: Holds, client: Peer, tid: int,
               clock: float) -> None:
    """Raise Refused unless this client may pack up to `tid`.  The refusal counts its days back from
    `clock`, the time on the client's machine."""
    is_application = client.data.client_kind in (None, ClientKind.APPLICATION)
    if not is_application or tid <= table.packed:
        return
    if KEEP_HISTORY in table.policies.suspended:
        raise refused('%s', SUSPENDED)
    kept = table.policies.keep_history
    if kept is None and choices.is_chosen(notes, KEEP_HISTORY):
        raise refused('%s', UNLIMITED)
    if not kept:
        return

    tolerance = _tolerance(kept)
    kept_since = holds.time_before(kept)
    if tid <= tid_at(kept_since + tolerance):
        return
    age = clock - kept_since
    if age <= kept + tolerance:
        age = kept
    raise refused(LIMITED, utc(time_of(tid)), period_words(kept), days_text(age))


def _tolerance(kept: int) -> float:
    """A job that packs with exactly the kept days must work although its clock is a bit ahead."""
    return min(CLOCK_TOLERANCE, kept / 100)
