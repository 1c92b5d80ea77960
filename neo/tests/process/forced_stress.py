"""Machines that are lost for good, at random, and starts that are forced without them."""
import random
import time
from collections.abc import Callable
from pathlib import Path

from ...local.process import Process
from ..daemons import Cluster, wait_for
from .clients import Bank
from .copies import check_copies, stop, wait_complete


class ForcedStress:
    """As many storages are lost at once as there are extra copies, with so many masters that nobody
    can be elected: all that was acknowledged is there after a forced start."""

    def __init__(self, seed: int, say: Callable[[str], None], masters: int, storages: int,
                 replicas: int, directory: str | None = None) -> None:
        assert replicas, 'without copies something is lost'
        self._random, self._say, self._seed = random.Random(seed), say, seed
        self.cluster = Cluster(storages, replicas, masters=masters, admin=True,
                               directory=directory)
        self.losses = 0

    def __enter__(self) -> 'ForcedStress':
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.cluster.close()

    def run(self, seconds: float) -> None:
        """AssertionError if anything is lost."""
        wait_complete(self.cluster)
        bank = Bank(self.cluster, self._seed)
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            bank.wait_transfers(self._random.randrange(1, 60))
            self._lose_some()
            bank.wait_everybody(deadline=60)
        bank.finish()
        wait_complete(self.cluster)
        stop(self.cluster)
        check_copies(self.cluster)
        self._say('%d forced starts, %d transfers, nothing lost, all copies equal' % (
            self.losses, sum(bank.counts())))

    def _lose_some(self) -> None:
        cluster, rnd = self.cluster, self._random
        storages = rnd.sample(cluster.storages, cluster.replicas)
        masters = rnd.sample(cluster.master_daemons, len(cluster.master_daemons) * 2 // 3)
        self._say('lost for good: %s' % ' '.join(
            daemon.name for daemon in (*storages, *masters)))
        cluster.kill()
        for master in masters:
            for path in Path(cluster.directory).glob(master.name + '.state*'):
                path.unlink()
        left = [daemon for daemon in cluster.daemons if daemon not in storages]
        cluster.start(rnd.sample(left, len(left)))
        self.losses += 1
        self._force(storages)
        for storage in storages:
            self._replace(storage)
        self._order('tweak')
        wait_complete(cluster)

    def _force(self, lost: list[Process]) -> None:
        """The operator says so, as soon as the cluster says for whom it waits."""
        cluster = self.cluster
        wait_for(lambda: 'waiting for' in cluster.ctl('print', 'summary')[0], 'it waits')

        def forced() -> bool:
            said, status = cluster.ctl('start', '--force')
            self._say('neoctl start --force: %s' % said.replace('\n', ' '))
            return status == 0
        wait_for(forced, 'the start is forced', interval=1)
        cluster.wait_state('RUNNING')
        # One that was not lost after all takes no part any more.
        late = self._random.choice(lost)
        late.start()
        assert late.wait() != 0, late.log()
        assert 'was force-started without it' in late.log(), late.log()

    def _replace(self, lost: Process) -> None:
        """By a new machine, with an empty database."""
        cluster = self.cluster
        number, place = self.losses, cluster.storages.index(lost)
        name = '%s-%d' % (lost.name.partition('-')[0], number)
        database = Path(cluster.directory) / (name + '.sqlite')
        cluster.databases[place] = database
        new = cluster.storages[place] = cluster.daemon(
            'neostorage', name, '--bind', cluster.here.host, '--database', database)
        new.start()
        wait_for(lambda: self._id(name), name + ' is there')
        self._order('drop', self._id(lost.name))
        self._order('add', self._id(name))

    def _id(self, name: str) -> str:
        """As the cluster calls it; empty if it is not known."""
        return next((node.id for node in self.cluster.describe().nodes if node.name == name), '')

    def _order(self, *words: str) -> None:
        said, status = self.cluster.ctl(*words)
        assert status == 0, '%s: %s' % (words, said)
