"""Drives the client's procedures in virtual time, as threads do in an application."""
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from ZODB.POSException import POSError

from ..client.core.operation import Operation
from ..client.exception import ClientReplaced
from ..client.session.access import Access, Session
from . import turns


class SimulatedRunner:
    """Gives access to the current core of an Application, until that is replaced."""

    def __init__(self, application: Any, wait: turns.Wait) -> None:
        self._application = application
        self._core = application.client
        self._wait = wait

    @property
    def end(self) -> str | None:
        if self._application.client is self._core:
            return None
        return 'the client was replaced'

    def call(self, function: Callable[..., Any], *args: Any) -> Any:
        if self.end is not None:
            raise ClientReplaced(self.end)
        return function(*args)

    def run(self, function: Callable[..., Operation], *args: Any) -> Operation:
        operation = self.call(function, *args)
        with suppress(POSError):
            self._wait(operation)
        if not operation.done:
            raise ClientReplaced(self.end)
        if operation.error is not None:
            raise operation.error
        return operation


class SimulatedAccess(Access):

    def __init__(self, application: Any, wait: turns.Wait = turns.wait) -> None:
        self.application = application
        self.wait = wait
        self.session = self._new_session()

    def _new_session(self) -> Session:
        runner = SimulatedRunner(self.application, self.wait)
        return Session(self.application.client, runner, self.application.readers)

    def current(self) -> Session:
        if self.session.threads.end is not None:
            self.session = self._new_session()
        return self.session

    def deliver_until(self, tid: int) -> None:
        while self.application.client.last_tid < tid and self.application.client.invalidations:
            self.wait(self.application.slow)
