"""A visitor and an editor who use Plone over HTTP, and the ledger of what it has acknowledged."""
import base64
import json
import random
import re
import struct
import threading
import time
import zlib
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from http.client import HTTPConnection, HTTPException
from itertools import count, cycle
from typing import NamedTuple

from .cache import Failure
from .lab import Lab, wait_until
from .plone import PASSWORD, PORT

PAUSE = 1.5                     # seconds between two requests of one person
TIMEOUT = 120.0                 # seconds that a request may take
FILE_SIZES = 1000, 70_000, 1_500_000
PREVIEW_WIDTH = 400
EDITOR = {'Accept': 'application/json', 'Content-Type': 'application/json',
          'Authorization': 'Basic ' + base64.b64encode(b'admin:' + PASSWORD.encode()).decode()}

Action = Callable[[], object]


class Corruption(Failure):
    """Plone has served something else than it had acknowledged. No outage excuses that."""


def file_data(number: int) -> bytes:
    return random.Random(number).randbytes(FILE_SIZES[number % len(FILE_SIZES)])


def image_data(number: int) -> bytes:
    """Return a PNG whose stripes depend on the number."""
    def chunk(body: bytes) -> bytes:
        return struct.pack('>I', len(body) - 4) + body + struct.pack('>I', zlib.crc32(body))
    width, height = 500, 200
    row = b'\0' + random.Random(number).randbytes(3 * width)
    header = struct.pack('>IIBBBBB', width, height, 8, 2, 0, 0, 0)
    return b'\x89PNG\r\n\x1a\n' + b''.join(map(chunk, [
        b'IHDR' + header, b'IDAT' + zlib.compress(row * height), b'IEND']))


CONTENTS = {'file': file_data, 'image': image_data}


class Edit(NamedTuple):
    acknowledged_at: float
    kind: str                   # `page`, or a key of CONTENTS
    number: int
    revision: int               # equal to the number, if the edit has added the object


class Ledger:
    """Writes to the site, and compares what it reads with what was acknowledged."""

    def __init__(self, address: str, port: int = PORT) -> None:
        self._address = address
        self._port = port
        self._numbers = count(1)
        self.pages: dict[int, int] = {}                 # the last acknowledged revision of each
        self.uploads: dict[str, list[int]] = {kind: [] for kind in CONTENTS}
        self.edits: list[Edit] = []
        self._postponed: list[Edit] | None = None

    def record(self, edit: Edit) -> None:
        if self._postponed is not None:
            self._postponed.append(edit)
            return
        self.edits.append(edit)
        if edit.kind == 'page':
            self.pages[edit.number] = edit.revision
        else:
            self.uploads[edit.kind].append(edit.number)

    def postpone(self) -> None:
        """Expect further edits only after `catch_up`."""
        self._postponed = []

    def catch_up(self) -> None:
        postponed = self._postponed or []
        self._postponed = None
        for edit in postponed:
            self.record(edit)

    def forget_since(self, moment: float) -> list[Edit]:
        """Return the edits that were acknowledged after that moment, and expect them no longer."""
        kept = Ledger(self._address)
        for edit in self.edits:
            if edit.acknowledged_at <= moment:
                kept.record(edit)
        forgotten = self.edits[len(kept.edits):]
        self.edits = kept.edits
        self.pages = kept.pages
        self.uploads = kept.uploads
        return forgotten

    def has(self, name: str) -> bool:
        listed = json.loads(self.request('GET', '/@search?id=' + name, {}))
        return bool(listed['items'])

    def shows(self, edit: Edit) -> bool:
        """Tell whether the site has this edit, or a later one of the same page."""
        if not self.has('%s%d' % (edit.kind, edit.number)):
            return False
        return edit.kind != 'page' or self._revision(edit.number) >= edit.revision

    def request(self, method: str, path: str, fields: object = None) -> bytes:
        connection = HTTPConnection(self._address, self._port, timeout=TIMEOUT)
        try:
            if fields is None:
                connection.request(method, '/Plone' + path)
            else:
                connection.request(method, '/Plone' + path, json.dumps(fields), EDITOR)
            response = connection.getresponse()
            body = response.read()
        except (OSError, HTTPException) as error:
            raise Failure('%s %s: %r' % (method, path, error)) from None
        finally:
            connection.close()
        if response.status >= 300:
            raise Failure('%s %s: %d %r' % (method, path, response.status, body[:200]))
        return body

    def add_page(self) -> None:
        number = next(self._numbers)
        self.request('POST', '', {'@type': 'Document', 'id': 'page%d' % number, **_text(number)})
        self.record(Edit(time.time(), 'page', number, number))

    def edit_page(self) -> None:
        number, revision = random.choice(list(self.pages)), next(self._numbers)
        self.request('PATCH', '/page%d' % number, _text(revision))
        self.record(Edit(time.time(), 'page', number, revision))

    def upload(self, kind: str) -> None:
        number = next(self._numbers)
        self.request('POST', '', {'@type': kind.title(), 'id': '%s%d' % (kind, number), kind: {
            'data': base64.b64encode(CONTENTS[kind](number)).decode(), 'encoding': 'base64',
            'filename': kind,
            'content-type': 'image/png' if kind == 'image' else 'application/octet-stream'}})
        self.record(Edit(time.time(), kind, number, number))

    def _revision(self, number: int) -> int:
        shown = re.search(rb'This is revision (\d+)', self.request('GET', '/page%d' % number))
        return int(shown[1]) if shown else 0

    def view_page(self, number: int = 0) -> None:
        number = number or random.choice(list(self.pages))
        acknowledged = self.pages[number]
        # A later revision is an edit that is running, or whose answer was lost.
        if self._revision(number) < acknowledged:
            raise Corruption('page%d has lost revision %d' % (number, acknowledged))

    def download(self, kind: str, number: int = 0) -> None:
        number = number or random.choice(self.uploads[kind])
        path = '/%s%d/@@download/%s' % (kind, number, kind)
        if self.request('GET', path) != CONTENTS[kind](number):
            raise Corruption('%s is not what was uploaded' % path)

    def view_scale(self, number: int = 0) -> None:
        path = '/image%d/@@images/image/preview' % (number or random.choice(self.uploads['image']))
        if self.request('GET', path)[12:20] != b'IHDR' + struct.pack('>I', PREVIEW_WIDTH):
            raise Corruption('%s is not a scaled image' % path)

    def verify(self) -> None:
        for number in list(self.pages):
            self.view_page(number)
        for kind, numbers in self.uploads.items():
            for number in list(numbers):
                self.download(kind, number)
        for number in list(self.uploads['image']):
            self.view_scale(number)


