"""Reports the size of a storage's disk, and how much of it is in use, to the primary."""
from ..cluster.balancing.nearly_full import low_space
from ..protocol.limits import DISK_USE_STEP
from ..protocol.packets import DiskUseChanged
from ..protocol.types import UNKNOWN_DISK, DiskUse
from .base import StorageBase
from .engine.interface import Space


def low_disks(space: Space | None) -> list[Space]:
    """Return the disks that are nearly full, beginning with the one that has least space."""
    disks = filter(None, [space, space and space.volume])
    return sorted([it for it in disks if it.free < low_space(it.size)], key=lambda it: it.free)


class DiskUseReports:

    def __init__(self, node: StorageBase) -> None:
        self._node = node
        self._measured = self._reported = UNKNOWN_DISK

    def measured(self, space: Space | None) -> None:
        """Measure the database too, and report a change that is worth a message."""
        if space is not None and space.volume is not None:
            low = low_disks(space)
            free = low[0].free if low else space.free + space.volume.free
            space = space._replace(free=free, size=space.size + space.volume.size, file_system=None)
        engine = self._node.engine
        new = DiskUse(space and space.size or None, space and space.free, engine.used())
        if engine.pricing is not None:
            new = new._replace(unused=engine.unused(), pricing=engine.pricing,
                               file_system=space and space.file_system)
        self._measured = new
        old = self._reported
        if any(map(_differs, (new.size, new.free, new.used), (old.size, old.free, old.used))):
            self.report()

    def report(self) -> None:
        """Send the last measurement to the primary, or to a master that was granted a term."""
        master = self._node.master
        if master is not None and not self._measured == self._reported == UNKNOWN_DISK:
            self._reported = self._measured
            self._node.send(master, DiskUseChanged(self._measured))


def _differs(one: int | None, other: int | None) -> bool:
    if one is None or other is None:
        return one != other
    return abs(one - other) > DISK_USE_STEP * other
