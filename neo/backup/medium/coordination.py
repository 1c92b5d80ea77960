"""Who may use a backup at once: one writer, and any readers while nothing is being removed."""
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import NamedTuple

from ...history.errors import MigrationError


class LeaseLost(MigrationError):
    """Another process may have changed the backup.  All that was read from it is outdated."""


class Identity(NamedTuple):
    """Tells a backup from its copies."""
    key_of_hold: int            # by which the cluster knows it; 32 bits, not 0
    pin: str                    # the name of its pins
    holder: str                 # who has these pins, for people


class Coordination(ABC):
    """Whatever a killed process has held becomes free without an operator."""

    notify: Callable[[str], None] = staticmethod(lambda text: None)     # of waits and of risks
    stop: Callable[[], bool] = staticmethod(lambda: False)      # ends a wait, with Interrupted

    @abstractmethod
    def reading(self) -> AbstractContextManager[object]:
        """Keep files from being removed.  This waits for a removal that is under way."""

    @abstractmethod
    def alone(self) -> AbstractContextManager[object]:
        """Keep writers out.  Raises BlockingIOError if there is one."""

    @abstractmethod
    def writing(self) -> AbstractContextManager[Identity]:
        """Create the place if necessary, and be its writer.  Raises BlockingIOError like
        `alone`."""

    @abstractmethod
    def removing(self) -> AbstractContextManager[object]:
        """As the writer, keep readers out.  Raises BlockingIOError if there is one."""

    def expiring(self) -> AbstractContextManager[object]:
        """Be the writer, only to merge and expire.  Raises BlockingIOError like `alone`."""
        return self.alone()

    @property
    def has_other_expiry(self) -> bool:
        """Whether another process is `expiring`, or waits for its turn."""
        return False

    def give_turn(self) -> bool:
        """Let a waiting expiry or backup write, and wait for the next turn.  Return whether that
        has happened."""
        return False

    def confirm(self) -> None:
        """Raise LeaseLost unless this process has been the writer until now."""
        return

    def settle(self) -> None:
        """Wait until no change whose outcome is unknown can still take effect."""
        return

    def now(self) -> float:
        """Return the time by the clock that dates the files."""
        return time.time()
