"""The pin of a standby on the buckets of its upstream (docs/design/buckets.md).  The upstream
keeps it, so the standby needs no credentials."""
from typing import Any

from ..protocol.packets import IsPacking, PinStandby
from ..protocol.types import PinnedStandby
from .connection import Site, State


class Pin:

    def __init__(self, here: Site, there: Site) -> None:
        self._here, self._there = here, there
        self._confirmed: Any = None     # the rounds, and to which primary

    def create(self, here: State, there: State) -> None:
        """Call this before copying up to the last transaction of `there`."""
        blobs = there.table.policies.blobs
        if blobs.buckets and all(standby.cluster_id != here.cluster_id
                                 for standby in blobs.standbys):
            self._there.ask(PinStandby(PinnedStandby(self._here.name, here.cluster_id), ()))

    def confirm(self, here: State, there: State) -> None:
        """Call this after copying.  Once this cluster has also finished the same packs, it has no
        revision that the upstream lacked after its last rounds.  It must have their generation too,
        in case it is promoted."""
        blobs = there.table.policies.blobs
        is_due = blobs.rounds and self._confirmed != (blobs.rounds, there.connection)
        if not is_due:
            return
        is_current = here.table.policies.blobs == blobs and here.table.whole is None
        has_pack = here.has_pack(there.pack)
        if is_current and has_pack and not self._here.ask(IsPacking())[0].packing:
            self._there.ask(PinStandby(PinnedStandby(self._here.name, here.cluster_id),
                                       blobs.rounds))
            self._confirmed = blobs.rounds, there.connection
