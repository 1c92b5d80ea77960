"""What every source must state, and what most of them do in the same way."""
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import Any, NamedTuple

from ...cluster.table.facts import Facts
from ...copying.migration import Migration, survey
from ...copying.readers import Reader
from ...copying.without_history import History, StateCopy
from ...history.errors import MigrationError
from ...history.records import Past
from ...migrate.histories import SideHistory
from ...migrate.history_free import HistoryFreeExport
from ..console import Console
from ..plan import Plan, Verification
from ..targets.base import Target


class Identity(NamedTuple):
    """The cluster whose data a source has, with the latest that is known of it."""
    cluster_id: bytes | None = None
    timeline: bytes | None = None
    facts: Facts | None = None


class Gap(NamedTuple):
    """Says that a source has only a part of its data."""
    warning: str
    refusal: str                # where only a complete source will do


class Source(ABC):
    """`side` reads its transactions.  After `survey`, `history` reads a state, if one is wanted."""

    is_live = True              # a database, which may change meanwhile, and not a backup
    has_file = False            # its data is, or may be, in a FileStorage
    noun = 'copy'
    to_resume = 'the same command'
    history: History

    def __init__(self, side: Any, plan: Plan, console: Console) -> None:
        self.side, self._plan, self._console = side, plan, console
        self._spool = ''

    @property
    def name(self) -> str:
        return self.side.name

    # -- what each kind must state ----------------------------------------------------------------
    @abstractmethod
    def identity(self) -> Identity:
        """Return the cluster that the data comes from, as far as the source knows."""

    @abstractmethod
    def facts(self) -> Facts:
        """Return what the copy must adopt besides the transactions."""

    @abstractmethod
    def gap(self) -> Gap | None:
        """Return None unless the data is known to be incomplete."""

    @abstractmethod
    def unmarked_pack(self, last: int) -> int:
        """Return the tid, at most `last`, up to which revisions may be missing, although neither
        the facts nor the status of the transactions say so; 0 if there is none."""

    @abstractmethod
    def left_behind(self) -> list[str]:
        """Return a sentence on each kind of data that the source has, and a copy cannot have."""

    @abstractmethod
    def reader(self) -> Reader | None:
        """Return how an application reads the source, or None if no application can."""

    # -- the steps of a job -----------------------------------------------------------------------
    def close(self) -> None:
        self.side.close()

    def survey(self, spool: str, target: Target) -> None:
        """Refuse what cannot be copied.  The target is not open yet.  Each attempt begins here,
        with a new temporary directory."""
        self._spool = spool
        if self._is_empty():
            self._console.notify('%s has no transactions, so it is probably the wrong source'
                                 % self.name)
        if not self._plan.history:
            self.history = self._history()
        elif warning := survey(self.side, self._console.progress, time.time(), self._plan.future):
            self._console.notify(warning)

    def _is_empty(self) -> bool:
        return not self.side.last_tid()

    def _history(self) -> History:
        plan = self._plan
        if plan.verification is Verification.FULL:
            self.side.distrust()
        return SideHistory(self.side, plan.blobs, plan.future, self._console.notify)

    def admitting(self, target: Target) -> AbstractContextManager[object]:
        """Refuse an open target that must not get this data.  The context lasts for the attempt."""
        return nullcontext()

    def contents(self) -> Any:
        """Return the Side or the History, for a reading in advance of the transfer."""
        return self.side if self._plan.history else self.history

    def begin(self, target: Target) -> None:
        """Prepare for a target that the job has accepted, or erased."""
        return

    def first_from(self, tid: int) -> Past | None:
        try:
            return next(self.side.transactions(tid), None)
        finally:
            self.side.rewind()

    def transfer_to(self, target: Target, mark: Callable[[], None]) -> Migration:
        """Return the algorithm for this target, which calls `mark` before it writes."""
        progress, stop = self._console.progress, self._console.stop
        to_check = self._plan.verification is Verification.READ_BACK
        if not self._plan.history:
            return StateCopy(self.history, self._spool, target.side, progress, stop, to_check, mark)
        algorithm = Migration if target.side.keeps_history else HistoryFreeExport
        return algorithm(self.side, target.side, progress, stop, to_check=to_check, on_copy=mark)

    def transferring(self, target: Target) -> AbstractContextManager[object]:
        """Return the context in which the target is written."""
        return nullcontext()

    def recover(self, error: MigrationError) -> bool:
        """Return whether another attempt can avoid this error."""
        return False

    def note_backup(self, last: int, age: float) -> None:
        """Learn that a complete copy exists, which took `age` seconds."""
        return
