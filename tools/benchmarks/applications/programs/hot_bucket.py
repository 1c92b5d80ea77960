"""Editors with sessions change their own keys of one bucket, which merges.  One request in ten also
changes a shared page.  If its retry reserved the bucket, all others would have to give way."""
import time
from functools import partial
from random import Random
from typing import Any

import ZODB
from BTrees.IIBTree import IIBTree
from persistent.mapping import PersistentMapping
from ZODB.Connection import Connection

from .application import Application, compare_counts
from .publisher import edit, lost_edits, publish
from .storages import mount_sessions

EDITORS = 16
CLIENTS = 4
WORK = 0.3              # seconds, on average
SHARE_OF_SHARED = 0.1


class HotBucket(Application):

    def fill(self, root: Any) -> None:
        root['pages'] = [PersistentMapping() for _ in range(EDITORS)]
        root['shared'] = PersistentMapping()
        root['index'] = IIBTree(dict.fromkeys(range(EDITORS), 0))

    def prepare(self) -> None:
        clients = [self.open_database() for _ in range(CLIENTS)]
        for db in clients:
            mount_sessions(db)
            with db.databases['sessions'].transaction() as connection:
                connection.root().update({user: PersistentMapping() for user in range(EDITORS)})
        for user in range(EDITORS):
            self.add_users('edit', 1, partial(self._request, clients[user % CLIENTS], user), WORK)

    def _request(self, db: ZODB.DB, user: int, random: Random) -> None:
        is_shared = random.random() < SHARE_OF_SHARED
        seconds = WORK * random.uniform(0.5, 1.5)

        def view(connection: Connection) -> None:
            root = connection.root()
            root['index'][user] += 1
            if is_shared:
                root['shared']['edited'] = time.time()
            connection.get_connection('sessions').root()[user]['seen'] = time.time()
            edit(root['pages'][user], 'edit', seconds)

        publish(db, view, random, backoff=2 * WORK)

    def violation(self, root: Any, kind: str, successes: int) -> str:
        return (lost_edits(root['pages'], kind, successes)
                or compare_counts('entries', sum(root['index'].values()), successes))
