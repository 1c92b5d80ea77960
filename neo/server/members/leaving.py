"""A member that is asked to stop keeps its nodes running while the backup's writer needs them
(docs/design/members.md, "Stopping")."""
import select
import time
from collections.abc import Callable
from contextlib import suppress
from logging import INFO, WARNING

from ...commands.base.losses import knows_last_tid
from ...local.forked import Channel
from ...protocol.types import PlaceState, ServerOrder, ServerState
from ...runtime.ask import NoAnswer
from ...runtime.network.host_addresses import Address
from ..own_cluster import ELECTION, last_backed_up
from .members import Members

FIRST_POLL, POLL = .002, .1     # seconds
WAITING = 'other servers are stopping or down: waiting until the backup has the last commits'
UNSAVED = ('the backup may lack the last commits. They are on the volumes, and are backed up once'
           ' the site runs again')

States = dict[Address, ServerState]     # of the members that answer, by their masters


class Leaving:
    """This is a thread of the members job: to start a process would slow every stop down.
    `channel` leads to the supervisor, which also limits the time."""

    def __init__(self, members: Members, channel: Channel, log: Callable[[int, str], None]) -> None:
        self._members = members
        self._channel = channel
        self._log = log
        self._wanted: int | None = None         # the tid that the backup has to reach
        self._is_saved = False
        self._running_at = 0.0                  # when the cluster was last seen running
        self._ordered: set[Address] = set()
        self._heard: States = {}                # each member's last answer
        self._silent_since: dict[Address, float] = {}

    def run(self) -> None:
        while not self._channel.received().get('is_stopping'):
            select.select([self._channel.socket], [], [])
        try:
            self._leave()
        finally:
            self._channel.send(has_left=True)

    def _leave(self) -> None:
        """Each member announces its stop before it asks the others.  So of two members that stop
        together, at least one sees the other, and stays."""
        members = self._members
        with suppress(NoAnswer):        # the others then take this member for down, and stay too
            while not self._ask(members.own).is_stopping:
                time.sleep(FIRST_POLL)
        peers = self._states(members.peers)
        staying = [state for state in peers.values() if not state.is_stopping]
        if len(staying) == len(members.peers):
            return
        states = peers | self._states([members.own])
        if states and all(state.place == PlaceState.NONE for state in states.values()):
            return
        if _writers(states):
            self._log(INFO, WAITING)
        self._wait_for_writers(states)
        if not self._is_saved:
            self._log(WARNING, UNSAVED)

    def _ask(self, master: Address) -> ServerState:
        state = self._members.describe(master).state
        self._heard[master] = state
        self._silent_since.pop(master, None)
        return state

    def _states(self, masters: list[Address]) -> States:
        """A writer that misses an answer may still be saving, so its last one holds for a while."""
        states = {}
        for master in masters:
            try:
                states[master] = self._ask(master)
            except NoAnswer:
                now = time.monotonic()
                is_recent = now < self._silent_since.setdefault(master, now) + ELECTION
                if is_recent and master in self._heard and not self._is_saved:
                    states[master] = self._heard[master]
        return states

    def _wait_for_writers(self, states: States) -> None:
        """Return once the rest is saved, or no writer could save it."""
        self._running_at = time.monotonic()
        while True:
            with suppress(NoAnswer):    # the primary may stall, as in an election
                self._compare_with_backup()
            writers = _writers(states)
            if not writers or time.monotonic() > self._running_at + ELECTION:
                return
            staying = {master: state for master, state in writers.items() if not state.is_stopping}
            if self._is_saved and staying == writers:
                return
            # Each writer gets one order, and an earlier one might save less than is wanted.
            if self._wanted is not None and not self._is_saved:
                self._order_to_save(staying)
            time.sleep(POLL)
            states = self._states(list(writers))

    def _compare_with_backup(self) -> None:
        description = self._members.describe_cluster()
        if not knows_last_tid(description):
            return
        self._running_at = time.monotonic()
        if self._wanted is None:        # applications may never stop committing
            self._wanted = description.last_tid
        self._is_saved = self._wanted <= last_backed_up(description)

    def _order_to_save(self, writers: States) -> None:
        """In a bucket, new commits wait for up to a minute.  The writer's own signal may come only
        after this member has left, or never."""
        for master in writers.keys() - self._ordered:
            with suppress(NoAnswer):
                self._members.order(master, ServerOrder.SAVE, writers[master].cluster_id)
                self._ordered.add(master)


def _writers(states: States) -> States:
    return {master: state for master, state in states.items() if state.is_writing}
