"""An application that commits all the time, and the checks of what was acknowledged to it.

The caller runs COMMAND in NEO's image, with a client's `NEO_*` variables, on a machine that stays
up. Nothing may restart it: it never retries, so its end shows that a commit has failed.
"""
import re
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import pairwise
from pathlib import Path

from .cache import Failure
from .lab import Lab, wait_until
from .mishaps import expect

COMMAND = ['python3', '-c', Path(__file__).with_name('committer.py').read_text()]
PROGRESS = 5            # commits that show that the site works
TIMEOUT = 240.0


class Application:
    """`launch` starts COMMAND, and `kill` returns once it has ended. `log` returns the output and
    the errors of the latest launch, also after `kill`."""

    def __init__(self, lab: Lab, launch: Callable[[], object], kill: Callable[[], object],
                 log: Callable[[], str]) -> None:
        self._lab = lab
        self._launch = launch
        self._kill = kill
        self._log = log
        # When each commit was acknowledged, by its number. The first has the number 1.
        self._times: dict[int, float] = {}
        self._found = 0

    @property
    def acknowledged(self) -> int:
        return max(self._times, default=0)

    def start(self) -> None:
        """Start it, and fail unless the site has every acknowledged commit."""
        acknowledged = self.acknowledged
        self._start()
        # One more may have been committed when the application was killed.
        expect(self._found - acknowledged in (0, 1),
               'the site has %d commits, but %d were acknowledged' % (self._found, acknowledged))
        self._lab.say('the site has all %d acknowledged commits' % acknowledged)

    def start_after_restore(self, moment: float, may_lose: float = 0.0) -> None:
        """Start it, and fail unless the site is as it was at `moment`, or at most `may_lose`
        seconds earlier."""
        times = dict(self._times)
        self._start()
        required = max((number for number in times if times[number] <= moment - may_lose),
                       default=0)
        # A commit is made shortly before it is acknowledged.
        allowed = 1 + max((number for number in times if times[number] <= moment), default=0)
        expect(required <= self._found <= allowed, 'the restored site has %d commits, not %d to %d'
               % (self._found, required, allowed))
        lost = [times[number] for number in times if self._found < number < allowed]
        self._lab.say('the restored site has %d of %d commits, and lacks the last %.0f s before'
                      ' the chosen time' % (self._found, max(times),
                                            moment - min(lost, default=moment)))

    def _start(self) -> None:
        self._launch()

        def read_count() -> None:
            log = self._log()
            match = re.search(r'(?m)^found (\d+)$', log)
            if not match:
                raise Failure('the application has not started:\n' + log[-3000:])
            self._found = int(match[1])
        wait_until(read_count, TIMEOUT)
        self._times = {number: at for number, at in self._times.items() if number <= self._found}
        self.expect_commits()

    def stop(self) -> None:
        """End it, and fail if one of its commits had failed."""
        self.expect_commits()
        self.abandon()

    def abandon(self) -> None:
        """End it after an accident in which its commits were allowed to fail."""
        self._kill()
        self._read()

    def _read(self) -> str:
        log = self._log()
        for number, at in re.findall(r'(?m)^committed (\d+) at (\S+)\n', log):
            self._times[int(number)] = float(at)
        return log

    def expect_commits(self) -> None:
        """Wait for further commits, and fail at once if one has failed."""
        self._read()
        goal = max(self.acknowledged, self._found) + PROGRESS
        deadline = time.monotonic() + TIMEOUT
        while self.acknowledged < goal:
            time.sleep(0.5)
            log = self._read()
            expect('Traceback' not in log, 'a commit has failed:\n' + log[-3000:])
            expect(time.monotonic() < deadline, 'nothing is committed:\n' + log[-3000:])

    @contextmanager
    def undisturbed(self, event: str) -> Iterator[None]:
        """Fail if a commit fails during this block, and print the longest wait for one."""
        self.expect_commits()
        first = self.acknowledged
        yield
        self.expect_commits()
        times = [at for number, at in sorted(self._times.items()) if number >= first]
        pause = max(later - earlier for earlier, later in pairwise(times))
        self._lab.say('%s: none of %d commits has failed, and the longest took %.1f s'
                      % (event, len(times) - 1, pause))
