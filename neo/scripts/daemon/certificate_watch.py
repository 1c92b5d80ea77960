"""Warns, in the log and in the cluster status, before peers refuse a node's certificate."""
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, cast

from ...cluster.nodes.node import Node
from ...protocol.limits import MAX_MESSAGE
from ...runtime.security.secret import Secrets
from ...runtime.security.tls import Certificates

if TYPE_CHECKING:
    from ...admin.node import Admin
    from ...master.node import Master

INTERVAL = 600.                 # seconds between checks
NAME = 'certificate'            # of the timer and of the condition


class CertificateWatch:
    """Checks when `node`, which listens on `host`, starts, and then periodically.  `upstream()`
    returns warnings about the files for an upstream cluster."""

    def __init__(self, node: Node, secured: Certificates | Secrets | None, host: str,
                 log: Callable[[int, str], None], upstream: Callable[[], list[str]] = list) -> None:
        self._secured, self._host, self._log = secured, host, log
        self._upstream, self._reported = upstream, ''
        node.set_timer(NAME, 0., self._check)

    def _check(self, node: Node) -> None:
        node.set_timer(NAME, node.now + INTERVAL, self._check)
        own = None
        if self._secured is not None:
            self._secured.reload(self._log)
            own = self._secured.warning(self._host, node.kind)
        found = '; '.join(filter(None, [own, *self._upstream()]))
        if found != self._reported:
            self._reported = found
            if hasattr(node, 'conditions'):
                node.conditions.change(NAME, found)
                return
            if found:
                node.log('%s', found, level=logging.WARNING)
            node.condition = found[:MAX_MESSAGE]
            cast('Master | Admin', node).tell_condition()
