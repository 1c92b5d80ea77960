"""Users who each queue a Celery task that edits one page, and wait for its result."""
import subprocess
import sys
from contextlib import suppress
from functools import partial
from random import Random
from typing import Any

from celery.platforms import set_pdeathsig
from kombu.exceptions import DecodeError

from . import celery_tasks
from .application import RequestFailed
from .celery_tasks import IN_PLACE, POLL_INTERVAL, REQUEUED
from .one_page import PAUSE, OnePage

WORKERS = 4
TIMEOUT = 120.0             # seconds


class CelerySite(OnePage):

    def prepare(self) -> None:
        # The first message creates the broker's tables, which the worker must not do meanwhile.
        connecting = [celery_tasks.connect.delay() for _ in range(2 * WORKERS)]
        # tools/bench kills this process's group at the end of the turn.
        subprocess.Popen(
            [sys.executable, '-m', 'celery', '--app', celery_tasks.__name__, 'worker',
             '--concurrency', str(WORKERS), '--without-heartbeat', '--without-gossip',
             '--without-mingle'],
            stdin=subprocess.DEVNULL, preexec_fn=partial(set_pdeathsig, 'SIGKILL'))
        for result in connecting:
            _wait_for(result)
        self.add_users(IN_PLACE, 3, partial(self._request, celery_tasks.edit_in_place), PAUSE)
        self.add_users(REQUEUED, 3, partial(self._request, celery_tasks.edit_or_requeue), PAUSE)

    def _request(self, task: Any, random: Random) -> None:
        result = task.delay()
        _wait_for(result)
        if result.failed():
            raise RequestFailed(result.result)


def _wait_for(result: Any) -> None:
    while True:
        # Celery may read the file of a result while a worker is still writing it.
        with suppress(DecodeError):
            result.get(timeout=TIMEOUT, interval=POLL_INTERVAL, propagate=False)
            return
