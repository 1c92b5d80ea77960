"""Requests that commit through a second connection, as for an audit log or a sequence number.

The second commit must not wait for a reservation of its own thread.
"""
from functools import partial
from typing import Any

import ZODB
from BTrees.Length import Length
from ZODB.Connection import Connection

from .application import compare_counts
from .one_page import PAUSE, OnePage
from .publisher import edit, publish

SAME = 'edit, 2nd commit to same object'
OTHER = 'edit, 2nd commit to other object'


class SecondConnection(OnePage):

    def fill(self, root: Any) -> None:
        super().fill(root)
        # Only an object that merges lets a request survive its own second commit.
        root['events'] = Length()
        root['audit'] = Length()

    def prepare(self) -> None:
        db = self.open_database()
        self._second_commits: list[str] = []
        self.add_editors(db, 'edit', 2)
        self.add_users(SAME, 2, partial(publish, db, partial(self._view, db, SAME)), PAUSE)
        self.add_users(OTHER, 2, partial(publish, db, partial(self._view, db, OTHER)), PAUSE)

    def _view(self, db: ZODB.DB, kind: str, connection: Connection) -> None:
        root = connection.root()
        if kind == SAME:
            root['events'].change(1)
        with db.transaction() as second:
            counter = 'events' if kind == SAME else 'audit'
            second.root()[counter].change(1)
        self._second_commits.append(kind)
        edit(root['page'], kind)

    def violation(self, root: Any, kind: str, successes: int) -> str:
        if lost := super().violation(root, kind, successes):
            return lost
        second_commits = self._second_commits.count(kind)
        if kind == SAME:
            return compare_counts('events', root['events'](), second_commits + successes)
        if kind == OTHER:
            return compare_counts('audit records', root['audit'](), second_commits)
        return ''
