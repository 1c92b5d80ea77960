"""How long a write on a standby waits to learn whether it was promoted."""
from ...client.core.primary_requests import PROMOTION, PromotionCheck
from ...protocol.packets import Sync
from .conversation import Conversation


def test_waits_for_a_primary_that_comes_back() -> None:
    c = Conversation()
    c.up()
    c.master.breaks()
    check = c.do('attempt', PromotionCheck())
    c.wait(1)
    c.welcome()
    c.gives_ids()
    assert not check.done
    c.master.hears(Sync)[1](Sync.Answer(0))
    assert check.done and check.error is None


def test_does_not_wait_for_an_unreachable_primary() -> None:
    c = Conversation()
    c.up()
    c.master.breaks()
    check = c.do('attempt', PromotionCheck())
    for _ in range(int(PROMOTION) + 2):
        c.wait(1)
    assert check.done and check.error is None
    assert c.do('attempt', PromotionCheck()).done
