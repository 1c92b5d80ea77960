"""An interrupt leaves no lock taken, on which all other threads would wait for ever."""
import random
import threading

import pytest

from ...client.core.client import Client
from ...client.packing.pack import Packer
from ...client.session.threads import ThreadAccess, ThreadLedger
from ...client.session.delivery import Delivery
from ..alarms import alarms
from ..ports import closed_address


class Interrupted(BaseException):
    pass


def interrupt():
    raise Interrupted


def is_free(lock):
    """… for another thread?"""
    taken = []

    def take():
        if lock.acquire(blocking=False):
            taken.append(True)
            lock.release()
    thread = threading.Thread(target=take)
    thread.start()
    thread.join()
    return bool(taken)


def new_access():
    """Nobody listens there."""
    return ThreadAccess(lambda: Client(random.Random(1), 'test', [closed_address()]), None)


def take_again_and_again(lock):
    while True:
        with lock:
            with lock:
                pass


@pytest.mark.parametrize('make', [
    new_access, lambda: Delivery(None, None), lambda: ThreadLedger(None),
    lambda: Packer(None, None, None)], ids=['access', 'delivery', 'restoring', 'packing'])
def test_an_interrupt_leaves_no_lock(make):
    rnd, lock = random.Random(1), make()._lock
    with alarms() as alarm:
        for _ in range(200):
            with pytest.raises(Interrupted):
                alarm(interrupt, 1e-5 + rnd.random() * 1e-4)
                take_again_and_again(lock)
            assert is_free(lock)
