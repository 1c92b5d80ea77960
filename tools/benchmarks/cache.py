"""Compares the client caches of NEO and ZEO on a Zope workload: `tools/bench --cache`.

A private Zope serves a synthetic site, and each load and commit that reaches its storage is
recorded.  Half way, other sections become the popular ones.  The trace is replayed against both
caches at the same size, NEO's with and without read-ahead.  The first use of an object that was
read ahead does not count as a hit, since a storage had to send it.
"""
import base64
import io
import json
import os
import subprocess
import sys
import tempfile
from bisect import bisect
from collections.abc import Iterator
from itertools import accumulate
from random import Random
from typing import Any, NamedTuple
from wsgiref.util import setup_testing_defaults

from neo.client.cache.cache import Cache
from neo.client.load.read_ahead import ReadAhead, Walk
from neo.protocol.limits import TRAIL, MiB
from neo.storage.engine.interface import SMALL
from neo.storage.trails import Trails

SECTIONS, DOCUMENTS = 60, 50            # of each section
REQUESTS = 3000
OBJECTS = 500                           # size of the ZODB connection cache
SIZES = 1 / 16, 1 / 8, 1 / 4, 1 / 2, 1  # cache sizes, as shares of all loaded data
USER = 'admin', 'secret'
LIST = '''<ul><li tal:repeat="item here/objectValues"
 tal:content="string:${item/getId} ${item/title}">1</li></ul>'''


class Load(NamedTuple):
    oid: int
    before: int
    tid: int
    next_tid: int | None
    size: int


class Commit(NamedTuple):
    tid: int
    written: list[tuple[int, bytes]]    # (oid, data)


class Trace(NamedTuple):
    objects: dict[int, tuple[int, bytes]]       # oid -> tid and data, before the first event
    events: list[Load | Commit]


# -- the Zope ---------------------------------------------------------------------------------
class Site:

    def __init__(self, folder: str) -> None:
        subprocess.run([sys.executable, '-m', 'Zope2.utilities.mkwsgiinstance', '-d', folder,
                        '-u', ':'.join(USER)], check=True)
        from Zope2.Startup.run import make_wsgi_app
        self._answer = make_wsgi_app({}, os.path.join(folder, 'etc', 'zope.conf'))
        import Zope2
        self.db = Zope2.DB
        self.db.setCacheSize(OBJECTS)
        self._random = Random(1)
        # The n-th section, and document of it, is visited 1/n times as often as the first one.
        self._popular = [list(accumulate([1 / n for n in range(1, count + 1)]))
                         for count in (SECTIONS, DOCUMENTS)]
        self.favorite = 0               # the most popular section
        self._make(Zope2.app())

    def _make(self, app: Any) -> None:
        import transaction
        from OFS.Folder import manage_addFolder
        from OFS.Image import manage_addFile
        from Products.PageTemplates.ZopePageTemplate import manage_addPageTemplate
        manage_addPageTemplate(app, 'list', text=LIST)
        for section in range(SECTIONS):
            manage_addFolder(app, 'section-%d' % section)
            for document in range(DOCUMENTS):
                manage_addFile(app['section-%d' % section], 'document-%d' % document, self._text(),
                               'Document %d' % document, content_type='text/plain')
            transaction.commit()
        app._p_jar.close()

    def _text(self) -> bytes:
        """Most are short."""
        return self._random.randbytes(int(200 * self._random.paretovariate(1)) % 30_000).hex(
            ).encode()

    def _one_of(self, popular: list[float]) -> int:
        return bisect(popular, self._random.random() * popular[-1])

    def visit(self) -> None:
        """Of 20 requests, 14 read a document, 4 list a section, and one changes a document.  With
        the last one, a search engine reads a whole section."""
        sections, documents = self._popular
        section = 'section-%d' % ((self.favorite + self._one_of(sections)) % SECTIONS)
        document = '%s/document-%d' % (section, self._one_of(documents))
        kind = self._random.randrange(20)
        if kind < 14:
            self._request(document)
        elif kind < 18:
            self._request(section + '/list')
        elif kind == 18:
            self._request(document + '/manage_edit', b'title=New&content_type=text/plain&filedata='
                          + self._text())
        else:
            section = 'section-%d' % self._random.randrange(SECTIONS)
            for number in range(DOCUMENTS):
                self._request('%s/document-%d' % (section, number))

    def _request(self, path: str, form: bytes = b'') -> None:
        environ = {'PATH_INFO': '/' + path, 'wsgi.input': io.BytesIO(form),
                   'REQUEST_METHOD': 'POST' if form else 'GET', 'CONTENT_LENGTH': str(len(form)),
                   'CONTENT_TYPE': 'application/x-www-form-urlencoded',
                   'HTTP_AUTHORIZATION': 'Basic ' + base64.b64encode(
                       ':'.join(USER).encode()).decode()}
        setup_testing_defaults(environ)
        answer = []
        body = self._answer(environ, lambda status, *_: answer.append(status))
        b''.join(body)
        getattr(body, 'close', lambda: None)()
        assert answer[0].startswith('200'), '%s: %s' % (path, answer)


