"""Which storages a commit involves."""
from collections import Counter
from collections.abc import Generator, Iterator
from random import Random
from typing import Any

import pytest

from neo.cluster.placement import RUN
from neo.simulation.disk import Disk
from neo.simulation.simulation import Simulation


class CountingDisk(Disk):

    fsyncs = 0

    def committed(self) -> None:
        self.fsyncs += 1
        super().committed()


class Site:
    """Twelve storages with one replica.  Each client adds objects to a container of its own."""

    def __init__(self, run: int, clients: int) -> None:
        self.disks: dict[str, CountingDisk] = {}
        self.sim = Simulation(storages=12, replicas=1, partitions=24, clients=clients, run=run,
                              disk=self._disk).start()
        self.containers: dict[str, int] = {}

    def _disk(self, rnd: Random, name: str) -> Disk:
        return self.disks.setdefault(name, CountingDisk(rnd))

    def fsyncing(self, client: str, new: int) -> list[str]:
        """Commit so many new objects, and return the storages that have fsynced."""
        sim, work = self.sim, self.sim.work(client)

        def commit() -> Generator[Any, Any]:
            if client not in self.containers:
                self.containers[client] = yield work.client.new_oid()
            yield from work.change(self.containers[client], 0)
            for _ in range(new):
                work.write((yield work.client.new_oid()), 0)
            yield from work.commit()
        before = {name: disk.fsyncs for name, disk in self.disks.items()}
        outcome = sim.do(client, commit())
        sim.wait(outcome)
        assert outcome.error is None
        found = [name for name, disk in self.disks.items() if disk.fsyncs > before[name]]
        sim.run_for(2)      # what is committed lazily
        return found


@pytest.fixture
def site(request: pytest.FixtureRequest) -> Iterator[Site]:
    site = Site(*request.param)
    site.sim.run_for(2)
    yield site
    site.sim.close()


@pytest.mark.parametrize('site', [(RUN, 3)], indirect=True)
def test_four_of_twelve_storages_fsync_for_ten_new_objects(site: Site) -> None:
    commits = [site.fsyncing('C%d' % (number % 3 + 1), 10) for number in range(90)]
    # All storages also fsync on a timer, which may fall into a commit.
    commits = [commit for commit in commits if len(commit) < 12]
    assert len(commits) >= 88
    assert set(map(len, commits)) <= {2, 3, 4}
    shares = Counter(name for commit in commits for name in commit)
    assert len(shares) == 12 and max(shares.values()) <= len(commits) / 2


@pytest.mark.parametrize('site', [(RUN, 1)], indirect=True)
def test_the_metadata_is_stored_with_the_only_object(site: Site) -> None:
    assert len({tuple(site.fsyncing('C1', 0)) for _ in range(5)}) == 1
    assert len(site.fsyncing('C1', 0)) == 2


@pytest.mark.parametrize('site', [(1, 1)], indirect=True)
def test_most_storages_fsync_with_modulo(site: Site) -> None:
    assert len(site.fsyncing('C1', 10)) >= 10
