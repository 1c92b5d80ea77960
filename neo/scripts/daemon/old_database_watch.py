"""Warns if the site commits to the database that `neoctl replace-zeo` has replaced."""
import os
from collections.abc import Callable
from logging import WARNING
from pathlib import Path
from threading import Thread

from ...admin.node import Admin
from ...cluster.monitoring.problems import OLD_DATABASE, joined, replaced
from ...protocol.types import Problem
from ...setup import old_database

INTERVAL = 2.0                  # seconds between looks at the file
TIMER = 'old database'


class OldDatabaseWatch:
    """`directory` is a server's volume, or has the configuration file of a separate admin node."""

    def __init__(self, node: Admin, directory: Path, log: Callable[[int, str], None]) -> None:
        self._directory = directory
        self._log = log
        self._found: list[Problem] = []
        self._reported: list[Problem] = []
        self._reader: Thread | None = None
        self._logged_error = ''
        node.set_timer(TIMER, 0., self._tick)

    def _tick(self, node: Admin) -> None:
        node.set_timer(TIMER, node.next_tick(INTERVAL), self._tick)
        if self._reader and self._reader.is_alive():
            return
        self._report(node)
        if os.path.exists(self._directory / old_database.NAME):
            # The site's file system may hang, and the node must not.
            self._reader = Thread(target=self._read, name=TIMER, daemon=True)
            self._reader.start()
        else:
            self._found = []

    def _read(self) -> None:
        try:
            database = old_database.read(self._directory)
            if database and database.has_new_commits():
                self._found = [OLD_DATABASE.problem(path=database.path)]
            else:
                self._found = []
        except (OSError, ValueError) as error:          # what was found before still stands
            if str(error) != self._logged_error:
                self._logged_error = str(error)
                self._log(WARNING, "cannot watch ZEO's old file for new commits: %s" % error)

    def _report(self, node: Admin) -> None:
        if self._found == self._reported:
            return
        self._reported = self._found
        if self._found:
            node.log('%s', joined(self._found), level=WARNING)
        node.problems = replaced(node.problems, OLD_DATABASE, self._found)
        node.tell_condition()