def _text(revision: int) -> dict[str, object]:
    return {'title': 'Page', 'text': {'data': '<p>This is revision %d.</p>' % revision,
                                      'content-type': 'text/html'}}


class Traffic:
    """No request may fail, unless it overlaps an `outage`."""

    def __init__(self, lab: Lab, host: str, port: int = PORT, visitors: int = 1) -> None:
        self._lab = lab
        self.ledger = ledger = Ledger(lab.address(host), port)
        self._writes: list[Action] = [
            ledger.add_page, ledger.edit_page, partial(ledger.upload, 'image'), ledger.edit_page,
            partial(ledger.upload, 'file'), ledger.edit_page]
        self._reads: list[Action] = [
            ledger.view_page, ledger.view_scale, partial(ledger.download, 'file'),
            partial(ledger.download, 'image')]
        self.counts: Counter[str] = Counter()
        self._failures: list[Failure] = []
        self._phases = {'writes': 0, 'reads': 0}        # odd while such requests may fail
        self._editing = threading.Lock()
        self._ending = threading.Event()
        self._threads = [
            threading.Thread(target=self._act, args=('writes', self._writes, self._editing))]
        for _ in range(visitors):
            self._threads.append(
                threading.Thread(target=self._act, args=('reads', self._reads, threading.Lock())))

    def __enter__(self) -> 'Traffic':
        self.wait_for_site()
        self.call(*self._writes, *self._reads)
        for thread in self._threads:
            thread.daemon = True
            thread.start()
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._ending.set()
        for thread in self._threads:
            thread.join()
        self._lab.say('requests: %s' % dict(self.counts))

    def _act(self, name: str, actions: list[Action], turn: threading.Lock) -> None:
        self._lab.enter()
        for action in cycle(actions):
            if self._ending.wait(PAUSE):
                return
            with turn:
                phase = self._phases[name]
                try:
                    action()
                    self.counts[name] += 1
                except Failure as failure:
                    in_outage = phase % 2 == 1 or phase != self._phases[name]
                    if in_outage and not isinstance(failure, Corruption):
                        self.counts['failed in outages'] += 1
                    else:
                        self._lab.say('FAILED REQUEST %s' % failure)
                        self._failures.append(failure)

    def call(self, *actions: Action) -> None:
        """Run actions in the lab's network. This thread stays outside, for downloads."""
        with ThreadPoolExecutor(1, initializer=self._lab.enter) as inside:
            for action in actions:
                inside.submit(action).result()

    def shown(self, edits: list[Edit]) -> list[Edit]:
        """Return those that the site has."""
        found: list[Edit] = []
        self.call(lambda: found.extend(filter(self.ledger.shows, edits)))
        return found

    def wait_for_site(self) -> None:
        wait_until(lambda: self.call(lambda: self.ledger.request('GET', '')))

    def check(self) -> None:
        """Wait for one more request of each kind, and fail if any has failed so far."""
        goal = self.counts + Counter(writes=len(self._writes), reads=len(self._reads))

        def has_progressed() -> None:
            if not self._failures and not self.counts >= goal:
                raise Failure('the visitor or the editor gets no answers')
        wait_until(has_progressed)
        if self._failures:
            raise Failure('%d requests have failed, first %s'
                          % (len(self._failures), self._failures[0]))

    def verify(self) -> None:
        """Read back everything that was ever acknowledged."""
        with self.without_edits():
            self.call(self.ledger.verify)
        self.check()
        self._lab.say('verified %d pages and %d uploads' % (
            len(self.ledger.pages), sum(map(len, self.ledger.uploads.values()))))

    @contextmanager
    def outage(self) -> Iterator[None]:
        """Let requests fail, until the site answers again after this block."""
        self._next_phase('writes', 'reads')
        yield
        self.wait_for_site()
        self._next_phase('writes', 'reads')

    @contextmanager
    def read_only(self) -> Iterator[None]:
        """Let the editor's requests fail, but no visitor's.

        Visitors ask only for what is there now: Plone writes a scale at its first view, and a Zope
        that still reads the previous database lacks newer edits.
        """
        with self.without_edits():
            self.call(self.ledger.verify)
            self.ledger.postpone()
            self._next_phase('writes')
        yield
        with self.without_edits():
            self.ledger.catch_up()
            self._next_phase('writes')

    def _next_phase(self, *names: str) -> None:
        for name in names:
            self._phases[name] += 1

    @contextmanager
    def without_edits(self) -> Iterator[None]:
        with self._editing:
            yield
