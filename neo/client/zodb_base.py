"""What a Storage inherits from ZODB.

ZODB has no annotations, and type checkers accept any attribute of a class with an unknown base."""
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from ZODB.ConflictResolution import ConflictResolvingStorage
from ZODB.POSException import ConflictError
from ZODB.UndoLogCompatible import UndoLogCompatible

from .btree_conflicts import merge

if TYPE_CHECKING:
    class ZodbBase:
        tryToResolveConflict: Callable[..., bytes]
        undoInfo: Callable[..., list[dict[str, Any]]]
        _crs_untransform_record_data: Callable[[bytes], bytes]

        def registerDB(self, wrapper: Any) -> None: ...
else:
    class ZodbBase(ConflictResolvingStorage, UndoLogCompatible):
        def tryToResolveConflict(self, oid, committedSerial, oldSerial, newpickle,
                                 committedData=b''):
            """Return the merged record, or raise ConflictError."""
            decode = self._crs_untransform_record_data

            def load_others():
                old = self.loadSerial(oid, oldSerial)
                committed = committedData or self.loadSerial(oid, committedSerial)
                return [decode(old), decode(committed)]

            try:
                return super().tryToResolveConflict(oid, committedSerial, oldSerial, newpickle,
                                                    committedData)
            except ConflictError:
                with suppress(Exception):       # as in ZODB, any failure is a conflict
                    if merged := merge(decode(newpickle), load_others):
                        return self._crs_transform_record_data(merged)
                raise
