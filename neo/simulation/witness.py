"""What must be true at the moment when something is said: sees all machines at once, as nobody in
the world can."""
from itertools import chain
from operator import attrgetter

from ..cluster.ids import term_of
from ..cluster.monitoring.problems import COPIES_DIFFER
from ..protocol.limits import LOCK_PATIENCE
from ..protocol.packets import (ClientIsSilent, Error, Filled, Finish, Load, Lock,
                                OrderPack, NodesChanged, RemoveAbove, RequestTerm, ReserveOids,
                                Settle, TableInForce, WhatBecameOf, WriteTable)
from ..protocol.types import CellState, ErrorCode, NodeKind
from .history import was_removed

# Why nodes close others who keep to the protocol.
EXPECTED = ('no answer for', 'did not identify itself', 'does not answer',
            'it was not accepted')      # it was refused, and a cut link hides that it has left
# Expected only if this storage has reported a silent client: `calls_silent` judges the report.
SEPARATED = 'it holds locks on %s, and the two cannot reach each other'


def closes(process, error):
    """Who keeps to the protocol is never told that he does not."""
    refuses(process, error)
    world = process.world
    if error.error == ErrorCode.PROTOCOL:
        world.counts['protocol errors'] += 1
        world.trace.note('%s refuses: %s' % (process.label, error.message))
        separated = [SEPARATED % storage for storage in world.reported_silence]
        if not any(reason in error.message for reason in (*EXPECTED, *separated)):
            world.violation('%s was sent what it does not expect: %s' % (
                process.label, error.message))


def refuses(process, error):
    """No storage keeps clients from writing while enough others have its data, and space."""
    node, world = process.node, process.world
    if error.error == ErrorCode.FULL and node.kind == NodeKind.STORAGE and node.master is not None:
        others = {machine.process.node.id for machine in world.machines.values()
                  if machine.name[0] == 'S' and machine.process is not None
                  and machine.process is not process and not machine.disk.full}
        # The refusal is sent at the end of a turn, which may have brought another table after it.
        before = process.table_before_turn or node.table
        if all(len(others.intersection(ids)) >= (2 if table.replicas >= 2 else 1)
               for table in (before, node.table) for ids in table.readable):
            world.violation('%s is full, and clients do not go on without it: %s' % (
                process.label, node.table))


def calls_silent(process, packet):
    """That client will be dropped: only one to which something was done may be."""
    world = process.world
    world.reported_silence.add(process.node.id)
    for machine in world.machines.values():
        other = machine.process
        if other is not None and other.node.kind == NodeKind.CLIENT and (
                other.node.id == packet.client) and (
                machine.disturbed is None or world.now - machine.disturbed > 2 * LOCK_PATIENCE):
            world.violation('%s says that %s is silent, and nothing was done to it' % (
                process.label, other.label))


def shows(process, answer):
    """Nobody reads what the primary has not told yet: it may still be dropped."""
    node, world = process.node, process.world
    for other in world.processes():
        if other.node.kind == NodeKind.MASTER and other.node.term == node.term:
            serving = other.node.serving
            if serving is not None and serving.transactions.last_told < max(
                    answer.tid, answer.next_tid or 0):
                world.violation('%s shows object %d of %d, next %s, when only %d was told' % (
                    process.label, answer.oid, answer.tid, answer.next_tid,
                    serving.transactions.last_told))


def promises(process, answer):
    """A voter gives each term to one candidate; its word is known by its promise alone."""
    node, world = process.node, process.world
    # If the same step has promised a later term, the state has that term's candidate.
    if answer.granted and node.state.term <= answer.promised:
        voter = node.state.identity
        candidate = world.promises.setdefault((voter, answer.promised), node.state.candidate)
        if candidate != node.state.candidate:
            world.violation('%s has given term %d twice' % (process.label, answer.promised))


