"""What the loss of nodes costs: figures of `tools/bench --redundancy`.

Clusters of three machines, each a master and a storage, with one copy beside the first: what was
killed is started again before the next figure.
"""
import logging
import statistics
import tempfile
import time

from .peers import DEFAULT_PARTITIONS, WatchedCluster, local_spawn
from .work import Work

PATIENCE = 120              # seconds that nothing should take


class Machines(WatchedCluster):
    """Three machines, each with a master and a storage."""

    def __init__(self, directory):
        super().__init__(directory, 3, 1, DEFAULT_PARTITIONS, 'bench', masters=3,
                         spawn=local_spawn())


class Client(Work):
    """One that goes on whatever happens."""

    def __init__(self, cluster):
        super().__init__('NEO', cluster.masters)
        self.open()
        self.items = self.add(1)

    def again(self, items):
        """Commit these until it is done."""
        deadline = time.monotonic() + PATIENCE
        while True:
            try:
                return self.commit(items)
            except Exception:
                self.manager.abort()
                if time.monotonic() > deadline:
                    raise


def lost(cluster, client, *victims):
    """Milliseconds from kill -9 of these to the end of the next commit."""
    cluster.wait_complete()
    for _ in range(20):
        client.again(client.items)
    began = time.perf_counter()
    for victim in victims:
        victim.kill()
    client.again(client.items)
    passed = time.perf_counter() - began
    cluster.start(victims)
    return 1e3 * passed


def redundancy(options):
    """Return the median pause after killing a storage, the primary, and both."""
    logging.getLogger('neo').setLevel(logging.ERROR)        # lost nodes are expected
    rounds = []
    with tempfile.TemporaryDirectory(prefix='bench-') as folder, Machines(folder) as cluster:
        client = Client(cluster)
        for number in range(options.rounds or (1 if options.quick else 5)):
            storage = lost(cluster, client, cluster.storages[number % 3])
            cluster.wait_complete()
            master = lost(cluster, client, cluster.primary())
            cluster.wait_complete()
            primary = cluster.primary()
            beside = cluster.storages[cluster.master_daemons.index(primary)]
            rounds.append((storage, master, lost(cluster, client, primary, beside)))
        client.close()
    storage, primary, machine = map(statistics.median, zip(*rounds))
    return {'storage killed (ms)': storage,
            'primary killed (ms)': primary,
            'both killed (ms)': machine}


def until_complete(cluster, storage):
    """Seconds from the moment that it listens."""
    cluster.start([storage])
    storage.wait_up()
    began = time.perf_counter()
    cluster.wait_complete()
    return time.perf_counter() - began
