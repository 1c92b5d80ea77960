"""Who may be sent a packet, by its route, has a handler for it."""
import pytest

from neo.admin.node import Admin
from neo.client.core.client import Client
from neo.cluster.nodes.node import Node
from neo.ctl.node import Ctl
from neo.master.node import Master
from neo.protocol import packets
from neo.protocol.declare import BY_CODE
from neo.protocol.types import NodeKind
from neo.storage.node import Storage
from neo.storage.readers.reader import Reader

NODES: list[type[Node]] = [Master, Storage, Admin, Client, Ctl]
# What the base of all nodes takes.
COMMON = {packets.Error, packets.Identify, packets.Identify.Answer, packets.Ping,
          packets.Ping.Answer}


@pytest.mark.parametrize('node', NODES)
def test_each_packet_that_may_come_has_a_handler(node: type[Node]) -> None:
    handlers = [*node.handlers, *(Reader.handlers if node is Storage else ())]
    handled = {(code, sender) for code, sender, _ in handlers}
    missing = ['%s from %s' % (packet.__name__, NodeKind(sender).name.lower())
               for packet in BY_CODE.values() if packet not in COMMON
               for sender, receiver in packet.routes if receiver == node.kind
               # Answers go to the context of the request; neoctl asks once, and has none.
               if not packet.is_answer or node is Ctl
               if (packet.code, sender) not in handled]
    assert not missing


@pytest.mark.parametrize('node', NODES)
def test_nothing_is_handled_that_may_not_come(node: type[Node]) -> None:
    assert all((sender, node.kind) in BY_CODE[code].routes for code, sender, _ in node.handlers)