def record(requests: int) -> Trace:
    events: list[Load | Commit] = []
    with tempfile.TemporaryDirectory(prefix='bench-cache-') as folder:
        site = Site(folder)
        storage = site.db.storage
        objects = {number(record.oid): (number(record.tid), record.data)
                   for transaction in storage.iterator() for record in transaction}
        load, finish = storage.loadBefore, storage.tpc_finish

        def loaded(oid: bytes, before: bytes) -> Any:
            found = load(oid, before)
            if found is not None:
                data, tid, next_tid = found
                events.append(Load(number(oid), number(before), number(tid),
                                   next_tid and number(next_tid), len(data)))
            return found

        def finished(*args: Any) -> Any:
            tid = finish(*args)
            for transaction in storage.iterator(tid, tid):
                events.append(Commit(number(tid), [
                    (number(record.oid), record.data) for record in transaction]))
            return tid
        storage.loadBefore, storage.tpc_finish = loaded, finished
        for request in range(requests):
            site.favorite = 0 if request < requests // 2 else SECTIONS // 2
            site.visit()
        site.db.close()
    return Trace(objects, events)


def number(id: bytes) -> int:
    return int.from_bytes(id, 'big')


# -- the caches ---------------------------------------------------------------------------------
def play_neo(trace: Trace, size: int, reads_ahead: bool) -> dict[str, int]:
    """Replay the trace against NEO's cache, guesses and trails; return the cache's statistics."""
    cache, objects = Cache(size), dict(trace.objects)
    read_ahead, walk, trails = ReadAhead(), Walk(), Trails(bytearray(3 * MiB))

    def fetch(load: Load) -> None:
        is_alone = not reads_ahead or cache.knows(load.oid)
        guesses, last = ((), None) if is_alone else read_ahead.guess(walk, load.oid, cache.newest)
        entry = cache.add(load.oid, load.tid, load.next_tid, 0, None, objects[load.oid][1])
        cache.add_guesses([(oid, objects[oid][0], 0, None, objects[oid][1]) for oid in guesses
                           if oid in objects and len(objects[oid][1]) <= SMALL])
        if last is not None:
            walk.used.append(entry)
            walk.expected = trails.after(last)
        while len(walk.trail) >= TRAIL:
            trails.remember(walk.trail[:TRAIL].tobytes(), lambda oid: True)
            del walk.trail[:TRAIL - 1]

    for event in trace.events:
        if isinstance(event, Commit):
            for oid, data in event.written:
                objects[oid] = event.tid, data
                cache.invalidate(oid, event.tid)
                cache.add(oid, event.tid, None, 0, None, data)
        elif (found := cache.peek(event.oid, event.before)) is None:
            cache.misses += 1
            fetch(event)
        elif cache.use(found):
            walk.used.append(found)
    return dict(cache.statistics())


def play_zeo(trace: Trace, size: int) -> Iterator[bool]:
    from ZEO.cache import ClientCache
    from ZODB.utils import p64
    cache = ClientCache(None, size)
    for event in trace.events:
        if isinstance(event, Commit):
            for oid, data in event.written:
                cache.invalidate(p64(oid), p64(event.tid))
                cache.store(p64(oid), p64(event.tid), None, data)
            cache.setLastTid(p64(event.tid))
        else:
            found = cache.loadBefore(p64(event.oid), p64(event.before))
            if found is None:
                cache.store(p64(event.oid), p64(event.tid),
                            event.next_tid and p64(event.next_tid), bytes(event.size))
            yield found is not None
    cache.close()


def percentages(trace: Trace, size: int) -> dict[str, float]:
    zeo = list(play_zeo(trace, size))
    ahead, plain = play_neo(trace, size, True), play_neo(trace, size, False)
    counts = {'NEO': plain['reused'], 'ZEO': sum(zeo), 'read_ahead': ahead['reused'],
              'without_waiting': ahead['hits']}
    return {name: 100 * count / len(zeo) for name, count in counts.items()}


def caches(options: Any) -> None:
    trace = record(options.scale(REQUESTS))
    loads = [event for event in trace.events if isinstance(event, Load)]
    whole = sum({event.oid: event.size for event in loads}.values())
    found = []
    for part in SIZES:
        size = int(part * whole)
        found.append({'bytes': size, **percentages(trace, size)})
    if options.json:
        print(json.dumps({'loads': len(loads), 'bytes': whole, 'hits': found}, indent=2))
        return
    print('%d loads of %d objects, %.1f MB' % (
        len(loads), len({event.oid for event in loads}), whole / 1e6))
    for row in found:
        print('cache of %5.1f MB: NEO has %4.1f %%, ZEO %4.1f %%; with read-ahead, NEO has %4.1f %%'
              ' and serves %4.1f %% without waiting' % (
                  row['bytes'] / 1e6, row['NEO'], row['ZEO'], row['read_ahead'],
                  row['without_waiting']))
