"""Commits that may have yet to finish in another database (docs/design/retries.md).  Their objects
cannot be reserved, or the retry would take its snapshots between the two databases."""
from collections.abc import Iterable
from math import inf
from typing import NamedTuple

from ...protocol.limits import MAX_OPEN
from ..base import Client
from .transaction import Transaction


class Tail(NamedTuple):
    transaction: Transaction
    deadline: float


class Tails:

    def __init__(self) -> None:
        self._by_client: dict[Client, dict[int, Tail]] = {}     # no inner dict is empty

    def add(self, number: int, transaction: Transaction, deadline: float) -> None:
        tails = self._by_client.setdefault(transaction.client, {})
        if len(tails) < MAX_OPEN:
            tails[number] = Tail(transaction, deadline)

    def transactions(self) -> list[Transaction]:
        return [tail.transaction for tails in self._by_client.values() for tail in tails.values()]

    def release(self, client: Client, numbers: Iterable[int]) -> None:
        tails = self._by_client.get(client)
        if tails is None:
            return
        for number in numbers:
            tails.pop(number, None)
        if not tails:
            del self._by_client[client]

    def release_all(self, client: Client) -> None:
        self._by_client.pop(client, None)

    def expire(self, now: float) -> float:
        """Return the next deadline."""
        for client, tails in list(self._by_client.items()):
            self.release(client, [number for number in tails if tails[number].deadline <= now])
        deadlines = (tail.deadline for tails in self._by_client.values() for tail in tails.values())
        return min(deadlines, default=inf)
