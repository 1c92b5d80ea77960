"""The procedure of a load: the cache, a request, the checksum, and the result.

A reader answers the request if it can, and otherwise the storage (docs/design/reads.md).
"""
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, suppress
from functools import partial

from ...protocol.checksum import matches
from ...protocol.limits import BLOB_CHUNKS_AHEAD, TRAIL
from ...protocol.packets import LeaveTrail
from ...protocol.types import CHUNKS, MAX_ID
from ..cache.cache import MAX_USES, Entry, StoredRevision
from ..exception import BrokenData, NEOStorageError, NoObject, NoRevision
from ..session.access import Access, Session
from .connections import Pipeline
from .read_ahead import Walk
from .request import Request

SHORTEST = 8            # oids in a trail that is worth reporting
MOST_WALKS = 256        # threads whose recent loads are remembered


class Thread(Walk):
    """A thread's recent loads.  Its greenlets share them."""

    def __init__(self) -> None:
        super().__init__()
        # A random load, which is verified, and is cached during the next one.
        self.uncached: Request | None = None


class Loader:
    """`thread_id` identifies the calling thread."""

    def __init__(self, thread_id: Callable[[], int] = lambda: 0,
                 request_type: type[Request] = Request) -> None:
        self._thread_id = thread_id
        self._request_type = request_type
        self._threads: dict[int, Thread] = {}

    def cached(self, session: Session, oid: int, before: int) -> Entry | None:
        """Return the verified cache entry, and count the hit.  Its data is empty once it has been
        evicted.  This takes no lock: a snapshot that ZODB knows of no longer changes."""
        core = session.core
        if before > core.last_tid + 1 or session.threads.end is not None:
            return None
        entry = core.cache.peek(oid, before)
        if entry is None:
            return None
        checksum = entry.checksum
        if checksum is not None:
            if not matches(entry.data, checksum):
                return None
            entry.checksum = None
        if entry.uses == MAX_USES:
            core.cache.hits += 1
        elif core.cache.use(entry):
            self._thread().used.append(entry)
        return entry

    def load_before(self, access: Access, oid: int, before: int) -> StoredRevision:
        """Load for an application: read ahead, and return no tid that ZODB does not know yet."""
        revision = access.repeat(self.load, oid, before, True)
        core = access.session.core
        if revision.tid > core.last_tid:
            # With the lock: another thread may have heard of it, and not have queued it yet.
            if access.call(lambda core: revision.tid > core.heard or core.told.are_held):
                access.run(lambda core: core.sync())
            access.deliver_until(revision.tid)
        return revision

    def load(self, session: Session, oid: int, before: int,
             reads_ahead: bool = False) -> StoredRevision:
        """Return the verified last revision below `before`.  Raise NoObject, NoRevision, or
        BrokenData if all copies are corrupt."""
        core = session.core
        thread = self._thread()
        revision: StoredRevision | None
        request = thread.uncached
        if oid in core.cache.newest and (entry := self.cached(session, oid, before)):
            revision = entry.record()
            if entry.queue is not None:         # else it has just lost its data
                return revision
        elif request and request.oid == oid and request.before == before:
            revision = request.peek(core)       # `Connection.get` loads twice
            if revision is not None and session.threads.end is None:
                core.cache.hits += 1
                return revision

        request = self._request_type(oid, before)
        if reads_ahead:
            request.guess(core, thread)
            if len(thread.trail) >= TRAIL:
                _leave_trail(session, thread, False)
        revision = None
        has_reader = request.choose_reader(core, session.readers.serves)
        # The cache comes last, because a prefetch may end at any time.  Any other entry is probably
        # corrupt, and `_verify` has to replace it.
        has_entry = oid in core.cache.newest and core.cache.peek(oid, before)
        if has_reader and not has_entry:
            revision = _ask_readers(session, thread, request)
            if revision is not None and thread.uncached is request:
                return revision
        revision = _verify(session, request, revision)

        if entry := core.cache.peek(oid, revision.tid + 1):
            if entry.data is revision.data:     # else it has come with another answer
                entry.checksum = None
            if request.trail_of is not None:
                thread.used.append(entry)
        return revision

    def chunks(self, session: Session, oids: Iterable[int], tid: int) -> Iterator[bytes]:
        """Yield the data of these blob chunks as of `tid`.  The next ones are requested ahead."""
        requests: deque[Request] = deque()
        with closing(session.readers.pipeline()) as pipeline:
            for oid in oids:
                request = self._request_type(oid, tid + 1)
                has_reader = request.choose_reader(session.core, session.readers.serves)
                if not (has_reader and pipeline.send(request.peer, request.packet)):
                    session.call(request.ask_storage, session.core)
                requests.append(request)
                if len(requests) == BLOB_CHUNKS_AHEAD:
                    yield self._receive_chunk(session, pipeline, requests.popleft())
            while requests:
                yield self._receive_chunk(session, pipeline, requests.popleft())

    def _receive_chunk(self, session: Session, pipeline: Pipeline, request: Request) -> bytes:
        revision = None
        if request.operation is None:
            request.answer = pipeline.receive(request.peer, request.packet)
            revision = request.peek(session.core)
        with suppress(NoObject, NoRevision):
            return _verify(session, request, revision).data
        # If a pack has deleted the chunk and restored it, the same data has a later tid.
        with suppress(NoObject, NoRevision):
            return self.load(session, request.oid, MAX_ID).data
        raise BrokenData('blob chunk %#x is missing' % request.oid)

    def end_trail(self, session: Session) -> None:
        """Cache this thread's last answer and report its trail, before a transaction or a close."""
        thread = self._threads.get(self._thread_id())
        if thread is None:
            return
        if session.core.primary is not None:    # a call would connect
            _cache_last(session, thread)
        if len(thread.trail) + len(thread.used) >= SHORTEST:
            _leave_trail(session, thread, True)

    def _thread(self) -> Thread:
        thread = self._threads.get(self._thread_id())
        if thread is None:
            if len(self._threads) >= MOST_WALKS:
                self._threads = {}
            thread = self._threads[self._thread_id()] = Thread()
        return thread


