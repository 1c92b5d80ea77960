"""What is reported of restores and imports agrees with what was committed."""
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress
from typing import Any

import pytest
from ZODB.utils import p64

from ...client.exception import NEOStorageError, Reentered, TidRefused
from ..alarms import before_line
from ..daemons import Cluster, wait_for
from .reading import frozen
from .test_interrupts import lose
from .test_restoring import FIRST, restore


def on_entering(name: str, function: Callable[[], object]) -> Any:
    return before_line(1, lambda code: code.co_qualname == name, function)


@contextmanager
def busy_background(storage: Any) -> Iterator[None]:
    """Leave all answers and invalidations to the calling thread."""
    began, done = threading.Event(), threading.Event()
    storage._access.later(lambda: (began.set(), done.wait(30)))
    try:
        assert began.wait(30)
        yield
    finally:
        done.set()


@pytest.mark.parametrize('place', ['Import.finish_ended', 'Import.finished'])
def test_an_interrupt_just_after_the_commit_loses_nothing(cluster: Cluster, place: str) -> None:
    def interrupt() -> None:
        raise KeyboardInterrupt
    storage = cluster.client()
    with busy_background(storage), on_entering(place, interrupt), pytest.raises(KeyboardInterrupt):
        restore(storage, FIRST, b'1')
        storage.sync()
    assert storage.lastTransaction() == p64(FIRST)
    restore(storage, FIRST + 1, b'2')
    assert storage.lastTransaction() == p64(FIRST + 1)


def test_a_signal_handler_that_reads_loses_nothing(cluster: Cluster) -> None:
    def read() -> None:
        with suppress(Reentered):
            storage.lastTransaction()
    storage = cluster.client()
    with busy_background(storage):
        restore(storage, FIRST, b'1')
        with on_entering('Client.check_tid', read) as struck:
            restore(storage, FIRST + 1, b'2')
    assert struck and storage.lastTransaction() == p64(FIRST + 1)


def test_the_last_tid_includes_a_restore_that_another_thread_delivers(cluster: Cluster) -> None:
    def ask() -> None:
        answers.append(pool.submit(storage.lastTransaction))
        wait(answers, timeout=.2)       # it may wait for this thread
    storage = cluster.client()
    answers: list[Any] = []
    with busy_background(storage), ThreadPoolExecutor(1) as pool:
        restore(storage, FIRST, b'1')
        wait_for(lambda: storage._access.take_in() == FIRST, 'it is committed')
        with on_entering('Delivery._tell_next', ask):
            storage._access.delivery.deliver()
        assert answers.pop().result(10) == p64(FIRST)


def test_a_refused_tid_does_not_replace_a_lost_transaction(cluster: Cluster) -> None:
    storage = cluster.client()
    restore(storage, FIRST, b'1')
    storage.sync()
    with frozen(cluster.storages[0].pid):
        restore(storage, FIRST + 1, b'2')
        lose(storage)
    assert storage.lastTransaction() == p64(FIRST)
    with pytest.raises(TidRefused):
        restore(storage, FIRST, b'1')
    with pytest.raises(NEOStorageError, match='were not committed'):
        restore(storage, FIRST + 2, b'3')
