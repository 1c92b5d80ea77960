"""The failures of a copy.  Each says whether the source or the target is at fault."""
from collections.abc import Iterator
from contextlib import contextmanager

from ..history.errors import Interrupted, MigrationError, reason

RESTARTS = 5                    # after errors that a pack of the source has caused
WAY_IN = ('If its site still works, name the file itself as the source, and use --no-history: see'
          ' "A damaged Data.fs" in docs/migration.md')


def retry_notice(error: Exception) -> str:
    """Return the line for a failure after which the command itself repeats the step."""
    return 'trying again: ' + (error.event if isinstance(error, SourcePacked) else reason(error))


class Differ(MigrationError):
    """The target holds something else."""


class SourcePacked(MigrationError):
    """A pack has removed what was about to be read.  The source is intact, and its later
    transactions complete the copy."""

    def __init__(self, event: str) -> None:
        super().__init__('%s. Run the same command again' % event)
        self.event = event


class DamagedSource(MigrationError):
    """The history of a FileStorage cannot be read, although its current state may be intact."""

    def __init__(self, damage: str) -> None:
        super().__init__('%s. %s' % (damage, WAY_IN))
        self.damage = damage


class OidTooHigh(MigrationError):
    """The source has an object with this `oid`."""

    def __init__(self, text: str, oid: int) -> None:
        super().__init__(text)
        self.oid = oid


def not_in_order(name: str, tid: int, previous: int) -> DamagedSource:
    return DamagedSource('%s is damaged: transaction %#018x comes after %#x'
                         % (name, tid, previous))


def not_indexed(name: str, oid: int) -> DamagedSource:
    return DamagedSource('%s is damaged: a record names object %#x, which its index does not have'
                         % (name, oid))


@contextmanager
def reading(name: str) -> Iterator[None]:
    """Blame any error on this source.  Otherwise, the target might take it for its own, and retry
    with an iterator that has ended."""
    try:
        yield
    except (MigrationError, Interrupted):
        raise
    except Exception as error:
        raise MigrationError('%s cannot be read: %s' % (name, reason(error)))
