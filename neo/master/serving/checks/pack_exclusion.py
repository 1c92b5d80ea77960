"""Packs and comparisons take turns: copies differ while they are being packed."""
from collections.abc import Callable

from ...tables import Tables
from ..history.packing import DONE, Packing


class Turns:
    """A pack waits for the step of a comparison that is under way, and the next step waits for the
    pack.  That step begins as soon as the pack ends, so frequent packs cannot starve a check."""

    def __init__(self, tables: Tables, packing: Packing) -> None:
        self._tables, self._packing = tables, packing
        self._steps = 0                 # under way
        self._is_awaited = False        # by a pack
        self._waiting: dict[Callable[[], None], None] = {}

    def may_compare(self, tid: int) -> bool:
        """Return whether the copies are packed alike from this tid on."""
        pack = self._tables.in_force.last_pack
        is_pack_pending = pack != self._tables.newest.last_pack
        if is_pack_pending:
            return False
        return tid > pack.last or all(report.done == DONE for report in self._packing.progress())

    def after_pack(self, function: Callable[[], None]) -> None:
        """Call it once, when a storage reports the end of the pack as the last one."""
        self._waiting[function] = None

    def pack_advanced(self) -> None:
        if self._waiting and self.may_compare(0):
            waiting, self._waiting = self._waiting, {}
            for function in waiting:
                function()

    def begin_step(self) -> None:
        self._steps += 1

    def end_step(self) -> None:
        self._steps -= 1
        if self._is_awaited and not self._steps:
            self._is_awaited = False
            self._packing.advance()

    def holds_pack(self) -> bool:
        """Return whether a pack that is ready to begin must wait."""
        self._is_awaited = self._steps > 0
        return self._is_awaited
