"""How a client takes, keeps and ends its turn to pack."""
from ...client.core.holds import TurnRequest
from ...client.exception import ClusterUnavailable
from ...protocol.packets import TakeTurn
from ...protocol.types import ErrorCode
from .conversation import Conversation


def test_a_turn_is_claimed_as_soon_as_there_is_a_primary() -> None:
    c = Conversation()
    c.client.holds.set_turn(c.client, TakeTurn(7, 3))
    c.up()
    c.master.hears(TakeTurn, key=7, collected=3)


def test_the_wait_for_a_turn_times_out_only_without_a_cluster() -> None:
    c = Conversation(wait_timeout=2.0)
    c.up()
    c.client.holds.turn = TakeTurn(7, None)
    request = c.do('attempt', TurnRequest())
    c.master.refuses(TakeTurn, ErrorCode.NOT_READY)
    c.wait(4)
    assert not request.done
    c.master.breaks()
    c.wait(4)
    assert type(request.error) is ClusterUnavailable
