"""Loads that an application's thread sends to the readers of storages itself."""
from _thread import get_ident
from functools import partial
from typing import Any

from ...protocol.limits import TRAIL
from ...runtime.system import clock
from ..cache.cache import Entry
from ..exception import NEOStorageError
from ..session.access import Session
from . import snapshot_reads
from .read_ahead import Walk
from .snapshot_reads import SHORTEST

MOST_WALKS = 256        # threads whose recent loads are remembered


class ReaderLoads:

    def __init__(self) -> None:
        self._walks: dict[int, Walk] = {}       # by thread; its greenlets share one

    def load(self, session: Session, oid: int, before: int,
             began: float) -> tuple[Any, ...] | None:
        """Return the revision as `Cache.peek` does, or None: take the ordinary path."""
        core, readers = session.core, session.readers
        walk = self._walks.get(get_ident()) or self._new_walk()
        uncached = walk.uncached
        if uncached is not None and uncached[0] == (oid, before):
            found = snapshot_reads.peek(core, *uncached[1:3])   # `Connection.get` loads twice
            if found is not None:
                core.cache.hits += 1
                return found
        planned = snapshot_reads.plan(core, walk, oid, before, readers.serves)
        if planned is None:
            return None
        requests = planned[1]
        if len(walk.trail) >= TRAIL:
            self._leave_trail(session, walk, False)
        if len(requests) == 1:
            # The last answer is cached while a reader works on this request.
            answers = [readers.ask(*requests[0], uncached and partial(_accept_last, session, walk))]
        else:
            answers = readers.ask_all(requests, needed=requests[0][0])
        seconds = clock.now() - began
        if walk.uncached is not None:           # it is still there, or it is another greenlet's
            _accept_last(session, walk)
        if walk.is_random and seconds < core.slow.after and (
                found := snapshot_reads.peek(core, planned, answers)):
            walk.uncached = (oid, before), planned, answers, seconds
            return found
        return _accept(session, walk, planned, answers, seconds)

    def guesses(self, session: Session, oid: int, before: int) -> list[int] | None:
        """Return the guesses for a load that takes the ordinary path: see `snapshot_reads`."""
        walk = self._walks.get(get_ident()) or self._new_walk()
        if len(walk.trail) >= TRAIL:
            self._leave_trail(session, walk, False)
        return snapshot_reads.guesses(session.core, walk, oid, before, session.readers.serves)

    def used(self, entry: Entry) -> None:
        """Note the first use of an object that was read ahead or prefetched."""
        (self._walks.get(get_ident()) or self._new_walk()).used.append(entry)

    def end_trail(self, session: Session) -> None:
        """Cache this thread's last answer and report its trail, before a transaction or a close."""
        walk = self._walks.get(get_ident())
        if walk is None:
            return
        if walk.uncached is not None and session.core.primary is not None:  # a call would connect
            _accept_last(session, walk)
        if len(walk.trail) + len(walk.used) >= SHORTEST:
            self._leave_trail(session, walk, True)

    def _new_walk(self) -> Walk:
        if len(self._walks) >= MOST_WALKS:
            self._walks = {}
        return self._walks.setdefault(get_ident(), Walk())

    @staticmethod
    def _leave_trail(session: Session, walk: Walk, is_over: bool) -> None:
        readers = session.readers
        for peer, packet in snapshot_reads.trails(session.core, walk, readers.serves, is_over):
            readers.tell(peer, packet)


def _accept_last(session: Session, walk: Walk) -> None:
    uncached, walk.uncached = walk.uncached, None
    if uncached is not None:
        _accept(session, walk, *uncached[1:])


def _accept(session: Session, *arguments: Any) -> tuple[Any, ...] | None:
    try:
        found: tuple[Any, ...] | None = session.threads.call(
            snapshot_reads.accept, session.core, *arguments)
    except NEOStorageError:
        return None             # the ordinary path replaces the session, or raises this again
    return found
