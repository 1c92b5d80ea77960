"""Unfinished operations: their timeouts, and what is logged while they wait."""
import logging
from typing import Protocol

from ...protocol import limits
from .operation import LOOK, Member, Operation

LATE, RETRY = 'late', 'retry'   # timers


class Waiter(Member, Protocol):
    """The client, as an operation needs it to wait and to explain its wait."""

    operations: 'Operations'
    completed: list[Operation]
    wait_timeout: float

    def attempt(self, operation: Operation) -> Operation: ...
    def stall_write(self, operation: Operation) -> None: ...
    def missing(self) -> str | None: ...
    def unavailable(self, waiting: Operation) -> str: ...
    def advice(self) -> str: ...


class Operations:

    def __init__(self) -> None:
        # Ordered sets: all operations, and those to resume when something changes.
        self.unfinished: dict[Operation, None] = {}
        self.stalled: dict[Operation, None] = {}
        self._checking = self._retrying = False      # timers
        self._logged: float | None = None         # when waiting was last logged

    def attempt(self, client: Waiter, operation: Operation) -> Operation:
        operation.resume(client)
        if not operation.done:
            self.wait_for(client, operation)
        return operation

    def wait_for(self, client: Waiter, operation: Operation) -> None:
        operation.since = operation.looked = client.now
        self.unfinished[operation] = None
        if not self._checking:
            self._check_soon(client)

    def ended(self, client: Waiter, operation: Operation) -> None:
        self.stalled.pop(operation, None)
        if self.unfinished.pop(operation, self) is None and not operation.internal:
            client.completed.append(operation)
        operation.finished(client)

    def stall(self, operation: Operation) -> None:
        """Resume the operation when something changes."""
        if not operation.done:
            self.stalled[operation] = None

    def resume_stalled(self, client: Waiter) -> None:
        stalled, self.stalled = self.stalled, {}
        for operation in stalled:
            if not operation.done:
                operation.resume(client)

    def retry_soon(self, client: Waiter) -> None:
        """Resume the stalled operations shortly, even if nothing changes."""
        if not self._retrying:
            self._retrying = True
            client.set_timer(RETRY, client.now + limits.RECONNECT_DELAY)

    def retry(self, client: Waiter) -> None:
        self._retrying = False
        self.resume_stalled(client)

    def _check_soon(self, client: Waiter) -> None:
        self._checking = True
        client.set_timer(LATE, client.now + LOOK, self.check)

    def check(self, client: Waiter) -> None:
        """Handle the LATE timer: expire overdue operations, and log those that still wait."""
        self._checking = False
        waiting: dict[Operation, float | None] = {}     # seconds left
        for operation in list(self.unfinished):
            if not operation.done:
                operation.look(client)
            if not operation.done:
                left = operation.left(client)
                if left is not None and left <= 0:
                    operation.expired(client)
                    continue
                is_long = client.now - operation.since >= limits.WAITING_SAID
                is_unusual = is_long and not operation.is_routine(client)
                if is_unusual or left is not None and operation.lacks(client):
                    waiting[operation] = left
        self._log_waiting(client, waiting)
        if self.unfinished:
            self._check_soon(client)

    def _log_waiting(self, client: Waiter, waiting: dict[Operation, float | None]) -> None:
        if not waiting:
            self._logged = None
        elif self._logged is None or client.now - self._logged >= limits.WAITING_SAID:
            self._logged = client.now
            longest = min(waiting, key=lambda operation: operation.since)
            left = waiting[longest]
            client.log('%s; %s%s%s', longest.waits_for(client),
                       '%.0f s so far' % (client.now - longest.since) if left is None
                       else 'giving up in %.0f s' % left,
                       ' (%d operations are waiting)' % len(waiting) if len(waiting) > 1 else '',
                       client.advice(), level=logging.WARNING)
