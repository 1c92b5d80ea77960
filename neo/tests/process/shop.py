"""A small application with blobs and garbage, whose every state can be verified."""
import random
from collections.abc import Iterator
from contextlib import contextmanager
from threading import Event, Thread
from typing import Any

from persistent.mapping import PersistentMapping
from transaction import TransactionManager
from transaction.interfaces import TransientError
from ZODB.blob import Blob

from ..daemons import wait_for

SHELVES = 3


def picture(number: int) -> bytes:
    return random.Random(number).randbytes(300_000 if number % 5 == 0 else 1000)


def sell(connection: Any) -> int:
    """Make the next change, and return its number.  It rewrites a blob, and unlinks another."""
    root = connection.root()
    number = root['number'] = root.get('number', 0) + 1
    shelf = root.setdefault(number % SHELVES, PersistentMapping(picture=Blob()))
    shelf['item'] = PersistentMapping(number=number, label=Blob(b'%d' % number))
    with shelf['picture'].open('w') as file:
        file.write(picture(number))
    return int(number)


def verify(db: Any) -> int:
    """Assert that the database is as one of the changes left it, and return its number."""
    db.cacheMinimize()
    with db.transaction() as connection:
        root = connection.root()
        last = root.get('number', 0)
        for number in range(max(0, last - SHELVES) + 1, last + 1):
            shelf = root[number % SHELVES]
            with shelf['picture'].open() as file, shelf['item']['label'].open() as label:
                assert (shelf['item']['number'], int(label.read())) == (number, number)
                assert file.read() == picture(number)
    return int(last)


class Shop(Thread):
    """Commits until it is stopped.  `sold` is the last change that was acknowledged."""

    def __init__(self, db: Any, retried: tuple[type[Exception], ...]) -> None:
        super().__init__(daemon=True)
        self.db, self.sold, self.stopped = db, 0, Event()
        self.retried = (TransientError, *retried)
        self.errors: list[Exception] = []

    def run(self) -> None:
        while not self.stopped.wait(.2):
            connection = self.db.open(manager := TransactionManager())
            try:
                number = sell(connection)
                manager.commit()
                self.sold = number
            except Exception as error:
                self.errors.append(error)
            finally:        # `db.transaction()` would leave it open after a failed commit
                manager.abort()
                connection.close()

    def check(self) -> None:
        for error in self.errors:
            if not isinstance(error, self.retried):
                raise error

    def wait(self, changes: int = SHELVES) -> None:
        goal = self.sold + changes

        def is_reached() -> bool:
            self.check()
            return self.sold >= goal
        wait_for(is_reached, 'the application commits')


@contextmanager
def running(db: Any, *retried: type[Exception]) -> Iterator[Shop]:
    shop = Shop(db, retried)
    shop.start()
    try:
        yield shop
    finally:
        shop.stopped.set()
        shop.join(60)
    shop.check()
