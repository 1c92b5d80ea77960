"""How the primary removes the metadata of emptied transactions (docs/design/history.md)."""
from .packing import Packing


class Pruning:

    def __init__(self, packing: Packing) -> None:
        self._packing = packing

    def is_over(self) -> bool:
        """Return whether all connected readable copies are packed and pruned alike."""
        return self._packing.is_over()
