"""A day without an operator, with shortened periods, and checks of its oracles.  `tools/simulate
--unattended 7` runs a week with the real ones."""
from typing import Any

from neo.master.node import Master
from neo.simulation.census import intact
from neo.simulation.unattended import Unattended

SMALL: dict[str, Any] = {'speed': 60, 'storages': 4, 'replicas': 1, 'partitions': 4}


def test_the_policies_look_after_a_cluster() -> None:
    run = Unattended(6, .6, **SMALL)
    assert not run.run()
    counts = run.world.counts
    assert counts['rebuilt copies'] and counts['repairs'] and counts['automatic packs']
    assert run.collectors.completed() and run.census.compared and run.skipped


def test_a_cluster_that_does_not_rebuild_is_noticed() -> None:
    def master(*arguments: Any, policies: Any, **options: Any) -> Master:
        options['policies'] = policies._replace(rebuild_after=3600)
        return Master(*arguments, **options)
    run = Unattended(6, 1, nodes={'master': master}, **SMALL)
    run.incidents.strike = lambda: run.incidents._one(run.incidents.lost_disk)  # type: ignore
    assert 'the redundancy is not restored' in run.run()[0]


def test_a_copy_that_vanishes_is_noticed() -> None:
    run = Unattended(6, 1, **SMALL)
    run.sim.start().run_for(5)
    run.census.reset()
    assert not list(run.census.complaints())
    disk = run.world.machines['S1'].disk
    disk.lose_record(*max(key for key in intact(disk) if key[1] is not None))
    complaint, = run.census.complaints()
    assert complaint.endswith('1 are left, but doing nothing keeps 2')
