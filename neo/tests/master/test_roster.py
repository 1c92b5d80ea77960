"""On which machine the daemons are shown if only some have a `topology`."""
import random
from typing import Any

import pytest

from neo.cluster.monitoring.machines import machine_names
from neo.cluster.nodes import events
from neo.master.node import Master
from neo.protocol.packets import Identify, KeepNotes, NodesChanged
from neo.protocol.types import Address, NodeKind

S, A = NodeKind.STORAGE, NodeKind.ADMIN


def joined(own: str, *joining: tuple[NodeKind, str, str, str]) -> Master:
    """Return a master on this host that these nodes have joined: each with its kind, announced
    host, source address and label."""
    master = Master(random.Random(1), 'test', (own, 10000), autostart=9)
    master.start(1e9)
    for number, (kind, host, source, label) in enumerate(joining, 1):
        master.step(1e9, events.Accepted(number, (source, 40000)))
        master.step(1e9, events.Received(number, Identify(
            kind, None, bytes([number]) * 16, 'test', None, None, 0, '', Address(host, number), 1e9,
            label, ''), 1))
    return master


def shown(master: Master) -> dict[str, str]:
    """Return the machines as the first admin node sees them."""
    admin = master.members.admins['A1'].connection
    effects: list[Any] = master.ready().effects
    return machine_names({
        node.id: node for it in effects if type(it) is events.Send and it.connection == admin
        and type(it.packet) is NodesChanged for node in it.packet.nodes}.values())


@pytest.mark.parametrize('step', [1, -1])
@pytest.mark.parametrize('admin, storage, machines', [
    (('127.0.0.1', '10.0.0.2', ''), ('db2', '10.0.0.2', 'db2'), 'db1 db2 db2'),
    (('0.0.0.0', '10.0.0.2', ''), ('db2', '10.0.0.2', 'east/two'), 'db1 east/two east/two'),
    (('127.0.0.1', '127.0.0.1', ''), ('db1', '10.0.0.1', 'one'), 'one one one'),
    (('127.0.0.1', '10.0.0.9', ''), ('10.0.0.1', '10.0.0.1', 'a/db1'), 'a/db1 a/db1 10.0.0.9'),
    (('127.0.0.1', '10.0.0.2', 'nagios'), ('db2', '10.0.0.2', 'db2'), 'db1 db2 nagios')])
def test_an_admin_node_is_beside_the_nodes_that_connect_from_its_address(
        admin: tuple[str, str, str], storage: tuple[str, str, str], machines: str,
        step: int) -> None:
    found = shown(joined('db1', *[(A, *admin), (S, *storage)][::step]))
    assert [found[id] for id in ('M1', 'S1', 'A1')] == machines.split()


def test_a_dead_admin_node_does_not_move_with_the_primary() -> None:
    first = joined('db1', (A, '127.0.0.1', '127.0.0.1', ''))
    first.roster.save(first.notes)
    second = joined('db2', (S, 'db2', '127.0.0.1', 'db2'))
    note = first.notes._notes['roster']._replace(term=0)
    second.step(1e9, events.Received(1, KeepNotes((note,)), 0))
    assert second.roster.absent() == ['A1'] and second.roster.label('A1') == 'db1'


def test_the_late_greeting_of_a_dead_admin_node_leaves_no_trace() -> None:
    master = joined('db1', (A, 'db2', '10.0.0.2', ''))
    master.step(1e9, events.Closed(1, 'closed by the other side'))
    for number in 3, 2:                 # it was restarted twice
        master.step(1e9, events.Accepted(number, ('10.0.0.2', 40000)))
        master.step(1e9, events.Received(number, Identify(
            A, None, bytes([number]) * 16, 'test', None, None, 0, '', Address('db2', 1), 1e9, '',
            ''), 1))
    assert len(master.members.admins) == 2
    master.step(1e9, events.Closed(2, 'closed by the other side'))
    assert not master.roster.absent()
