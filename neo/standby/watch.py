"""Relaying the other site's reports to the local primary, which decides what follows from them."""
from collections.abc import Callable
from typing import Any

from ZODB.POSException import StorageError

from ..cluster.table.sites import are_related
from ..protocol.limits import STALE_NAME
from ..protocol.packets import DescribeSite, RelaySite
from ..protocol.types import ClusterState
from .connection import Core, Site

EVERY = .4                      # seconds between two reports, outside a switchover
SEARCH_INTERVAL = 10.0          # seconds until a standby without its upstream tries another master


class Watch:

    def __init__(self, here: Site, there: Site, now: Callable[[], float]) -> None:
        self._here, self._there, self._now = here, there, now
        self._relayed: tuple[Any, float] | None = None      # the other's Site then, and when
        self.is_urgent = False          # a switchover is in progress
        self.should_follow = False      # the local cluster is fenced, and may become a standby
        self.not_following = ''         # why it has not
        self._partner: bytes | None = None      # the cluster id of the other site, once it is found
        self._searching_since: float | None = None

    def relay(self, at_once: bool = False) -> None:
        """Relay a report if one is due.  Neither cluster is waited for while it is unreachable."""
        site, now = self._there.known_site(), self._now()
        if not (at_once or self.is_urgent) and self._relayed and self._relayed[0] == site and (
                0 <= now - self._relayed[1] < EVERY):
            return
        self._relayed = site, now
        self.is_urgent = self.should_follow = False
        self._check_partner(now)
        try:
            report = self._there.ask_briefly(DescribeSite()).report
            answer = self._here.ask_briefly(RelaySite(report, self.not_following))
        except StorageError:            # the primary notices that reports are missing
            return
        self.is_urgent, self.should_follow = answer.urgent, answer.follow
        if not answer.follow:
            self.not_following = ''

    def _check_partner(self, now: float) -> None:
        """Keep searching until the other site is reached: a host name may lead to a namesake."""
        here = self._here.session.core
        there = self._there.session.core
        if here.table is None:
            return
        if there.phase == ClusterState.RUNNING:
            if _are_partners(here, there):
                self._partner = there.table_of
                self._searching_since = None
                return
            self._partner = None
        interval = SEARCH_INTERVAL if here.table.follows else STALE_NAME
        if self._searching_since is None:
            self._searching_since = now
        elif now - self._searching_since >= interval:
            self._searching_since = now
            self._there.session.call(self._there.session.core.search_again, self._partner)


def _are_partners(here: Core, there: Core) -> bool:
    table = here.table
    if table.follows:
        return bool(there.table_of == table.upstream.cluster_id)
    upstream = there.table.upstream
    return are_related(table, here.table_of, there.table_of, upstream and upstream.cluster_id)
