"""Each kind of node serves a peer with 2.9's handshake only until it has a finalized table.  The
peers claim the present version of the protocol, as anyone on the way can make them."""
from typing import Any

import pytest

from neo.client.core.sites.choice import Sites
from neo.cluster.nodes import events
from neo.cluster.nodes.roles import NODE
from neo.cluster.table.cluster_version import TOO_OLD
from neo.protocol.cluster_versions import CLUSTER_2_9, FINALIZED
from neo.protocol.packets import Error, Identify, Ping, TableChanged
from neo.protocol.types import ErrorCode, NodeKind

from ..admin.test_node import MASTER, World
from ..client.conversation import Conversation
from ..master.conversation import Desk
from ..storage.script import Script, table

versions = pytest.mark.parametrize('version', [CLUSTER_2_9, FINALIZED])
NEW = 99                        # a connection


def answer_to(node: Any, packet: Any, has_old_handshake: bool = True) -> Any:
    """Return the first packet that a new connection gets for this request."""
    node.step(node.now, events.Accepted(NEW))
    node.step(node.now, events.Certified(NEW, NODE, has_old_handshake=has_old_handshake))
    node.step(node.now, events.Received(NEW, packet, 1))
    return next(effect.packet for effect in node.ready().effects
                if type(effect) is events.Send and effect.connection == NEW)


def identify(kind: NodeKind) -> Identify:
    return Identify(kind, None, b'i' * 16, 'test', None, None, 0, '', None, 1.0, '', '')


def check(node: Any, version: int) -> None:
    assert answer_to(node, Ping(), has_old_handshake=False) == Ping.Answer()
    if version == CLUSTER_2_9:
        assert answer_to(node, Ping()) == Ping.Answer()
        return
    assert answer_to(node, Ping()) == Error(ErrorCode.PROTOCOL, TOO_OLD)
    assert answer_to(node, identify(NodeKind.CTL)) == Error(ErrorCode.VERSION, TOO_OLD)
    assert NEW not in node.peers


def packed(version: int) -> Any:
    return Conversation().table.with_version(version).pack()


@versions
def test_a_master(version: int) -> None:
    check(Desk(1, cluster_version=version).talk.node, version)


def test_an_application_waits_for_a_restore_that_may_lower_the_version() -> None:
    """It would give up for good if it were told that it is too old."""
    master = Desk(1, cluster_version=FINALIZED).talk.node
    master.refusal = 'the site is being restored'
    assert answer_to(master, identify(NodeKind.CLIENT)) == Error(ErrorCode.NOT_READY,
                                                                 master.refusal)
    assert NEW not in master.peers
    assert answer_to(master, identify(NodeKind.STORAGE)) == Error(ErrorCode.VERSION, TOO_OLD)
    assert answer_to(master, Ping()) == Error(ErrorCode.PROTOCOL, TOO_OLD)
    master.refusal = ''
    assert answer_to(master, identify(NodeKind.CLIENT)) == Error(ErrorCode.VERSION, TOO_OLD)


@versions
def test_a_storage(version: int) -> None:
    script = Script()
    script.recover(script.join(), cells=table(1, 1)._replace(version=version))
    check(script.node, version)


def test_a_node_without_a_table_may_be_joining_a_cluster_of_2_9() -> None:
    assert answer_to(Script().node, Ping()) == Ping.Answer()


@versions
def test_an_admin_node(version: int) -> None:
    world = World()
    world.join()
    world.hear(MASTER, TableChanged(packed(version)))
    check(world.admin, version)


@versions
def test_a_client_and_a_connection_that_is_older_than_the_table(version: int) -> None:
    talk = Conversation()
    talk.up()
    master = talk.master
    talk.step(events.Certified(master.connection, NODE, has_old_handshake=True))
    master.says(TableChanged(packed(version)))
    assert not talk.closed
    master.says(Ping(), 1)
    assert (master.connection in talk.closed) == (version == FINALIZED)


def test_a_client_of_two_sites_excepts_only_masters() -> None:
    talk = Conversation()
    storage, = talk.up()
    talk.changes_table(talk.table.with_version(FINALIZED))
    talk.client.sites = Sites([('paris', [('paris', 10000)]), ('lyon', [('lyon', 10000)])], False)
    for peer in talk.master, storage:
        talk.step(events.Certified(peer.connection, NODE, has_old_handshake=True))
        peer.says(Ping(), 1)
    assert talk.closed == [storage.connection]
