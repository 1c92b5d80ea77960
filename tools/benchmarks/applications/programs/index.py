"""Requests that add random keys to a large BTree and change a Length, as edits do to a catalog.

Most commits merge.  Those that meet a split of a bucket lose.
"""
import time
from functools import partial
from random import Random
from typing import Any

import transaction
import ZODB
from BTrees.Length import Length
from BTrees.OOBTree import OOBTree
from ZODB.Connection import Connection

from ..settings import Settings
from .application import Application, compare_counts
from .publisher import publish

INITIAL_KEYS = 30_000
CLIENTS = 4


def compute(seconds: float) -> None:
    """Use that much CPU time, so that a machine's changing speed matters less."""
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        sum(range(1000))


class Index(Application):
    """Each request takes `work` seconds on average, and adds `keys` keys."""

    def __init__(self, settings: Settings, threads: int, work: float, keys: int,
                 computes: bool = False) -> None:
        super().__init__(settings)
        self._threads = threads
        self._work = work
        self._keys = keys
        self._spend = compute if computes else time.sleep

    def fill(self, root: Any) -> None:
        random = Random(0)
        index = root['index'] = OOBTree()
        for _ in range(INITIAL_KEYS):
            index[random.random()] = 0
        root['length'] = Length(INITIAL_KEYS)

    def prepare(self) -> None:
        clients = [self.open_database() for _ in range(min(CLIENTS, self._threads))]
        for number in range(self._threads):
            db = clients[number % len(clients)]
            self.add_users('add', 1, partial(self._add, db), pause=self._work / 10)

    def _add(self, db: ZODB.DB, random: Random) -> None:
        keys = [random.random() for _ in range(self._keys)]
        seconds = self._work * random.uniform(0.5, 1.5)

        def view(connection: Connection) -> None:
            root = connection.root()
            for key in keys:
                root['index'][key] = 1
            root['length'].change(len(keys))
            self.join_others()
            self._spend(seconds)

        # With requests of 0.5 s, these are Zope's own pauses.
        publish(db, view, random, backoff=2 * self._work)

    def join_others(self) -> None:
        """A subclass lets other data managers take part in the request."""

    def violation(self, root: Any, kind: str, successes: int) -> str:
        expected = INITIAL_KEYS + successes * self._keys
        return (compare_counts('keys', len(root['index']), expected)
                or compare_counts('in the Length', root['length'](), expected))


class SearchQueue:
    """A data manager that holds no lock, which NEO cannot know."""

    def sortKey(self) -> str:
        return '~'

    def abort(self, transaction: object) -> None:
        pass

    tpc_begin = commit = tpc_vote = tpc_finish = tpc_abort = abort


class IndexWithQueue(Index):

    def join_others(self) -> None:
        transaction.get().join(SearchQueue())
