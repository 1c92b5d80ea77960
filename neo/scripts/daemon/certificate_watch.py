"""Warns before peers refuse a node's certificate, and applies new certificate files."""
import logging
import time
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, cast

from ...cluster.monitoring.problems import CERTIFICATE, joined, replaced
from ...cluster.nodes import roles
from ...cluster.nodes.node import Node, Peer
from ...protocol.packets import TrustChanged
from ...protocol.types import Problem, Trust
from ...runtime.security import validity
from ...runtime.security.secret import Secrets
from ...runtime.security.tls import Certificates

if TYPE_CHECKING:
    from ...admin.node import Admin
    from ...master.node import Master

INTERVAL = 600.                 # seconds between checks
RELOAD_INTERVAL = 1.            # seconds between looks for new files
RELOAD = 'reload certificates'  # timer
NAME = 'certificate'            # of the timer and of the condition


class CertificateWatch:
    """Checks when `node`, which listens on `host`, starts, and then periodically.  `upstream()`
    returns warnings about the files for an upstream cluster."""

    def __init__(self, node: Node, secured: Certificates | Secrets | None, host: str,
                 log: Callable[[int, str], None], upstream: Callable[[], list[str]] = list) -> None:
        self._secured, self._host, self._log = secured, host, log
        self._upstream = upstream
        self._reported: list[Problem] = []
        node.set_timer(NAME, 0., self._check)
        self._sent: dict[Peer, Trust] = {}      # to each master
        self._loaded: object = None             # which files were parsed
        self._dates: list[bool] | None = None   # which of their items were valid last time
        if isinstance(secured, Certificates) and secured.connects:
            node.set_timer(RELOAD, 0., partial(self._reload, secured))

    def _reload(self, files: Certificates, node: Node) -> None:
        node.set_timer(RELOAD, node.now + RELOAD_INTERVAL, partial(self._reload, files))
        files.reload(self._log)
        if files.loaded != self._loaded:
            self._loaded = files.loaded
            self._loaded_at = node.now
            self._authorities, self._chain = files.contents()
            self._dates = None
        if not self._chain:
            return
        now = time.time() - 2           # OpenSSL must have passed the date too, in whole seconds
        dates = [item.start < now < item.end for item in self._authorities + self._chain]
        if dates != self._dates:
            self._dates = dates
            is_valid = files.verified(cached=False) is not None
            self._trust = validity.trust(self._authorities, self._chain, is_valid)
        self._report(node, self._trust)

    def _report(self, node: Node, trust: Trust) -> None:
        """Report the files to the masters, and have the node cut off revoked nodes."""
        masters = [peer for peer in node.peers.values() if peer.outgoing and peer.identified
                   and (node.kind, peer.kind) in TrustChanged.routes]
        for peer in masters:
            if self._sent.get(peer) != trust:
                node.send(peer, TrustChanged(trust))
        self._sent = dict.fromkeys(masters, trust)
        # OpenSSL has verified the later connections.  An invalid node could not connect again.
        revoked = [peer for peer in node.peers.values()
                   if peer.role in roles.NODES and peer.since <= self._loaded_at and trust.is_valid
                   and any(peer.certificate_id in item.revoked for item in self._authorities)]
        node.certificates_checked(trust, revoked)

    def _check(self, node: Node) -> None:
        node.set_timer(NAME, node.now + INTERVAL, self._check)
        own = []
        if self._secured is not None:
            self._secured.reload(self._log)
            own = self._secured.warnings(self._host, node.kind)
        found = [CERTIFICATE.problem(text=text) for text in own + self._upstream()]
        if found != self._reported:
            self._reported = found
            if hasattr(node, 'conditions'):
                node.conditions.report(NAME, found)
                return
            if found:
                node.log('%s', joined(found), level=logging.WARNING)
            node.problems = replaced(node.problems, CERTIFICATE, found)
            cast('Master | Admin', node).tell_condition()