def _ask_readers(session: Session, thread: Thread, request: Request) -> StoredRevision | None:
    core = session.core
    readers = session.readers
    request.began = readers.now()
    if request.others:
        packets = [(request.peer, request.packet), *request.others]
        request.answer, *request.other_answers = readers.ask_all(packets, request.peer)
    else:
        meanwhile = partial(_cache_last, session, thread)
        request.answer = readers.ask(request.peer, request.packet, meanwhile)
    request.seconds = readers.now() - request.began
    if request.oid >= CHUNKS:
        return request.peek(core)       # chunks would displace everything else in the cache
    if thread.uncached:                 # it is still there, or it is another greenlet's
        _cache_last(session, thread)
    if thread.is_random and request.seconds < core.slow.after:
        revision = request.peek(core)
        if revision is not None and matches(revision.data, revision.checksum):
            thread.uncached = request
            return revision
    return session.threads.call(request.accept, core, thread)


def _verify(session: Session, request: Request, revision: StoredRevision | None) -> StoredRevision:
    """Return `revision` if it is intact, and otherwise the first intact copy of a storage."""
    core = session.core
    load = None
    while revision is None or revision.checksum and not matches(revision.data, revision.checksum):
        if load is None:
            load = session.threads.run(request.ask_storage, core)
        else:
            load = session.threads.run(core.load_elsewhere, load, request.oid, request.before)
        revision = load.result
    return revision


def _cache_last(session: Session, thread: Thread) -> None:
    request = thread.uncached
    if request is not None:
        thread.uncached = None
        try:
            session.threads.call(request.accept, session.core, thread)
        except NEOStorageError:
            pass                        # the next call replaces the session, or raises this again


def _leave_trail(session: Session, thread: Thread, is_over: bool) -> None:
    """Report a thread's trail to all copies of its objects: each full part, and the rest too if
    its transaction `is_over`.  This needs no lock."""
    core = session.core
    if core.read_ahead is None:
        thread.used.clear()
    elif is_over:
        core.read_ahead.settle(thread)
    trail = thread.trail
    table = core.table
    while len(trail) >= (SHORTEST if is_over else TRAIL):
        part = trail[:TRAIL]
        del trail[:len(part) - 1]       # the next part begins where this one ends
        if thread.news > 0 and table is not None:
            thread.news -= len(part) - 1
            ids = {id for it in table.placement.of_any(part) for id in table.readable[it]}
            for peer in map(core.links.reach, sorted(ids)):
                if peer is not None and session.readers.serves(peer):
                    session.readers.tell(peer, LeaveTrail(part.tobytes()))
    if is_over:
        del trail[:]
        thread.news = 0
