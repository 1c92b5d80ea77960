"""Stages the losses of a job, so that each round meets the case that is rare on a real site."""
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from random import Random
from typing import Any

import ZODB
from persistent.mapping import PersistentMapping

from .application import Application
from .publisher import View, lost_edits, publish

# A client may treat the first retry and the second one differently.
LOSSES = 1, 2
PAUSE = 0.2         # seconds between rounds, on average


class Actor:
    """Another user in a staged round, with a thread of its own."""

    def __init__(self, application: Application, db: ZODB.DB) -> None:
        self._application = application
        self._db = db
        self._thread = ThreadPoolExecutor(1)
        self._random = Random(0)

    def start(self, kind: str, view: View) -> Future[None]:
        request = partial(publish, self._db, view, self._random)
        return self._thread.submit(self._application.measure, kind, request)

    def request(self, kind: str, view: View) -> None:
        self.start(kind, view).result()


def after_losses(request: str, losses: int) -> str:
    """Return the name of a kind of request."""
    if losses == 1:
        return request + ', 1 loss'
    return '%s, %d losses' % (request, losses)


class Staged(Application):
    """Plays rounds for each number of losses, on a page of its own: `root[losses]`."""

    def stage(self, losses: int) -> Callable[[Random], None]:
        """Return the function that plays one round."""
        raise NotImplementedError

    def fill(self, root: Any) -> None:
        for losses in LOSSES:
            root[losses] = PersistentMapping()

    def prepare(self) -> None:
        for losses in LOSSES:
            self.add_script(after_losses('round', losses), self.stage(losses), PAUSE)

    def violation(self, root: Any, kind: str, successes: int) -> str:
        return lost_edits([root[losses] for losses in LOSSES], kind, successes)
