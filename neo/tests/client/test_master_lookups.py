"""A client looks up the masters before a failover needs them."""
from ...cluster.nodes import events
from ...protocol.packets import MastersKnown
from ...protocol.types import NO_LIST
from .conversation import MASTER, Conversation


def test_masters_that_were_not_configured_are_looked_up_too() -> None:
    c = Conversation()
    c.up()
    other = 'db2', 10000
    known = MastersKnown((MASTER, other), MASTER, MASTER, NO_LIST)
    c.client.step(c.now, events.Received(c.master.connection, known, 0))
    effects = c.client.ready().effects
    assert [it.addresses for it in effects if type(it) is events.Resolve] == [(other,)]
