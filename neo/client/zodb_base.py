"""What a Storage inherits from ZODB.

ZODB has no annotations, and type checkers accept any attribute of a class with an unknown base."""
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from ZODB.ConflictResolution import ConflictResolvingStorage
from ZODB.UndoLogCompatible import UndoLogCompatible

if TYPE_CHECKING:
    class ZodbBase:
        undoInfo: Callable[..., list[dict[str, Any]]]
        _crs_transform_record_data: Callable[[bytes], bytes]
        _crs_untransform_record_data: Callable[[bytes], bytes]

        def registerDB(self, wrapper: Any) -> None: ...
else:
    class ZodbBase(ConflictResolvingStorage, UndoLogCompatible):
        pass
