"""What the users do.  Each scenario yields the title and the figures of its rows."""
import math
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from random import Random
from statistics import median
from typing import Any, NamedTuple, Self

from ..content.plone import ZOPE
from ..content.texts import Texts
from .content import EDITORS, PUBLIC_PAGES, RENAMED_FOLDER
from .users import Editor, Result, Site

PAUSE = 0.5         # mean seconds before each request of a user
NORMAL_PAUSE = 10   # with which the editors use about a third of two cores
NORMAL_REQUESTS = 40
UPLOADS = 8
VISITORS = 4
PAGES = 20          # per round
Figures = dict[str, Any]
Rows = Iterator[tuple[str, Figures]]


class Run(NamedTuple):
    peer: Any
    site: Site
    requests: int
    rounds: int


def summarize(results: list[Result]) -> Figures:
    """The times include those of failed requests, since users wait for them too."""
    times = sorted(result.seconds for result in results)
    errors = Counter(result.error for result in results if result.error)
    return {'requests': len(results), 'failed': errors.total(), **errors,
            'median (s)': median(times), 'p95 (s)': times[math.ceil(0.95 * len(times)) - 1],
            'longest (s)': times[-1]}


class Load:
    """Users who repeat requests in threads, until the block ends or they have sent `limit`."""

    def __init__(self, users: Sequence[Callable[[], Result]], limit: int,
                 pause: float = PAUSE) -> None:
        self._users = users
        self._pause = pause
        self._budget = threading.Semaphore(limit)
        self._stopped = threading.Event()
        self._pool = ThreadPoolExecutor(len(users))
        self._results: list[Result] = []

    def __enter__(self) -> Self:
        self._began = time.perf_counter()
        self._threads = [self._pool.submit(self._repeat, user, Random(number))
                         for number, user in enumerate(self._users)]
        return self

    def __exit__(self, *error: Any) -> None:
        self._stopped.set()
        self._pool.shutdown()
        self._seconds = time.perf_counter() - self._began
        self._raise_errors()

    def _repeat(self, user: Callable[[], Result], random: Random) -> None:
        while not self._stopped.wait(random.expovariate(1 / self._pause)):
            if not self._budget.acquire(blocking=False):
                return
            self._results.append(user())

    def _raise_errors(self) -> None:
        for thread in self._threads:
            if thread.done():
                thread.result()

    def wait_for(self, responses: int) -> None:
        while len(self._results) < responses:
            self._raise_errors()
            time.sleep(0.05)

    def figures(self) -> Figures:
        found = summarize(self._results)
        found['successes/s'] = (found['requests'] - found['failed']) / self._seconds
        return found


def editing(site: Site, seed: str, editors: int = EDITORS, limit: int = sys.maxsize,
            pause: float = PAUSE) -> Load:
    return Load([Editor(site, number, seed).act for number in range(editors)], limit, pause)


def browse(site: Site, pages: int) -> Figures:
    random = Random(0)
    with Load([lambda: site.visit(random.choice(PUBLIC_PAGES))] * VISITORS, pages) as load:
        load.wait_for(pages)
    return load.figures()


def warm_up(site: Site) -> None:
    """Fill the caches of both connections of each Zope."""
    threads = 2 * len(site.ports)
    with ThreadPoolExecutor(threads) as pool:
        list(pool.map(site.visit, PUBLIC_PAGES[:2 * threads]))
    with editing(site, 'warm-up', limit=3 * threads) as load:
        load.wait_for(3 * threads)


def normal(run: Run) -> Rows:
    requests = min(run.requests, NORMAL_REQUESTS)
    with editing(run.site, 'normal', limit=requests, pause=NORMAL_PAUSE) as load:
        load.wait_for(requests)
    yield 'editors', load.figures()


def edits(run: Run) -> Rows:
    with editing(run.site, 'edits', limit=run.requests) as load:
        load.wait_for(run.requests)
    yield 'editors', load.figures()


def visitors(run: Run) -> Rows:
    yield 'pages without editors', browse(run.site, PAGES)
    with editing(run.site, 'visitors') as load:
        load.wait_for(1)
        yield 'pages', browse(run.site, PAGES * run.rounds)
    yield 'editors', load.figures()


def reading_zope(run: Run) -> Rows:
    """The last Zope serves only the visitors, and the others only the editors."""
    *for_editors, for_visitors = run.site.ports
    with editing(run.site.through(for_editors), 'reading') as load:
        load.wait_for(1)
        yield 'pages', browse(run.site.through([for_visitors]), PAGES * run.rounds)
    yield 'editors', load.figures()


def renames(run: Run) -> Rows:
    folder = RENAMED_FOLDER
    results = []
    with editing(run.site, 'renames', EDITORS // 2) as load:
        load.wait_for(1)
        for number in range(run.rounds):
            time.sleep(PAUSE)
            name = '%s-%d' % (RENAMED_FOLDER, number)
            result = run.site.rename(folder, name)
            results.append(result)
            if not result.error:
                folder = name
    yield 'renames', summarize(results)
    yield 'editors', load.figures()


def uploads(run: Run) -> Rows:
    texts = [Texts('upload-%d' % number) for number in range(UPLOADS)]
    results: list[Result] = []
    with ThreadPoolExecutor(UPLOADS) as pool:
        for _ in range(run.rounds):
            results += pool.map(partial(run.site.upload, 'files'), texts)
    yield 'uploads', summarize(results)


def batches(run: Run) -> Rows:
    with editing(run.site, 'import') as load:
        load.wait_for(1)
        imported = ZOPE.ask(run.peer, 'import', 'batches', run.rounds)
    for batch in imported:
        run.site.expected.update(batch['added'])
    yield 'batches', summarize([Result(batch['seconds'], batch['error']) for batch in imported])
    yield 'editors', load.figures()


def failover(run: Run) -> Rows:
    """Of three servers, the primary's is down for the second third of the requests."""
    victim = run.peer.primary()
    with editing(run.site, 'failover', limit=run.requests) as load:
        load.wait_for(run.requests // 3)
        run.peer.kill(victim)
        load.wait_for(2 * run.requests // 3)
        run.peer.start_server(victim)
        load.wait_for(run.requests)
    yield 'editors', load.figures()


SCENARIOS = {'normal': normal, 'edits': edits, 'visitors': visitors, 'reading-zope': reading_zope,
             'renames': renames, 'uploads': uploads, 'import': batches, 'failover': failover}