def puts_in_force(process, packet):
    """No two primaries have the same term, and each starts from what is in force."""
    node, world = process.node, process.world
    if node.kind != NodeKind.MASTER:
        return
    reigning = world.reigns.setdefault(packet.key.term, process.label)
    if reigning != process.label:
        world.violation('%s and %s are primaries of term %d' % (
            reigning, process.label, packet.key.term))
    after = node.tables.base            # the term may have ended later in this turn
    before, world.in_force = world.in_force, after
    if world.on_table is not None and (before is None or before.key < world.in_force.key):
        world.on_table(node)
    if before is not None and before.key > packet.key:
        world.in_force = before         # it is deposed, and does not know
    elif before is not None and before.key < packet.key and before.ptid >= packet.key.ptid and (
            not any(cut.kept for cut in after.cuts if cut not in before.cuts)):     # or was forced
        world.violation('%s puts %s in force, and did not know of %s' % (
            process.label, packet.key, before.key))
    elif before is not None and before.key < packet.key:
        for complaint in chain(_gives_up(before, after, world.dropped),
                               *[oracle(before, after) for oracle in world.table_oracles]):
            world.violation('%s gives up %s' % (process.label, complaint))


def _gives_up(before, after, dropped):
    """Copies that could be read, and are not wanted any more though there are too few without them.
    Those of who was lost are out of date first."""
    if before.cuts != after.cuts:
        return                          # a start was forced
    for row, (old, new) in enumerate(zip(before.readable, after.readable)):
        gone = [id for id in old if id not in after.rows[row] and id not in dropped]
        if gone and len(new) < min(len(old), after.replicas + 1):
            yield 'row %d of %s: %s, then %s' % (row, ', '.join(gone), before, after)


def commits(process, answer):
    """What a client is told to be committed is on all storages that are read by the highest table
    in force, whoever has put that in force: each of them may be the only one that is left."""
    node, world = process.node, process.world
    if node.kind != NodeKind.MASTER or answer.tid is None:
        return
    # One that nobody is left to be told of is in force as well.
    known = filter(None, (world.in_force, node.tables.base))
    table = world.in_force = max(known, key=attrgetter('key'))
    if was_removed(table.cuts, answer.tid, term_of(answer.ttid)):
        return
    for other in world.machines.values():
        if other.name[0] == 'S':
            with other.disk.unobserved() as engine:
                if engine.get('id') in table.readable[table.placement.of_tid(answer.tid)] and not (
                        _has(engine, answer.ttid)):
                    world.violation('%s of term %d acknowledges %d, which %s lacks, by %s' % (
                        process.label, node.term, answer.tid, other.name, table))


def _has(engine, ttid):
    return engine.tid_of(ttid) is not None or any(
        locked[0] == ttid for locked in engine.locked())


def throws_away(process, packet):
    """No cell is corrupted where nothing was done to a disk, and no copies are told to differ."""
    if process.world.intact and any(
            cell.state == CellState.CORRUPTED for row in packet.table.rows for cell in row):
        process.world.violation('%s finds copies that differ: %s' % (
            process.label, process.node.tables.newest))


def doubts(process, packet):
    for info in packet.nodes if process.world.intact else ():
        if any(problem.kind == COPIES_DIFFER.name for problem in info.problems):
            process.world.violation('%s says of %s: %s' % (process.label, info.id, info.condition))


def is_durable(process, packet):
    """Who says this has nothing on its mind that a crash would make it forget."""
    node, machine = process.node, process.machine
    if node.kind == NodeKind.STORAGE:
        forgets = node.engine.changed
    elif machine.store is not None:
        forgets = machine.store.load() != node.state.as_stored()
    else:
        forgets = False
    if forgets:
        process.world.violation('%s says %s, and has not committed that' % (
            process.label, type(packet).__qualname__))


def orders_pack(process, packet):
    process.world.ordered_pack = max(process.world.ordered_pack, packet.tid)


# What others rely on, whatever becomes of who says it.
DURABLE = {Filled, Lock.Answer, RemoveAbove.Answer, RequestTerm, RequestTerm.Answer,
           ReserveOids.Answer, Settle.Answer, TableInForce, WriteTable, WriteTable.Answer}
WITNESSES = {OrderPack: orders_pack,
             RequestTerm.Answer: promises, WriteTable: throws_away, NodesChanged: doubts,
             TableInForce: puts_in_force, Finish.Answer: commits, WhatBecameOf.Answer: commits,
             Error: closes, ClientIsSilent: calls_silent, Load.Answer: shows}


def watch(process, packet, to_liar=False):
    """It is about to be sent.  Who lies may be told anything about that, and may have committed
    what is not the same on all storages."""
    kind = type(packet)
    if to_liar and kind in (Error, Finish.Answer, WhatBecameOf.Answer):
        return
    if kind in DURABLE:
        is_durable(process, packet)
    if kind in WITNESSES:
        WITNESSES[kind](process, packet)
