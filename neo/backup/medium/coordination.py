"""Who may use a backup at once: one writer, and any readers while nothing is being removed."""
from abc import ABC, abstractmethod
from contextlib import AbstractContextManager
from typing import NamedTuple


class Identity(NamedTuple):
    """Tells a backup from its copies."""
    key_of_hold: int            # by which the cluster knows it; 32 bits, not 0
    pin: str                    # the name of its pins
    holder: str                 # who has these pins, for people
    incarnation: bytes          # changes also if a copy takes the place of the original


class Coordination(ABC):
    """Whatever a killed process has held becomes free without an operator."""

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

    def confirm(self) -> None:
        """Raise an error if what this process holds may have lapsed.  The writer calls this just
        before a file of transactions gets its name."""
        return
