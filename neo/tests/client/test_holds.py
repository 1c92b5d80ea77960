"""Each snapshot holds packs back for a limit of its own, even if its tid is that of another."""
from ...client.core.holds import Hold, Snapshot
from ...protocol.packets import OldestSnapshot
from ...protocol.types import MAX_TID
from .conversation import Conversation

LIMIT = 2


def oldest(c: Conversation, wanted: int) -> int:
    c.client.now = c.now
    answer: OldestSnapshot.Answer = c.client.holds.oldest(c.client, wanted, LIMIT)
    return answer.tid


def expire(c: Conversation, tid: int) -> None:
    """Let all holds at `tid` reach their limit."""
    assert oldest(c, tid + 1) == tid
    c.wait(LIMIT + 1)
    assert oldest(c, tid + 1) > tid


def truncate(c: Conversation, tid: int) -> None:
    c.master.breaks()
    c.wait(1)
    c.welcome(last_tid=tid, history=b'x' * 16)
    c.client.last_tid = tid             # the application has received the invalidation


def test_snapshots_after_a_truncation_do_not_inherit_an_expired_hold() -> None:
    c = Conversation()
    c.up(last_tid=20)
    connections = [Hold(10, 'forgotten')]
    c.client.holds.connections = lambda: connections
    expire(c, 10)
    truncate(c, 10)
    assert oldest(c, 0) == 10           # the next snapshot
    c.client.last_tid = 30
    connections.append(Hold(10, 'new'))
    assert oldest(c, 30) == 10
    connections.pop()
    assert oldest(c, 30) == 30


def test_a_client_that_lags_holds_packs_back_once_on_each_timeline() -> None:
    c = Conversation()
    c.up(last_tid=10)
    expire(c, 10)
    assert oldest(c, 20) == MAX_TID
    truncate(c, 10)
    assert oldest(c, 20) == 10


def test_a_reader_of_the_past_does_not_inherit_the_hold_of_a_freed_one() -> None:
    c = Conversation()
    c.up(last_tid=20)
    snapshot = Snapshot(10)
    c.client.holds.add(snapshot)
    expire(c, 10)
    address = id(snapshot)
    del snapshot
    candidates = [Snapshot(10) for _ in range(10_000)]      # CPython soon reuses the address
    c.client.holds.add(min(candidates, key=lambda candidate: abs(id(candidate) - address)))
    assert oldest(c, 20) == 10
