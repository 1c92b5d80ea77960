"""What an application hears of its storage."""
from collections.abc import Iterator

import pytest
import ZODB
from ZODB.ActivityMonitor import ActivityMonitor
from ZODB.MappingStorage import MappingStorage
from prometheus_client import CollectorRegistry

from ...client.prometheus import Collector
from ...client.Storage import all_statistics
from ...runtime.system import clock
from ..daemons import Cluster, wait_for


@pytest.fixture(scope='module')
def cluster() -> Iterator[Cluster]:
    with Cluster() as cluster:
        yield cluster


def work(db: ZODB.DB) -> None:
    """Two commits, and a load without a cache."""
    for value in 1, 2:
        with db.transaction() as connection:
            connection.root()['value'] = value
    db.cacheMinimize()
    with db.transaction() as connection:
        assert connection.root()['value'] == 2


def test_statistics(cluster: Cluster) -> None:
    began = clock.now()
    storage = cluster.client(cache_size=0)
    db = ZODB.DB(storage)
    before = storage.statistics()
    work(db)
    found = storage.statistics()
    assert found['connected'] and found['primary'] == 'M1' and found['reconnections'] == 0
    assert began - 1 < found['since'] < clock.now() + 1
    assert found['commits']['count'] == before['commits']['count'] + 2
    assert found['reads']['count'] > before['reads']['count']
    for name in 'commits', 'reads':
        it = found[name]
        assert 0 < it['p50'] <= it['p99'] and 0 < it['seconds']
        assert max(it['buckets'].values()) == it['count']
    assert found['bytes_written'] > before['bytes_written']
    assert (found['conflicts'], found['retries']) == (0, 0)
    assert found['cache'] == storage.cache_statistics()

    # It can be asked whatever happens.
    cluster.master.kill()
    wait_for(lambda: not storage.statistics()['connected'], 'it is noticed')
    assert storage.statistics()['primary'] is None
    cluster.start()
    wait_for(lambda: storage.statistics()['connected'], 'it is connected again')
    assert storage.statistics()['reconnections'] == 1
    db.close()
    assert not storage.statistics()['connected']


def test_prometheus(cluster: Cluster) -> None:
    registry = CollectorRegistry()
    registry.register(Collector())
    one = cluster.client()
    work(ZODB.DB(one))
    cluster.client()
    number, found = all_statistics()[-1]

    def value(name: str, number: int, **labels: str) -> float | None:
        return registry.get_sample_value(
            'neo_client_' + name, {'cluster': 'test', 'storage': str(number), **labels})
    before = number - 1
    assert value('connected', before) == value('connected', number) == 1
    done = one.statistics()
    assert value('commit_duration_seconds_count', before) == done['commits']['count'] > 0
    assert value('commit_duration_seconds_bucket', before, le='70') == done['commits']['count']
    assert value('cache_reused_total', before) == done['cache']['reused'] > 0
    assert value('cache_hits_total', before) == done['cache']['hits'] > 0
    assert value('commit_duration_seconds_count', number) == found['commits']['count'] == 0
    one.close()
    assert value('connected', before) is None and value('connected', number) == 1


def test_the_activity_monitor_of_zodb(cluster: Cluster) -> None:
    """It counts as with any other storage."""
    def transfers(db: ZODB.DB) -> list[tuple[int, int]]:
        for _ in range(2):              # one of the databases may be new, and has more to store
            monitor = ActivityMonitor()
            db.setActivityMonitor(monitor)
            work(db)
        db.close()
        return [(loads, stores) for _, loads, stores in monitor.log]

    assert transfers(ZODB.DB(cluster.client())) == transfers(ZODB.DB(MappingStorage()))
