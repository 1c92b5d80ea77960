"""Skips heartbeats while nothing else happens: they are nearly all the events of an idle cluster.

Three timers poll every second: for silent peers, for a missing primary, and for unreachable
addresses.  They are postponed on all nodes at once, and only while there is a primary, every
connection is intact, and no ping is unanswered.  A node takes that for a stall of its own process,
for which it blames no peer.  The poll of `keep-history` is postponed with them, but only up to the
time when a pack can be due.  Every other timer fires on time.
"""
from math import inf
from typing import Any

from ..cluster.nodes.events import SetTimer
from ..master.leading.election import CANVASS
from ..master.serving.history.automatic_packs import TICK
from ..master.serving.reachability.reachability import REACH
from ..protocol.limits import WATCH_INTERVAL
from .process import EPOCH

PEERS = 'peers'
LEAD = 1.5 * WATCH_INTERVAL     # heartbeats resume so long before the next other event


def skip_heartbeats(sim: Any, until: float) -> float:
    """Let time pass up to shortly before the next other event, or `until`; return the seconds."""
    world = sim.world
    processes = world.processes()
    if world.network.cuts or not sim.running() or not all(map(_is_at_rest, processes)):
        return 0.0
    polls = [(process, name, due) for process in processes for name in (PEERS, CANVASS, REACH)
             if (due := process.timer_due(name)) is not None]
    primary = world.machines[sim.primary().name].process
    tick, pack = primary.timer_due(TICK), _next_pack(primary.node) - EPOCH - primary.offset
    if tick is not None and tick < world.now + LEAD < pack:
        polls.append((primary, TICK, tick))
        until = min(until, pack)
    for process, name, _ in polls:
        process.set_timer(SetTimer(name, None))
    seconds: float = max(0.0, min(until, world.scheduler.next_time()) - world.now - LEAD)
    for process, name, due in polls:
        process.set_timer(SetTimer(name, EPOCH + process.offset + due + seconds))
    world.run_for(seconds)
    return seconds


def _next_pack(master: Any) -> float:
    """Return the time before which the primary considers no pack, unless somebody commits."""
    packs, last = master.serving.automatic_packs, master.serving.transactions.last_told
    if packs._settled != last:
        return 0.0
    if last <= master.tables.in_force.packed:
        return inf
    return float(max(packs._retry_at, packs._due_at if packs._measured == last else 0))


def _is_at_rest(process: Any) -> bool:
    return (not (process.frozen or process.inbox)
            and all(end.other.open and not end.flight for end in process.ends.values())
            and all(peer.identified and not peer.pinged for peer in process.node.peers.values()))
