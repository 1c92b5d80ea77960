"""A storage says where the time of a request went."""
from typing import Any

from ...protocol.types import Spent
from .script import TTID, record


class Slow:
    """Measures a machine on which `step` seconds pass between two looks at the clock."""

    def __init__(self, node: Any, step: float) -> None:
        self._node, self._step, self._now = node, step, 0.0

    def now(self) -> float:
        self._now = max(self._now, self._node.now) + self._step
        return self._now


def test_disk_and_fsync(script: Any) -> None:
    script.node.meter = Slow(script.node, .25)
    assert script.a.answer_to(script.a.vote(TTID, record(1))).spent == Spent(0, 250_000, 0)
    script.now += 1
    assert script.m.lock(TTID, 100).spent == Spent(0, 250_000, 250_000)
    script.m.unlock(TTID)
    script.now += 1
    assert script.a.load(1).spent == Spent(0, 250_000, 0)
    assert script.node.stopwatch.syncs.seconds == .25


def test_what_is_fast_says_nothing(script: Any) -> None:
    script.node.meter = Slow(script.node, .0001)
    assert script.a.answer_to(script.a.vote(TTID, record(1))).spent is None
    assert script.m.lock(TTID, 100).spent is None


def test_the_lock_of_another(script: Any) -> None:
    script.b.voted(TTID, record(1))
    request = script.a.vote(TTID + 1, record(1))
    script.now += 2
    script.b.abort(TTID)
    answer = script.a.answer_to(request)
    assert answer.behind == 'C2' and round(answer.spent.lock / 1e6, 1) == 2
