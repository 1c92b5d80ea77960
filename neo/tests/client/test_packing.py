"""An ordered pack, when the primary is lost or garbage is to be kept."""
import pytest

from ...client.exception import RequestRefused
from ...protocol.packets import OrderPack, TableTaken
from .conversation import HISTORY, Conversation


@pytest.mark.parametrize('found', ['before', 'now'])
@pytest.mark.parametrize('history', [HISTORY, b'o' * 16])
def test_it_goes_on_with_another_primary_of_the_same_history(history: bytes, found: str) -> None:
    """What was deleted as garbage may be referred to in another one."""
    c = Conversation()
    c.up(last_tid=10)
    past = c.client.past
    if found == 'before':
        packing = c.do('order_pack', 10, 10)
        c.master.hears(OrderPack, tid=10, collected=10)
    c.master.breaks()
    c.wait(1)
    c.welcome(term=2, last_tid=10, history=history)
    if found == 'now':
        packing = c.do('order_pack', 10, 10, past)
    if history == HISTORY:
        assert OrderPack in [type(packet) for packet, _ in c.master.heard] and not packing.done
    else:
        assert OrderPack not in [type(packet) for packet, _ in c.master.heard]
        assert type(packing.error) is RequestRefused and 'was reverted' in str(packing.error)


def test_no_garbage_goes_once_packs_keep_it() -> None:
    """However late whoever packs has looked."""
    c = Conversation()
    c.up(last_tid=10)
    c.changes_table(c.table.with_collection(False))
    packing = c.do('order_pack', 10, 10, c.client.past, True)
    assert packing.done and packing.result is None
    c.master.hears(TableTaken)
    assert not c.master.heard
    c.do('order_pack', 10, 10, c.client.past)
    c.master.hears(OrderPack, collected=10)
