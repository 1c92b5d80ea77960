"""What tests of ZODB on a cluster begin with."""
from contextlib import closing

import pytest
import ZODB
from ZODB.MappingStorage import MappingStorage

from ..daemons import Cluster
from .retry_site import Site


@pytest.fixture
def cluster(request):
    with Cluster(**getattr(request, 'param', {})) as cluster:
        yield cluster


@pytest.fixture
def site(cluster):
    with Site(cluster) as site:
        yield site


@pytest.fixture
def catalog(site):
    """A database in another storage, with an open connection."""
    with closing(ZODB.DB(MappingStorage('~catalog'))) as db:
        with db.transaction() as connection:
            connection.root.title = 'old'
        yield db.open(site.manager)
