"""All children of a neoserver: starting them, telling them news, and stopping them in order."""
import socket
import time
from collections.abc import Callable
from logging import ERROR
from math import inf
from typing import NamedTuple

from ...local.forked import Main
from .programs import Node, Program

FROZEN = 5.0                    # a longer tick means that the container was paused
# Seconds for a clean stop.  Docker kills a container after 10 s by default.
BACKUP_STOP, NODE_STOP = 5.0, 60.0


class Mains(NamedTuple):
    """What the children run."""
    master: Main
    storage: Main
    admin: Main
    backup: Main                # continuous
    check: Main                 # of the backup
    keep_history: Main          # sets that policy
    accept: Main                # takes the backup over, and reports a `result`
    members: Main               # watches the other members
    read_backup: Main           # reports `last_saved`, or an `error`


class Children:

    def __init__(self, mains: Mains, log: Callable[[int, str], None]) -> None:
        self._log = log
        self.now = time.monotonic()             # at the last tick
        self.master = Node('neomaster', mains.master)
        self.storage = Node('neostorage', mains.storage)
        self.admin = Node('neoadmin', mains.admin)
        self.nodes = self.master, self.storage, self.admin
        self.backup = Program('neobackup', mains.backup)
        self.check = Program('neobackup-check', mains.check)
        self.keep_history = Program('keep-history', mains.keep_history)
        self.accept = Program('accept-data', mains.accept)
        self.members = Program('members', mains.members)
        self.read_backup = Program('read-backup', mains.read_backup)
        self.jobs = (self.backup, self.check, self.keep_history, self.accept, self.members,
                     self.read_backup)
        self.all = *self.nodes, *self.jobs
        self._told: dict[Program, object] = {}

    @property
    def sockets(self) -> list[socket.socket]:
        """Those of the children that report while they run."""
        return [*self.backup.sockets, *self.members.sockets, *self.admin.sockets,
                *self.storage.sockets]

    def tick(self) -> None:
        before, self.now = self.now, time.monotonic()
        if self.now - before > FROZEN:
            for node in self.nodes:
                node.forgive(self.now)
        for program in self.all:
            program.tick(self.now)

    def are_settled(self) -> bool:
        """Return whether all nodes run well, and no start or stop is about to end."""
        if not all(node.pid and node.is_ready and not node.failures for node in self.nodes):
            return False
        return not any(program.is_stopping or self.now < program.due < inf for program in self.all)

    def start_if_due(self, program: Program) -> None:
        if program.pid or self.now < program.due:
            return
        self._told.pop(program, None)
        try:
            program.start(self.now)
        except OSError as error:
            self._log(ERROR, 'cannot start %s: %s' % (program.name, error.strerror))
            program.exited(1, self.now, is_failure=True)

    def tell(self, program: Program, **message: object) -> None:
        if program.pid and self._told.get(program) != message:
            self._told[program] = message
            program.send(**message)

    def stop(self, *programs: Program) -> bool:
        """Return whether they have stopped."""
        for program in programs:
            program.stop(self.now + (NODE_STOP if isinstance(program, Node) else BACKUP_STOP))
        return not any(program.pid for program in programs)

    def stop_in_order(self, spared: tuple[Program, ...] = ()) -> bool:
        """The backup goes first, so that it can save the last commits.  The storage goes last, so
        that the master can finish those that are under way."""
        steps = self.jobs, (self.admin, self.master), (self.storage,)
        return all(self.stop(*[program for program in step if program not in spared])
                   for step in steps)
