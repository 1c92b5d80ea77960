from collections.abc import Iterator
from contextlib import closing

import pytest

from ..daemons import Cluster
from .site import Site


@pytest.fixture
def site() -> Iterator[Site]:
    with Cluster(storages=3, replicas=1, admin=True, mysql=()) as cluster:
        with closing(Site(cluster)) as made:
            yield made
