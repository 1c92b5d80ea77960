"""How long a stopping neoserver waits for its backup.  The test gives the times."""
import os
import signal
import time
from collections.abc import Iterator

import pytest

from ...local.forked import Channel
from ...server.supervision.children import Children, Mains
from ...server.supervision.shutdown import LEAVING, NOT_SAVED, SAVING, Shutdown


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
