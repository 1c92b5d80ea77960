"""Conflicts that are resolved while a transaction votes."""
from typing import Any

import pytest
from ZODB.POSException import ConflictError

from ...client.commits import Commits


class Pending:
    """A transaction with one object, of which two copies differ."""

    def __init__(self) -> None:
        self.base = 4

    def vote(self) -> list[Any]:
        return [(1, self.base, 9 - self.base, False)]

    def not_resolved(self, oid: int) -> None:
        assert oid == 1


def test_copies_that_differ_do_not_keep_a_transaction_for_ever(
        monkeypatch: pytest.MonkeyPatch) -> None:
    def merge(commits: Any, pending: Pending, oid: int, base: int, serial: int) -> None:
        pending.base = serial
    monkeypatch.setattr(Commits, '_merge', merge)
    with pytest.raises(ConflictError):
        Commits(None, None, None, None, None)._vote(Pending())
