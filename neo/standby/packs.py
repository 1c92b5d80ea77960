"""Which upstream pack a standby can repeat (docs/design/standby.md, "Consistent states")."""
from typing import Any

from ..protocol.types import NO_PACK, Pack
from .connection import State


def may_miss_unnoticed(here: State, there: State) -> bool:
    """Return whether the next transactions may be incomplete without showing it.  Pruning leaves
    no trace, nor does a pack that ran before the upstream was restored or migrated."""
    may_be_imported = not here.last or not there.table.last_pack.tid
    return here.last < there.pruned or may_be_imported and here.last < there.removed


class AwaitedPack:
    """The pack that the standby is copying towards.  A standby that lags steadily never reaches
    the latest one, so this changes only when it is reached, or a later one has damaged the copy."""

    def __init__(self) -> None:
        self._pack = NO_PACK
        self._place: Any = None         # what another follower has copied may need a later pack

    def is_reached(self, last: int) -> bool:
        return last >= max(self._pack.tid, self._pack.collected)

    def copied(self, there: State, last: int, is_complete: bool) -> None:
        self._place = there.history, last
        if not is_complete:
            self._pack = there.pack

    def repeatable(self, here: State, there: State) -> Pack | None:
        """Return how far the standby can pack now, or None if its last state is inconsistent."""
        is_hiding = here.table.whole is not None
        is_obsolete = here.last < there.removed if is_hiding else here.has_pack(self._pack)
        if is_obsolete or here.last >= there.whole_from or (
                self._place != (there.history, here.last)):
            self._pack, self._place = there.pack, (there.history, here.last)
        is_reached = self.is_reached(here.last)
        if is_hiding and not is_reached:
            return None
        # Before `collected`, an object that was deleted may still have to come back.
        pack = self._pack if is_reached else NO_PACK
        return pack._replace(tid=there.pack.tid) if there.pack.tid <= here.last else pack
