"""Requests: short ones, those that stay open during other operations, and two-phase commits."""
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import closing
from random import Random
from threading import Event

from transaction.interfaces import TransientError
from ZODB.POSException import POSKeyError, ReadOnlyError
from ZODB.utils import u64

from ....client.exception import FailedAfterVote
from ....local.process import poll
from ..life import Life, operation
from ..model import EMPTY, Violation, dangling, reachable
from ..requests import Request

STALL = 20.0                    # seconds; a deadlock between two clusters lasts 30
# How long a request pauses for something that is allowed to wait for that request.
PAUSE = 1.0


@operation(5)
def commit(life: Life) -> None:
    life.serve(life.rnd.choice([Request.add, Request.add, Request.edit]))


@operation(3, then='undo begin_request')
def blob(life: Life) -> None:
    life.serve(Request.upload)


@operation(4, then='pack undo back_up switch')
def delete(life: Life) -> None:
    life.serve(Request.delete)


@operation(1, then='switch back_up')
def use_many_oids(life: Life) -> None:
    """Take oids as a large import does, and commit the last one."""
    site = life.live
    site.oids.update([u64(site.db.storage.new_oid()) for _ in range(30000)])
    life.serve(Request.add)


@operation(.7, then='back_up switch')
def mount(life: Life) -> None:
    """Keep an object that only another database refers to, as the manual says."""
    life.live.must('set', 'pack-gc', 'false')
    life.serve(Request.mount)


@operation(4, when=lambda life: len(life.requests) < 3,
           then='truncate truncate forced_start switch restore pack hand_over')
def begin_request(life: Life) -> None:
    """Read a part of the database, and leave the transaction open."""
    site = life.live
    if life.other.upstream and life.rnd.random() < .3 and life.other.head is not EMPTY:
        site = life.other
    try:
        request = Request(site, life.unique('request'), Random(life.rnd.random()))
    except ReadOnlyError:
        if not site.upstream:
            raise
        return                          # the standby has just been emptied, and has no root
    life.requests.append(request)
    life.say('%s at %s' % (request.name, site))
    try:
        request.connection.cacheMinimize()
        request.chosen = request.pick()[1]
    except (TransientError, POSKeyError):
        if not site.upstream:
            raise
        life.requests.pop().close()     # the standby has just been truncated


def _was_undone(request: Request) -> bool:
    """With any storage, a request can refer to an object whose creation was undone meanwhile."""
    return request.chosen is not None and bool(dangling(
        reachable(request.site.head.objects.get, [u64(request.chosen._p_oid)])))


@operation(3, when=lambda life: life.requests)
def finish_request(life: Life) -> None:
    """Let the oldest open request read the rest, or write, or both."""
    with closing(life.requests.pop(0)) as request:
        site, snapshot = request.site, request.snapshot
        try:
            if life.rnd.random() < .5 or request.outlived or not snapshot:
                request.read_all()
            if snapshot and not request.outlived:
                if site.head.descends_from(snapshot) and _was_undone(request):
                    request.chosen = None
                request.link()
                request.commit()
        except TransientError as error:
            life.say('%s can be retried: %r' % (request.name, error))
        except ReadOnlyError:
            if not site.upstream:
                raise
        except POSKeyError as error:
            if snapshot and not request.outlived:
                raise Violation('dangling reference', '%s, which began at %s, gets %r' % (
                    request.name, snapshot, error))
        life.check_reads(request)
        if request.tid and snapshot:
            if site.upstream or not site.head.descends_from(snapshot):
                raise Violation('commit across histories', '%s has read %s, which %s has lost' % (
                    request.name, snapshot, site))
            life.record(request)


def _in_both(life: Life, request: Request, text: str = '', blob: bool = False) -> None:
    """Write to both databases.  Any two such requests conflict in each of them."""
    request.add(request.folders()[0], text, blob)
    request.count_in(life.catalog)


def _rival(request: Request) -> None:
    request.add(request.folders()[0])


def _start(life: Life, pool: ThreadPoolExecutor,
           work: Callable[[Request], object]) -> Future[Request]:
    return pool.submit(life.attempt, work, life.live, life.unique('request'),
                       Random(life.rnd.random()))


def _record(life: Life, *requests: Request) -> None:
    for request in sorted(requests, key=lambda request: request.tid):
        life.record(request)


@operation(2)
def two_databases(life: Life) -> None:
    """Commit a small request to two clusters while a large one has stored, and has not voted."""
    small: list[Future[Request]] = []
    voted, with_blob = Event(), life.rnd.random() < .5

    def small_work(request: Request) -> None:
        _in_both(life, request)
        request.join('catalog~', tpc_vote=voted.set)

    def overtake() -> None:
        if not small:
            small.append(_start(life, pool, small_work))
            voted.wait(PAUSE)

    def large_work(request: Request) -> None:
        _in_both(life, request, 'x' * 300_000, with_blob)
        request.join('~', commit=overtake)

    began = time.monotonic()
    with ThreadPoolExecutor() as pool:
        requests = _start(life, pool, large_work).result(), small[0].result()
    if time.monotonic() - began > STALL:
        raise Violation('stall', 'two requests took %.0f s' % (time.monotonic() - began))
    life.counted.update([request.name for request in requests])
    _record(life, *requests)


@operation(2, when=lambda life: len(life.live.cluster.master_daemons) > 1)
def hand_over_after_vote(life: Life) -> None:
    """Change the primary between the vote and the finish of a request in two databases, while a
    rival waits for one of its locks."""
    site, primary = life.live, life.live.primary()
    successor = site.node_id(life.rnd.choice(
        [daemon for daemon in site.cluster.master_daemons if daemon is not primary]))
    rival: list[Future[Request]] = []
    command: list[Future[str]] = []

    def change_primary() -> None:
        if not rival:
            rival.append(_start(life, pool, _rival))
            command.append(pool.submit(site.must, 'set', 'primary', successor))
            if poll(command[0].done, 5 * PAUSE):
                wait(rival, PAUSE)

    def work(request: Request) -> None:
        _in_both(life, request)
        request.join('~', tpc_vote=change_primary)

    with ThreadPoolExecutor() as pool:
        request = _start(life, pool, work).result()
        command[0].result()
    life.counted.add(request.name)
    _record(life, request, rival[0].result())
    site.wait()


@operation(1)
def crash_after_vote(life: Life) -> None:
    """Kill the primary between the vote and the finish of a request in two databases.  The request
    may fail only if a rival has taken its locks, and is not retried then."""
    site, victims, name = life.live, [life.live.primary()], life.unique('request')
    with_rival = life.rnd.random() < .5
    rival: list[Future[Request]] = []

    def crash() -> None:
        if victims:
            site.cluster.restart(victims.pop())
            site.wait()
            if with_rival:
                rival.append(_start(life, pool, _rival))
                wait(rival, PAUSE)

    def work(request: Request) -> None:
        _in_both(life, request)
        request.join('~', tpc_vote=crash)

    committed = []
    with ThreadPoolExecutor() as pool:
        try:
            committed.append(life.attempt(work, site, name, life.rnd))
        except FailedAfterVote as error:
            if not with_rival:
                raise
            life.say('%s: %r' % (name, error))
    life.counted.add(name)              # the catalog comes first in the order of commits
    _record(life, *committed, *[future.result() for future in rival])
