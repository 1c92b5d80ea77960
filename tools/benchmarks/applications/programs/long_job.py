"""A job rewrites all pages in one long transaction, so it can only succeed by its reservation."""
import time
from functools import partial
from typing import Any

import zope.sqlalchemy
from BTrees.IIBTree import IIBTree
from BTrees.Length import Length
from persistent.mapping import PersistentMapping
from sqlalchemy import create_engine, text
from sqlalchemy.orm import sessionmaker
from ZODB.Connection import Connection

from ..settings import Settings
from .application import Application, compare_counts
from .publisher import edit, lost_edits, publish
from .storages import mount_sessions

ENTRIES = 20
JOB_SECONDS = 2.0
PER_JOB = 1000          # what a job adds to each entry of the index


class LongJob(Application):

    def fill(self, root: Any) -> None:
        root['index'] = IIBTree(dict.fromkeys(range(ENTRIES), 0))
        root['pages'] = [PersistentMapping() for _ in range(ENTRIES)]

    def add_job(self) -> None:
        self.add_users('job', 1, partial(publish, self.open_database(), self._job), pause=0.2)

    def _job(self, connection: Connection) -> None:
        index = connection.root()['index']
        for number in range(ENTRIES):
            index[number] += PER_JOB
        time.sleep(JOB_SECONDS)

    def violation(self, root: Any, kind: str, successes: int) -> str:
        if kind == 'job':
            return compare_counts('jobs', root['index'][ENTRIES - 1] // PER_JOB, successes)
        return lost_edits(root['pages'], kind, successes)


class BesideOtherLocks(LongJob):
    """Two of four editors hold another lock when they vote.  Visitors need only that lock."""

    def prepare(self) -> None:
        plain = self.open_database()
        site = self.open_database()
        mount_sessions(site)
        with site.databases['sessions'].transaction() as connection:
            connection.root().update({user: PersistentMapping() for user in range(ENTRIES)})
        self.add_job()
        for number in 0, 1:
            self.add_users('edit', 1, partial(publish, plain, partial(_edit, 'edit', number)), 0.4)
        for number in 2, 3:
            view = partial(self._edit_with_lock, number)
            self.add_users('edit with a lock', 1, partial(publish, site, view), pause=0.4)
        self.add_users('visit', 1, partial(publish, site, partial(self.lock, 4)), pause=0.1)

    def lock(self, user: int, connection: Connection) -> None:
        raise NotImplementedError

    def _edit_with_lock(self, number: int, connection: Connection) -> None:
        _edit('edit with a lock', number, connection)
        self.lock(number, connection)

    def violation(self, root: Any, kind: str, successes: int) -> str:
        return '' if kind == 'visit' else super().violation(root, kind, successes)


class BesideSessions(BesideOtherLocks):

    def lock(self, user: int, connection: Connection) -> None:
        connection.get_connection('sessions').root()[user]['seen'] = time.time()


class BesideSql(BesideOtherLocks):

    def __init__(self, settings: Settings) -> None:
        super().__init__(settings)
        self._engine = create_engine(settings.sql_url)
        self._sessions = sessionmaker(self._engine, twophase=True)

    def fill(self, root: Any) -> None:
        super().fill(root)
        with self._engine.begin() as sql:
            sql.execute(text('CREATE TABLE visits (total INT)'))
            sql.execute(text('INSERT INTO visits VALUES (0)'))

    def lock(self, user: int, connection: Connection) -> None:
        sql = self._sessions()
        zope.sqlalchemy.register(sql, 'changed')
        sql.execute(text('UPDATE visits SET total = total + 1'))


class BesideComments(LongJob):
    """Editors share a page, so their retries reserve it.  A comment shares only a Length with
    them, and must not wait for the job."""

    def fill(self, root: Any) -> None:
        super().fill(root)
        root['length'] = Length()

    def prepare(self) -> None:
        site = self.open_database()
        self.add_job()
        for number in range(3):
            view = partial(self._edit, number)
            self.add_users('edit', 1, partial(publish, site, view, backoff=0.5), pause=0.3)
        self.add_users('comment', 1, partial(publish, site, self._comment), pause=0.1)

    def _edit(self, number: int, connection: Connection) -> None:
        root = connection.root()
        root['index'][number] += 1
        root['length'].change(1)
        edit(root['pages'][0], 'edit', seconds=0.1)

    def _comment(self, connection: Connection) -> None:
        root = connection.root()
        root['length'].change(1)
        edit(root['pages'][1], 'comment', seconds=0)


def _edit(kind: str, number: int, connection: Connection) -> None:
    root = connection.root()
    root['index'][number] += 1
    edit(root['pages'][number], kind)
