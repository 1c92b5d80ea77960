"""The child of a neoserver that watches the other members, and adds them after a change of the
list.  It reports to the supervisor, which alone changes the volume."""
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from logging import INFO
from math import inf
from typing import NoReturn

from ...cluster.monitoring.health import MORE_COPIES
from ...commands.base.connection import Connection
from ...configuration.conf_syntax import UsageError
from ...local.forked import Channel
from ...runtime.ask import NoAnswer
from . import growth
from .members import Members
from .membership import ALONE, SCALED_DOWN, View, has_grown, hosts, standing, why_not_grow

FIRST_PAUSE = .05               # seconds between two looks; it grows …
BUSY_PAUSE = 1.0                # … to this while something waits for the result
IDLE_PAUSE = 10.0
STARTING = 10.0                 # seconds in which intact members start their cluster
PROGRESS = 30.0                 # … between two lines about the copies


class MembersJob:

    def __init__(self, members: Members, admin: Connection, set_aside_command: str,
                 channel: Channel, log: Callable[[int, str], None]) -> None:
        self._members = members
        self._admin = admin
        self._set_aside_command = set_aside_command
        self._channel = channel
        self._log = log
        self._present = ''              # the peers that have answered the last time
        self._could_start_since = time.monotonic()
        self._progress_at = inf
        self._has_added = False

    def run(self) -> NoReturn:
        pause = FIRST_PAUSE
        while True:
            longest = BUSY_PAUSE
            with suppress(NoAnswer):    # its own admin node is starting
                if self._look():
                    longest = IDLE_PAUSE
            pause = min(pause * 1.3, longest)
            time.sleep(pause)

    def _look(self) -> bool:
        """Return whether nothing is about to change."""
        view = self._members.view()
        present = hosts(view.peers)
        if view.own_cluster or present != self._present:
            self._could_start_since = time.monotonic()
        self._present = present
        view = replace(view, has_waited=time.monotonic() - self._could_start_since > STARTING)
        found = standing(view, self._set_aside_command)
        delay = ''
        # A site that refuses applications may be outdated, and is no good beginning for three.
        is_open = view.own_cluster is not None and view.own_cluster.admits
        self._has_added |= view.is_growing and has_grown(view)
        if view.is_growing and is_open and not self._has_added:
            delay = self._grow(view)
        why_alone = delay and ALONE % delay
        if view.is_scaled_down:
            why_alone = SCALED_DOWN
        self._channel.send(standing=found, growth=why_alone, has_grown=self._has_added)
        self._log_progress()
        is_waiting = view.own.state.awaits_restore or view.is_growing or self._progress_at < inf
        return bool(view.cluster) and not (is_waiting or found.is_starting or found.is_joining)

    def _grow(self, view: View) -> str:
        """Return why that has to wait, or ''."""
        if why := why_not_grow(view):
            return why
        try:
            growth.add_members(self._admin, self._members.peers)
        except (NoAnswer, UsageError) as error:
            return str(error)
        self._log(INFO, '%s joined the cluster' % hosts(view.peers))
        self._has_added = True
        self._progress_at = time.monotonic()
        return ''

    def _log_progress(self) -> None:
        if self._progress_at == inf:
            return
        description = self._members.describe_cluster()
        if any(problem.job == MORE_COPIES for problem in description.jobs):
            self._progress_at = inf     # the status says what a person must do
            return
        if description.table is None or not description.table.replicas:
            return                      # the primary has not begun the copies yet
        text = growth.progress(description)
        if not text:
            self._log(INFO, 'the site now has %d copies' % (description.table.replicas + 1))
            self._progress_at = inf
        elif time.monotonic() >= self._progress_at:
            self._log(INFO, text)
            self._progress_at = time.monotonic() + PROGRESS
