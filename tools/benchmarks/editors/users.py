"""The site's users: their HTTP requests, and a record of what they were told."""
import base64
import json
import time
from collections import Counter
from contextlib import closing
from copy import copy
from http.client import HTTPConnection, HTTPException
from itertools import cycle
from typing import Any, NamedTuple

from ..content.texts import Texts, document
from ..peers import LOOPBACK, BenchError
from .content import OWN_FOLDERS, Content, document_item, home_of, item

TIMEOUT = 300       # seconds
FILE = 200_000      # bytes
PARAGRAPHS = 1      # of a document, with 80 words each
PREFIX = '/Plone/'
REST = {'Accept': 'application/json', 'Content-Type': 'application/json',
        'Authorization': 'Basic ' + base64.b64encode(b'admin:admin').decode()}


class Result(NamedTuple):
    seconds: float
    error: str = ''
    body: bytes = b''


def send(port: int, method: str, path: str, headers: dict[str, str],
         body: str | None = None) -> Result:
    began = time.perf_counter()
    try:
        with closing(HTTPConnection(LOOPBACK, port, TIMEOUT)) as connection:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            answer = response.read()
    except (OSError, HTTPException) as error:
        raise BenchError('Zope did not answer %s %s: %r' % (method, path, error)) from None
    seconds = time.perf_counter() - began
    if response.status < 300:
        return Result(seconds, body=answer)
    try:
        reason = json.loads(answer)['type']
    except (ValueError, KeyError):
        reason = response.reason
    return Result(seconds, '%d %s' % (response.status, reason))


class Site:
    """Sends requests to the Zopes in turn.  `expected` is the content according to the responses.

    Threads may share it if they change different paths.
    """

    def __init__(self, ports: list[int], content: Content) -> None:
        self.ports = ports
        self.expected = dict(content)
        self._balancer = cycle(ports)

    def through(self, ports: list[int]) -> 'Site':
        """Return the same site, as only these Zopes serve it."""
        site = copy(self)
        site._balancer = cycle(ports)
        return site

    def counters(self) -> Counter[str]:
        total: Counter[str] = Counter()
        for port in self.ports:
            total.update(json.loads(send(port, 'GET', '/counters', {}).body))
        return total

    def paths_in(self, folder: str) -> list[str]:
        return [path for path in list(self.expected) if path.startswith(folder + '/')]

    def visit(self, path: str) -> Result:
        return send(next(self._balancer), 'GET', PREFIX + path, {'Accept': 'text/html'})

    def _rest(self, method: str, path: str, fields: dict[str, Any]) -> Result:
        return send(next(self._balancer), method, PREFIX + path, REST, json.dumps(fields))

    def _add(self, folder: str, fields: dict[str, Any], added: dict[str, str]) -> Result:
        # Plone chooses the id, so a request that is committed twice leaves a second item.
        result = self._rest('POST', folder, fields)
        if not result.error:
            self.expected['%s/%s' % (folder, json.loads(result.body)['id'])] = added
        return result

    def create(self, folder: str, texts: Texts) -> Result:
        fields = document(texts, PARAGRAPHS)
        return self._add(folder, {'@type': 'Document', **fields}, document_item(fields))

    def upload(self, folder: str, texts: Texts) -> Result:
        data = texts.random.randbytes(FILE)
        name = data[:8].hex() + '.bin'
        file = {'filename': name, 'content-type': 'application/octet-stream',
                'encoding': 'base64', 'data': base64.b64encode(data).decode()}
        fields = {'@type': 'File', 'title': name, 'file': file}
        return self._add(folder, fields, item(name, '', data))

    def edit(self, path: str, texts: Texts) -> Result:
        fields = document(texts, PARAGRAPHS)
        result = self._rest('PATCH', path, fields)
        if not result.error:
            self.expected[path] = document_item(fields, self.expected[path]['state'])
        return result

    def publish_or_retract(self, path: str) -> Result:
        transition = {'private': 'publish', 'published': 'retract'}[self.expected[path]['state']]
        result = self._rest('POST', '%s/@workflow/%s' % (path, transition), {})
        if not result.error:
            state = json.loads(result.body)['review_state']
            self.expected[path] = {**self.expected[path], 'state': state}
        return result

    def move(self, path: str, folder: str) -> Result:
        result = self._rest('POST', folder + '/@move', {'source': '/' + path})
        if result.error:
            return result
        moved = json.loads(result.body)
        if not moved:
            return result._replace(error='nothing to move')
        self._record_move(path, moved[0]['target'].partition(PREFIX)[2])
        return result

    def rename(self, folder: str, name: str) -> Result:
        """Rename a top-level folder."""
        result = self._rest('PATCH', folder, {'id': name})
        if not result.error:
            self._record_move(folder, name)
        return result

    def _record_move(self, old: str, new: str) -> None:
        for path in [old, *self.paths_in(old)]:
            self.expected[new + path.removeprefix(old)] = self.expected.pop(path)


class Editor:
    """Works in folders that nobody else changes."""

    ACTIONS = 3 * ['create'] + 4 * ['edit'] + ['publish', 'move', 'upload']

    def __init__(self, site: Site, number: int, seed: str) -> None:
        self._site = site
        self._folders = ['%s/%s' % (home_of(number), name) for name in OWN_FOLDERS]
        self._seed = '%s-%d' % (seed, number)
        self._texts = Texts(self._seed)
        self._requests = 0

    def act(self) -> Result:
        site = self._site
        random = self._texts.random
        # Each request has its own seed, so that all peers get the same actions despite failures.
        self._requests += 1
        random.seed('%s-%d' % (self._seed, self._requests))
        action = random.choice(self.ACTIONS)
        if action == 'create':
            return site.create(self._folders[0], self._texts)
        if action == 'upload':
            return site.upload(self._folders[0], self._texts)
        path = random.choice(self._documents())
        if action == 'edit':
            return site.edit(path, self._texts)
        if action == 'publish':
            return site.publish_or_retract(path)
        other, = [folder for folder in self._folders if not path.startswith(folder)]
        return site.move(path, other)

    def _documents(self) -> list[str]:
        return [path for folder in self._folders for path in self._site.paths_in(folder)
                if not path.endswith('.bin')]
