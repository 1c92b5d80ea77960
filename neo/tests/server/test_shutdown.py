"""How long a stopping neoserver waits for its backup.  The test gives the times."""
import os
import select
import signal
import socket
import threading
import time
from collections.abc import Callable, Iterator
from math import inf
from typing import Any

import pytest

from ...local.control import receive
from ...local.forked import Channel
from ...server.backups.unsaved import UNUSED_POLL, Unsaved
from ...server.own_cluster import ELECTION, OwnCluster
from ...server.supervision.children import Children, Mains
from ...server.supervision.programs import Program
from ...server.supervision.shutdown import LEAVING, NOT_SAVED, SAVING, Shutdown
from ..daemons import DEADLINE
from .servers import Server


def hang(channel: Channel) -> int:
    signal.pause()
    return 0


@pytest.fixture
def children() -> Iterator[Children]:
    children = Children(Mains(*[hang] * len(Mains._fields)), print)
    yield children
    for program in children.all:
        if program.pid:
            program.send_signal(signal.SIGKILL)
            os.waitpid(program.pid, 0)
            program.exited(-signal.SIGKILL, children.now, is_failure=False)


def shutdown_of(children: Children, has_peers: bool = False) -> tuple[Shutdown, list[str]]:
    """Also return its log."""
    logged: list[str] = []
    return Shutdown(children, has_peers, lambda: None, lambda _, text: logged.append(text)), logged


def test_a_signal_does_not_hide_a_failure(children: Children) -> None:
    shutdown, _ = shutdown_of(children)
    shutdown.request(1)
    shutdown.take_signal()
    assert shutdown.status == 1


def test_it_waits_until_the_backup_has_the_commits_before_the_signal(children: Children) -> None:
    shutdown, _ = shutdown_of(children)
    shutdown.saved_until = children.now
    shutdown.take_signal()
    assert shutdown.awaits_first_file()
    shutdown.saved_until = time.monotonic()
    assert not shutdown.awaits_first_file()


def next_look(backup: Program) -> float:
    while not (saved_until := backup.received().get('saved_until')):
        assert select.select(backup.sockets, [], [], DEADLINE)[0]
    return float(saved_until)


def test_an_unused_site_is_looked_at_as_soon_as_it_stops(
        children: Children, new_server: Callable[[str], Server]) -> None:
    site = new_server('volume').start()

    def watch(channel: Channel) -> int:
        Unsaved(OwnCluster(str(site.directory)), channel, unused_after=0).begin(0)
        return hang(channel)

    children.backup = Program('neobackup', watch)
    children.all = *children.all, children.backup       # the fixture kills these
    children.start_if_due(children.backup)
    shutdown, _ = shutdown_of(children)
    next_look(children.backup)
    signalled = time.monotonic()
    shutdown.take_signal()
    shutdown.saved_until = next_look(children.backup)
    assert shutdown.saved_until < signalled + UNUSED_POLL * 0.8
    assert not shutdown.awaits_first_file()


class Observed(OwnCluster):
    """Notes when each look began, and for how long it would have waited."""

    def __init__(self, directory: str) -> None:
        super().__init__(directory)
        self.looks: list[tuple[float, float]] = []

    def wait_running(self, seconds: float = inf, *args: Any, **options: Any) -> Any:
        self.thread = threading.current_thread()
        self.looks.append((time.monotonic(), seconds))
        return super().wait_running(seconds, *args, **options)


def test_a_look_vouches_only_for_the_time_before_it_and_would_outlast_an_election(
        new_server: Callable[[str], Server]) -> None:
    """Otherwise a stop would miss a commit during the look, or one before a short outage."""
    site = new_server('volume').start()
    cluster = Observed(str(site.directory))
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with ours, theirs:
        ours.settimeout(DEADLINE)
        unsaved = Unsaved(cluster, Channel(theirs))
        unsaved.begin(0)
        try:
            _, *reports = [receive(ours) for _ in range(3)]
        finally:
            unsaved.end()
        cluster.thread.join(DEADLINE)   # other tests fork
    for report, (began, patience) in zip(reports, cluster.looks):
        assert report is not None and report['saved_until'] <= began
        assert patience == ELECTION


def test_an_unread_order_does_not_hide_the_last_report() -> None:
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with ours:
        with theirs:
            Channel(ours).send(is_stopping=True)
            Channel(theirs).send(problem='the disk is full')
        assert Channel(ours).received() == {'problem': 'the disk is full'}


def test_of_several_members_only_the_writer_waits(children: Children) -> None:
    shutdown, _ = shutdown_of(children, has_peers=True)
    shutdown.saved_until = children.now
    shutdown.take_signal()
    assert shutdown.awaits_first_file(is_writing=True)
    assert not shutdown.awaits_first_file(is_writing=False)


def test_the_first_file_is_not_awaited_forever(children: Children) -> None:
    shutdown, logged = shutdown_of(children)
    shutdown.saved_until = children.now
    shutdown.take_signal()
    children.now = time.monotonic() + SAVING
    assert not shutdown.awaits_first_file()
    assert logged == [NOT_SAVED]


def test_other_members_are_not_awaited_forever(children: Children) -> None:
    for program in children.admin, children.storage, children.members:
        children.start_if_due(program)
    shutdown, logged = shutdown_of(children, has_peers=True)
    shutdown.take_signal()
    assert not shutdown.has_left()
    children.now += SAVING
    assert not shutdown.has_left()
    children.now += LEAVING
    assert shutdown.has_left()
    assert logged == [NOT_SAVED]
