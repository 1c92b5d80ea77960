"""Client work for `tools/bench --maintenance`.  See work.py."""
import os
import random
from typing import Any

from BTrees.IOBTree import IOBTree
from persistent import Persistent
from ZODB.blob import Blob

DATA = 400                  # bytes that make a record of about 500
FOLDER = 100                # objects, the folder included
AT_ONCE = 20                # folders in one transaction


class Entry(Persistent):
    """Has random data, and refers to its folder."""

    def __init__(self, parent: Any) -> None:
        self.parent, self.data = parent, os.urandom(DATA)


def populate(worker: Any, objects: str) -> None:
    worker.open()
    folders = worker.connection.root()['folders'] = IOBTree()
    for number in range(int(objects) // FOLDER):
        folder = folders[number] = Entry(None)
        folder.entries = [Entry(folder) for _ in range(FOLDER - 1)]
        if number % AT_ONCE == 0:
            worker.manager.commit()
            worker.connection.cacheGC()
    worker.manager.commit()


def edit(worker: Any, commits: str, objects: str) -> None:
    """Change so many random objects in each commit.  A tenth are replaced, and become garbage."""
    worker.open()
    folders = worker.connection.root()['folders']
    for _ in range(int(commits)):
        for number in range(int(objects)):
            folder = folders[random.randint(0, folders.maxKey())]
            place = random.randrange(len(folder.entries))
            if number % 10:
                folder.entries[place].data = os.urandom(DATA)
            else:
                folder.entries[place] = Entry(folder)
                folder._p_changed = True
        worker.manager.commit()
        worker.connection.cacheGC()


def count_visits(worker: Any, commits: str) -> None:
    worker.open()
    for number in range(int(commits)):
        worker.connection.root()['visits'] = number
        worker.manager.get().note('visit')
        worker.manager.commit()


def visits_left(worker: Any) -> int:
    return sum(record.description == b'visit' for record in worker.storage.iterator())


def rewrite_blobs(worker: Any) -> None:
    worker.open()
    for _ in range(2):
        worker.connection.root()['blob'] = Blob(os.urandom(1000))
        worker.manager.commit()


def rewrite_entries(worker: Any, commits: str, objects: str, step: str) -> None:
    """Give so many entries new data in each commit.  Only one in `step` is ever chosen."""
    worker.open()
    oids = []
    for folder in worker.connection.root()['folders'].values():
        oids += [entry._p_oid for entry in folder.entries[::int(step)]]
        worker.connection.cacheGC()
    for _ in range(int(commits)):
        for oid in random.sample(oids, int(objects)):
            worker.connection.get(oid).data = os.urandom(DATA)
        worker.manager.commit()
