"""Choosing the kind of source by what a URI turns out to name."""
from ...client.internals import Internals
from ...migrate.uris import URISide
from ..console import Console
from ..plan import Plan
from .base import Source
from .cluster import ClusterSource
from .pgjsonb import PGJsonbSource
from .storage import StorageSource


def open_uri(uri: str, plan: Plan, console: Console) -> Source:
    side = URISide(uri, read_only=True, may_lack_files=plan.lost_blobs,
                   checks_oids=plan.checks_oids)
    if isinstance(getattr(side.storage, 'internals', None), Internals):
        return ClusterSource(side.name, side.storage, side.close, plan, console)
    kind = PGJsonbSource if 'pgjsonb' in side.kinds else StorageSource
    return kind(side, plan, console)
