"""The base class of the applications: their users, and the record of their requests."""
import threading
import time
from collections.abc import Callable
from random import Random
from typing import Any, NamedTuple

import ZODB
from ZODB.POSException import ConflictError

from ..results import Request
from ..settings import Settings
from .storages import open_storage

LAST_REQUEST_TIMEOUT = 90.0     # seconds after the end of the turn


class RequestFailed(Exception):
    """A server has used up its attempts."""


class User(NamedTuple):
    """Repeats `action`, with a random pause of `pause` seconds on average before each."""

    name: str
    action: Callable[[Random], object]
    pause: float


class Application:
    """tools/bench calls `populate`, `prepare`, `run` and `check`, in this order.

    A subclass implements `fill`, `prepare` and `violation`.
    """

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self._users: list[User] = []
        self._requests: dict[str, list[Request]] = {}
        self._errors: list[str] = []
        self._began = 0.0

    def fill(self, root: Any) -> None:
        """Create the initial objects."""
        raise NotImplementedError

    def prepare(self) -> None:
        """Open the databases, and add the users."""
        raise NotImplementedError

    def violation(self, root: Any, kind: str, successes: int) -> str:
        """Say how the database contradicts the requests of this kind, or return ''."""
        raise NotImplementedError

    def open_database(self, **options: Any) -> ZODB.DB:
        """Open the first cluster as a new client, as another Zope would."""
        storage = open_storage(self.settings, self.settings.addresses[0])
        return ZODB.DB(storage, pool_size=24, **options)

    def populate(self) -> None:
        db = self.open_database()
        with db.transaction() as connection:
            connection.root().clear()       # another application has used these servers
            self.fill(connection.root())
        db.close()

    def add_users(self, kind: str, count: int, request: Callable[[Random], object],
                  pause: float) -> None:
        """Add users who each send one request after the other."""
        def action(random: Random) -> None:
            self.measure(kind, lambda: request(random))
        for _ in range(count):
            self.add_script(kind, action, pause)

    def add_script(self, name: str, action: Callable[[Random], object], pause: float) -> None:
        """Add a user whose `action` calls `measure` itself."""
        self._users.append(User(name, action, pause))

    def measure(self, kind: str, request: Callable[[], object]) -> None:
        began = time.monotonic()
        succeeded = True
        try:
            request()
        except (ConflictError, RequestFailed):
            succeeded = False
        end = time.monotonic()
        measured = Request(end - self._began, end - began, succeeded)
        self._requests.setdefault(kind, []).append(measured)

    def run(self) -> dict[str, list[Request]]:
        self._began = time.monotonic()
        threads = []
        for number, user in enumerate(self._users):
            thread = threading.Thread(target=self._act, args=[user, number], daemon=True)
            thread.start()
            threads.append(thread)
        deadline = self._began + self.settings.seconds + LAST_REQUEST_TIMEOUT
        for thread, user in zip(threads, self._users):
            thread.join(max(0.0, deadline - time.monotonic()))
            if thread.is_alive():
                raise TimeoutError('a request hangs: ' + user.name)
        if self._errors:
            raise RuntimeError(self._errors[0])
        return dict(sorted(self._requests.items()))

    def _act(self, user: User, number: int) -> None:
        choices = Random('%d %s %d' % (self.settings.seed, user.name, number))
        while True:
            time.sleep(choices.uniform(0, 2 * user.pause))
            # A generator of its own keeps the next request the same on every side, however many
            # attempts this one needs.
            random = Random(choices.random())
            try:
                user.action(random)
            except Exception as error:
                self._errors.append('%s raised %r' % (user.name, error))
                raise
            if time.monotonic() >= self._began + self.settings.seconds:
                return

    def check(self) -> dict[str, str]:
        """Return the violation of each kind of request, as a new client sees the database."""
        violations = {}
        with self.open_database().transaction() as connection:
            for kind, requests in self._requests.items():
                successes = sum(request.succeeded for request in requests)
                violations[kind] = self.violation(connection.root(), kind, successes)
        return violations


def compare_counts(what: str, found: int, expected: int) -> str:
    """Return the violation if the counts differ, otherwise ''."""
    if found == expected:
        return ''
    return '%d %s instead of %d' % (found, what, expected)
