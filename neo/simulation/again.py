"""An application whose open transactions continue under the next primary, as ZODB's do
(`neo/client/commit/commits.py`)."""
from collections.abc import Callable, Generator
from functools import partial
from typing import Any

from ..client.commit.retry import BeginAgain
from ..client.core.client import to_repeat
from ..client.exception import StoreAgain
from ..protocol.limits import CLIENT_PATIENCE, LOCK_PATIENCE
from . import application, history


class Work(application.Work):

    pause_after_vote = 0.0              # seconds in which other databases vote
    after_pause: Callable[[], None] | None = None       # called when that pause has ended

    def ask(self, function: Callable[..., Any], *arguments: Any) -> Generator[Any, Any, Any]:
        while True:
            try:
                return (yield from super().ask(function, *arguments))
            except StoreAgain:
                yield from self._begin_again()

    def finish(self) -> Generator[Any, Any, Any]:
        is_intact = self._watch_vote()
        if self.pause_after_vote:
            yield from self.pause(self.pause_after_vote)
            if self.after_pause is not None:
                self.after_pause()
        while True:
            try:
                return (yield from super().finish())
            except StoreAgain:         # it was not sent, or not committed
                yield from self._begin_again()
                # ZODB knows which objects were resolved by the vote that it had.
                if (yield from self.conflicts()):
                    if is_intact():
                        self.application.world.violation(
                            '%s had voted, and has lost its locks with the primary' % self.attempt)
                    raise application.GaveUp from None

    def _watch_vote(self) -> Callable[[], bool]:
        """Return a function that says whether the vote's promise still holds, which it does as long
        as only masters have stopped or crashed."""
        world = self.application.world
        voted: Any = self.transaction
        since, readable = world.now, voted.table.readable
        storages = {machine: machine.process for machine in world.machines.values()
                    if machine.name[0] == 'S'}
        is_promised = voted.imposed is None and voted.error is None

        def is_intact() -> bool:
            return (is_promised and world.now - since < CLIENT_PATIENCE
                    and readable == self.client.table.readable
                    and all([machine.process is process for machine, process in storages.items()])
                    and all([machine.disturbed is None or machine.disturbed < since - LOCK_PATIENCE
                             for machine in world.machines.values()]))
        return is_intact

    def _begin_again(self) -> Generator[Any, Any, None]:
        self.attempt.state = history.OPEN
        former, done = self.transaction, False
        assert former is not None
        while not done:
            beginning = self.client.attempt(BeginAgain(former))
            self.client.abort(self.transaction)
            try:
                self.transaction = yield beginning
                self.attempt.ttid = self.transaction.ttid
                for method, *arguments in to_repeat(
                        former, [partial(self.chunk, oid) for oid in self._uploaded]):
                    yield method(self.client, self.transaction, *arguments)
                done = True
            except StoreAgain:
                pass
        self.application.world.counts['transactions begun again'] += 1
