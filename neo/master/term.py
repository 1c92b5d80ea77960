"""The lifetime of what a primary begins in one term (docs/design/masters.md, "Terms")."""
from collections.abc import Callable

from ..cluster.nodes.node import Node


class Term:
    """Parts and rounds keep the Term in which they were created: the next term has another one."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self.is_over = False

    def set_timer(self, name: str, at: float, then: Callable[[], None]) -> None:
        """Call `then()` at that time, unless the term is over."""
        self._node.set_timer(name, at, lambda node: None if self.is_over else then())
