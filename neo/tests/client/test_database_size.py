"""`len` and `getSize` answer during an outage, and are current otherwise."""
from typing import Any

from ...client.core.operation import LOOK
from ...client.exception import ClusterUnavailable
from ...client.history.database_size import SIZE_TIMEOUT
from ...protocol import limits
from ...protocol.packets import Measure
from .conversation import Conversation, Peer

KNOWN = 10, 1000, None
NEWER = 20, 2000, None


def reports(storage: Peer, size: tuple[int, int, None]) -> None:
    _, answer = storage.hears(Measure)
    answer(Measure.Answer(*size))


def measured() -> tuple[Any, Peer]:
    c = Conversation()
    storage, = c.up()
    c.do('estimate_size')
    reports(storage, KNOWN)
    return c, storage


def test_a_running_cluster_is_asked_each_time() -> None:
    c, storage = measured()
    size = c.do('estimate_size')
    assert not size.done
    reports(storage, NEWER)
    assert size.result == NEWER


def test_only_an_estimate_uses_the_last_size_during_an_outage() -> None:
    c, _ = measured()
    c.master.breaks()
    c.wait(SIZE_TIMEOUT)
    assert c.do('estimate_size').result == KNOWN
    exact = c.do('measure')
    c.wait(limits.WAIT_TIMEOUT + LOOK)
    assert isinstance(exact.error, ClusterUnavailable)


def test_a_silent_storage_is_awaited_once_and_its_late_answer_counts() -> None:
    c, storage = measured()
    size = c.do('estimate_size')
    c.wait(SIZE_TIMEOUT + LOOK)
    assert size.result == KNOWN
    assert c.do('estimate_size').result == KNOWN
    reports(storage, NEWER)
    assert not any(type(packet) is Measure for packet, _ in storage.heard)
    size = c.do('estimate_size')
    assert not size.done
    c.wait(SIZE_TIMEOUT + LOOK)
    assert size.result == NEWER


def test_a_short_wait_timeout_does_not_fail_an_estimate() -> None:
    c, _ = measured()
    c.client.wait_timeout = 0
    c.master.breaks()
    size = c.do('estimate_size')
    c.wait(LOOK)
    assert size.result == KNOWN


def test_a_size_that_was_never_known_is_not_guessed() -> None:
    c = Conversation()
    size = c.do('estimate_size')
    c.wait(limits.WAIT_TIMEOUT + LOOK)
    assert isinstance(size.error, ClusterUnavailable)


def test_a_successor_asks_first_and_has_the_last_size() -> None:
    before, _ = measured()
    c = Conversation(former=before.client)
    size = c.do('estimate_size')
    assert not size.done
    c.wait(SIZE_TIMEOUT + LOOK)
    assert size.result == KNOWN
