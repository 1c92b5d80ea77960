"""When the threads of an application may wait for a store."""
import sys
from typing import Any

import pytest

from ...bucket.outages import Outages
from ...bucket.tasks import Task
from ...client.exception import BucketUnavailable

DIGEST = bytes(32)
URL = 's3://media/blobs/%s.0' % DIGEST.hex()


class Store:

    def __init__(self) -> None:
        self.now = 0.0
        self.outages = Outages(30, lambda: self.now)

    def tried_at(self, *times: float) -> list[float]:
        tried, task = [], Task(int)
        task.wait()
        for self.now in times:
            try:
                self.outages.wait(DIGEST, lambda: task)
                tried.append(self.now)
            except BucketUnavailable as error:
                assert 'the cause' in str(error)
        return tried


@pytest.mark.parametrize('is_final, tried', [(False, [5, 7, 10, 10.5, 15]),
                                             (True, [5, 10, 10.5, 15])])
def test_a_store_that_is_down_is_tried_now_and_then(is_final: bool, tried: list[float]) -> None:
    store = Store()
    store.outages.failed(0, URL, 'the cause', is_final)
    assert store.tried_at(5, 7, 10, 10.5, 11, 14, 15, 17) == tried
    store.outages.answered()
    assert store.tried_at(17, 19) == [17, 19]


def test_an_outage_takes_recent_failures_of_several_objects() -> None:
    store = Store()
    for url in 'first', 'second', 'second':
        store.outages.failed(0, url, 'the cause', True)
    assert store.tried_at(1, 3) == [1, 3]
    store.outages.failed(0, 'third', 'the cause', True)
    assert store.tried_at(5, 7, 100, 102) == [5, 100, 102]


def test_one_failed_request_among_answered_ones_is_no_outage() -> None:
    store = Store()
    store.now = 1
    store.outages.answered()
    store.outages.failed(0, URL, 'the cause', True)
    assert store.tried_at(30, 32) == [30, 32]


def test_a_signal_handler_transfers_while_a_thread_is_started() -> None:
    have_ended = []

    def interrupt(frame: Any, *_: object) -> Any:
        if frame.f_code.co_name == 'start':
            have_ended.append(Task(int).done.wait(10))
            return interrupt

    previous = sys.gettrace()
    sys.settrace(interrupt)
    try:
        Task(int).wait()
    finally:
        sys.settrace(previous)
    assert have_ended and all(have_ended)
