"""The index under gevent, whose patches turn the users' threads into greenlets."""
from gevent import monkey

monkey.patch_all()

from typing import Any  # noqa: E402

import ZODB  # noqa: E402

from .index import Index  # noqa: E402


class GreenletIndex(Index):
    """All greenlets share one client: under gevent, ZEO cannot have two in a process."""

    _db: ZODB.DB | None = None

    def open_database(self, **options: Any) -> ZODB.DB:
        if self._db is None:
            self._db = super().open_database(**options)
        return self._db

    def populate(self) -> None:
        super().populate()
        self._db = None         # it is closed now
