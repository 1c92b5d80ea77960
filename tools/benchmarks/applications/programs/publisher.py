"""The retry loops of the applications, and the page that many of them edit."""
import time
from collections.abc import Callable
from random import Random
from typing import Any

import transaction
import ZODB
from ZODB.Connection import Connection
from ZODB.POSException import ConflictError

from .application import compare_counts

ATTEMPTS = 4        # as in Zope
WORK = 0.05         # seconds that an edit takes
View = Callable[[Connection], object]


def publish(db: ZODB.DB, view: View, random: Random, backoff: float = WORK) -> None:
    """Run a request as Zope does.  Raise the ConflictError of its last attempt.

    The pause after a conflict is at most `backoff` seconds, and doubles with each attempt.
    """
    for attempt in range(ATTEMPTS):
        connection = db.open()
        try:
            transaction.begin()
            view(connection)
            transaction.commit()
            return
        except ConflictError:
            if attempt == ATTEMPTS - 1:
                raise
        finally:
            transaction.abort()
            connection.close()
        time.sleep(random.uniform(0, backoff * 2 ** attempt))


def loop_with_abort(connection: Connection, view: View, random: Random) -> None:
    """Run a request as many scripts do: on one connection, and without `begin()`."""
    for attempt in range(ATTEMPTS):
        transaction.abort()
        try:
            view(connection)
            transaction.commit()
            return
        except ConflictError:
            transaction.abort()
            if attempt == ATTEMPTS - 1:
                raise
        time.sleep(random.uniform(0, WORK * 2 ** attempt))


def edit(page: Any, kind: str, seconds: float = WORK) -> None:
    """Count the edit in the page.  That is a PersistentMapping, so its conflicts never merge."""
    page[kind] = page.get(kind, 0) + 1
    time.sleep(seconds)


def lost_edits(pages: list[Any], kind: str, expected: int) -> str:
    """Return the violation if the pages do not have exactly the edits that succeeded."""
    found = sum(page.get(kind, 0) for page in pages)
    return compare_counts('edits', found, expected)
