"""Reports the applications that do not use this primary, because they know a later state of the
cluster.  That happens if its databases were restored, and no master remembers the later state."""
import logging

from ..cluster.monitoring.problems import LOCKED_OUT
from ..cluster.nodes.node import Node
from ..protocol import limits
from ..protocol.types import ClusterState
from .announcements import Announcements

TIMER = 'locked out'
# Seconds.  A primary that was replaced is refused too, until it learns of its successor.
GRACE = limits.MASTER_TIMEOUT
FORGET = 5 * limits.RECONNECT_DELAY_MAX     # seconds without an attempt: it was restarted
NAMED = 5                                   # applications in the warning
REMEMBERED = 100


class LockedOut:

    def __init__(self, node: Node, announcements: Announcements) -> None:
        self._node = node
        self._announcements = announcements
        self._attempts: dict[str, float] = {}   # the time of the last one, by application name
        self._since = 0.0
        self._reported = ''

    def note(self, name: str) -> None:
        """Record that this application has just refused the primary."""
        if not self._attempts:
            self._since = self._node.now
        name = name or 'unnamed'
        if name in self._attempts or len(self._attempts) < REMEMBERED:
            self._attempts[name] = self._node.now
        self._review(self._node)

    def _review(self, node: Node) -> None:
        if node.phase != ClusterState.RUNNING:
            self._attempts.clear()
        self._attempts = {name: at for name, at in self._attempts.items()
                          if node.now < at + FORGET}
        if self._attempts:
            node.set_timer(TIMER, min(self._attempts.values()) + FORGET, self._review)
        if self._attempts and max(self._attempts.values()) >= self._since + GRACE:
            self._report(_some(sorted(self._attempts)))
        else:
            self._report('')

    def _report(self, names: str) -> None:
        if names == self._reported:
            return
        self._reported = names
        if not names:
            self._announcements.set_locked_out(())
            return
        problem = LOCKED_OUT.problem(names=names)
        self._node.log('%s', problem.text, level=logging.WARNING)
        self._announcements.set_locked_out((problem,))


def _some(names: list[str]) -> str:
    text = ', '.join(names[:NAMED])
    if len(names) > NAMED:
        text += ' and others'
    return text
