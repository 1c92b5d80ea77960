"""Objects as they are now, in memory: a server has them there too, but a round trip away."""
from collections import OrderedDict

from ....protocol.limits import KiB, MiB

SIZE = 64 * MiB         # as much as SQLite keeps of its file
OVERHEAD = 300          # bytes of an entry, beside its data
LARGEST = 64 * KiB      # what is larger pays for its round trip


class Recent:
    """The last revision of each object, as `Engine.load` gives it; who was not asked for is the
    first to go.  What was written is believed to match its checksum: clients look at that too."""

    def __init__(self, size=SIZE):
        self._size = size
        self._used = 0
        self._found = OrderedDict()     # oid -> (tid, None, encoding, checksum, data, data_tid)

    def get(self, oid, before):
        found = self._found.get(oid)
        if found is not None:
            self._found.move_to_end(oid)
            return found if found[0] < before else None

    def __contains__(self, oid):
        return oid in self._found

    def put(self, oid, found):
        """It is there, or was written, and is the last one."""
        self.forget(oid)
        data = found[4]
        if data is None or len(data) <= LARGEST:
            self._found[oid] = found
            self._used += _size(found)
            while self._used > self._size:
                self._used -= _size(self._found.popitem(last=False)[1])

    def forget(self, oid):
        found = self._found.pop(oid, None)
        if found is not None:
            self._used -= _size(found)

    def clear(self):
        self._found.clear()
        self._used = 0


def _size(found):
    return len(found[4] or b'') + OVERHEAD
