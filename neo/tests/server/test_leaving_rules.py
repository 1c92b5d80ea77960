"""For how long a member that is asked to stop waits, given what the members answer."""
import socket
from contextlib import closing
from types import SimpleNamespace
from typing import Any

import pytest

from ...local.forked import Channel
from ...protocol.types import ClusterState, ServerOrder, ServerState
from ...runtime.ask import NoAnswer
from ...server.members.leaving import UNSAVED, WAITING, Leaving
from ...server.members.membership import Member
from .test_survivors import survivor

STAYING, STOPPING, WRITING = survivor(), survivor(is_stopping=True), survivor(is_writing=True)


class Answers:
    """Those of the admin nodes.  Commits never stop, and the backup saves them when ordered."""

    def __init__(self, **peers: ServerState | None) -> None:
        self.own = 'a'
        self.peers = list(peers)
        self.ordered: list[tuple[str, ServerOrder]] = []
        self._states = {'a': STOPPING, **peers}
        self._last = 50
        self._saved = 40

    def describe(self, master: str) -> Member:
        state = self._states[master]
        if state is None:
            raise NoAnswer('it is down')
        return Member(master, state, True, True)

    def describe_cluster(self) -> Any:
        self._last += 1
        assert self._last < 55, 'it still waits'
        return SimpleNamespace(
            state=ClusterState.RUNNING, protocols=True, table=True, last_tid=self._last,
            backup=SimpleNamespace(last=SimpleNamespace(tid=self._saved)))

    def order(self, master: str, order: ServerOrder, cluster_id: bytes | None) -> None:
        self.ordered.append((master, order))
        self._saved = self._last


def leave(members: Any) -> list[str]:
    """Return what is logged."""
    logged: list[str] = []
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with closing(ours), closing(theirs):
        supervisor = Channel(ours)
        supervisor.send(is_stopping=True)
        Leaving(members, Channel(theirs), lambda level, text: logged.append(text)).run()
        assert supervisor.received() == {'has_left': True}
    return logged


def test_a_single_member_leaves_at_once() -> None:
    members = Answers(b=STAYING, c=WRITING)
    assert leave(members) == [] and not members.ordered


def test_beside_one_that_is_down_it_has_the_commits_so_far_saved() -> None:
    members = Answers(b=None, c=WRITING)
    assert leave(members) == [WAITING] and members.ordered == [('c', ServerOrder.SAVE)]


def test_without_a_writer_it_warns() -> None:
    assert leave(Answers(b=STOPPING, c=STAYING)) == [UNSAVED]


class LateAnswers(Answers):
    """The member's own admin node leaves one question unanswered, as on a busy machine."""

    def __init__(self, late: int, **peers: ServerState | None) -> None:
        super().__init__(**peers)
        self._until_late = late

    def _ask_own(self) -> None:
        self._until_late -= 1
        if not self._until_late:
            raise NoAnswer('no answer within 3 s')

    def describe(self, master: str) -> Member:
        if master == self.own:
            self._ask_own()
        return super().describe(master)

    def describe_cluster(self) -> Any:
        self._ask_own()
        return super().describe_cluster()


@pytest.mark.parametrize('late', [1, 2, 3])
def test_one_missing_answer_does_not_end_the_wait(late: int) -> None:
    members = LateAnswers(late, b=None, c=WRITING)
    assert leave(members) == [WAITING] and members.ordered == [('c', ServerOrder.SAVE)]


@pytest.mark.parametrize('late', [1, 2, 3])
def test_one_missing_answer_does_not_hide_the_warning(late: int) -> None:
    assert leave(LateAnswers(late, b=STOPPING, c=STAYING)) == [UNSAVED]


class LateWriter(LateAnswers):
    """The member is the writer itself, and its job saves the rest after two comparisons."""

    def __init__(self, late: int) -> None:
        super().__init__(late, b=STOPPING, c=STOPPING)
        self._states['a'] = survivor(is_stopping=True, is_writing=True)

    def describe_cluster(self) -> Any:
        if self._last == 52:
            self._saved = self._last
            self._states['a'] = STOPPING
        return super().describe_cluster()


@pytest.mark.parametrize('late', range(1, 7))
def test_a_writer_that_misses_one_answer_is_still_awaited(late: int) -> None:
    assert leave(LateWriter(late)) == [WAITING]


@pytest.mark.parametrize('late', [1, 2])
def test_it_warns_if_both_peers_are_down_and_an_answer_is_missing(late: int) -> None:
    assert leave(LateAnswers(late, b=None, c=None)) == [UNSAVED]


def test_it_warns_if_nobody_answers() -> None:
    class Silence(Answers):
        def describe(self, master: str) -> Member:
            raise NoAnswer('it is down')

    assert leave(Silence(b=None, c=None)) == [UNSAVED]
