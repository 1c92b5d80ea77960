"""Relaying the other site's reports to the local primary, which decides what follows from them."""
from collections.abc import Callable
from typing import Any

from ZODB.POSException import StorageError

from ..protocol.packets import DescribeSite, RelaySite
from .connection import Site

EVERY = .4                      # seconds between two reports, outside a switchover


class Watch:

    def __init__(self, here: Site, there: Site, now: Callable[[], float]) -> None:
        self._here, self._there, self._now = here, there, now
        self._relayed: tuple[Any, float] | None = None      # the other's Site then, and when
        self.is_urgent = False          # a switchover is in progress
        self.should_follow = False      # the local cluster is fenced, and may become a standby
        self.not_following = ''         # why it has not

    def relay(self, at_once: bool = False) -> None:
        """Relay a report if one is due.  Neither cluster is waited for while it is unreachable."""
        site, now = self._there.known_site(), self._now()
        if not (at_once or self.is_urgent) and self._relayed and self._relayed[0] == site and (
                0 <= now - self._relayed[1] < EVERY):
            return
        self._relayed = site, now
        self.is_urgent = self.should_follow = False
        try:
            report = self._there.ask_briefly(DescribeSite()).report
            answer = self._here.ask_briefly(RelaySite(report, self.not_following))
        except StorageError:            # the primary notices that reports are missing
            return
        self.is_urgent, self.should_follow = answer.urgent, answer.follow
        if not answer.follow:
            self.not_following = ''
