"""What a site reports about itself, and what follows from the reports of two sites."""
from typing import Any, NamedTuple, cast

from ....cluster.table.sites import SiteRole, role_of
from ....protocol.types import Site, TableKey, Upstream

OLD_TERM = 'it has an older term than this application has seen'
WENT_BACK = ('If this lasts, the database was restored to an earlier point. Reinstate the newest'
             ' database, or accept the loss: restart this application, without its cache files')
OTHER_SITE = ('An application follows a switchover only if master_nodes lists the masters of one'
              ' site, and other-masters and other-name list the other site, even if both have the'
              ' same name')


class SiteState(NamedTuple):
    """The fields of DescribeRole.Answer."""
    cluster_id: bytes
    history: bytes
    key: TableKey
    site: Site
    upstream: Upstream | None
    is_empty: bool

    @property
    def follows(self) -> bool:
        return self.upstream is not None and self.upstream.ended is None

    @property
    def role(self) -> SiteRole:
        return role_of(cast(Any, self))

    def copies(self, other: 'SiteState') -> bool:
        """Return whether this cluster is, or last was, a standby of the other's timeline."""
        upstream = self.upstream
        return upstream is not None and (upstream.cluster_id, upstream.history) == (
            other.cluster_id, other.history)


def are_related(one: SiteState, other: SiteState) -> bool:
    """Return whether one is or was a standby of the other, and neither follows a third cluster."""
    named = [site.upstream is not None and site.upstream.cluster_id == peer.cluster_id
             for site, peer in ((one, other), (other, one))]
    return any(named) and (named[0] or not one.follows) and (named[1] or not other.follows)


def continues(old: SiteState, new: SiteState, tid: int) -> bool:
    """Return whether `new` has the history of `old` up to `tid`, provided that its last transaction
    is not lower.  In doubt the answer is False, which only costs the cache."""
    if old.follows and old.copies(new):
        return True
    if new.upstream is None or not new.copies(old):
        return False
    return new.follows or new.upstream.ended == new.history and tid <= (new.upstream.whole or 0)
