"""Policies are settings of the cluster, and notes carry their progress to the next primary."""
import pytest

from neo.cluster.monitoring import summary
from neo.cluster.notes.declared import CHECKPOINT, Checkpoint
from neo.cluster.table.policies import LONGEST, NEW_CLUSTER, POLICIES
from neo.protocol.packets import DescribeCluster, SetPolicy
from neo.protocol.types import NO_POLICIES
from neo.scripts import neoctl
from neo.simulation.simulation import Simulation

from ..simulation.clusters import Neoctl
from .conversation import Desk


@pytest.mark.parametrize('name, text, seconds', [
    ('rebuild-after', '15m', 900), ('rebuild-after', 'NEVER', None), ('check-every', '2w', 1209600),
    ('keep-history', '0', 0), ('keep-history', '0d', 0), ('keep-history', 'all', None)])
def test_values(name: str, text: str, seconds: int | None) -> None:
    policy = POLICIES[name]
    assert policy.parse(text) == policy.parse(policy.text(seconds)) == seconds


@pytest.mark.parametrize('name, text', [
    ('rebuild-after', '0'), ('rebuild-after', '5'), ('check-every', 'all'), ('check-every', '1.5d'),
    ('keep-history', 'never'), ('keep-history', '7 months'), ('keep-history', '10001d'),
    ('collect-every', ''), ('collect-every', '\N{ARABIC-INDIC DIGIT SEVEN}d')])
def test_a_bad_value_is_refused_with_a_good_one(name: str, text: str,
                                                capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        neoctl.parser().parse_args(['set', name, text])
    assert 'such as ' + POLICIES[name].example in capsys.readouterr().err


def test_the_primary_validates_too() -> None:
    desk = Desk()
    assert 'no such policy' in desk.refusal(SetPolicy('replicas', 1))
    assert 'such as 15min' in desk.refusal(SetPolicy('rebuild-after', 0))
    assert 'such as 7d' in desk.refusal(SetPolicy('keep-history', LONGEST + 1))
    assert desk.table.policies == NO_POLICIES


def test_only_a_new_cluster_gets_the_defaults() -> None:
    assert Desk(policies=NEW_CLUSTER).table.policies == NEW_CLUSTER
    assert Desk().table.policies == NO_POLICIES


def test_settings_and_notes_survive_a_restart_of_everything() -> None:
    sim = Simulation(storages=2, replicas=1).start()
    ctl = Neoctl(sim)
    assert ctl.ask(SetPolicy('rebuild-after', 90)).message == (
        'rebuild-after is 90 seconds; it was never')
    sim.primary().notes.put(CHECKPOINT, Checkpoint((1, 2)))
    sim.run_for(2)
    sim.kill('S2')
    sim.run_for(2)
    sim.primary().notes.put(CHECKPOINT, Checkpoint((3,)))      # S2 keeps the older version
    sim.run_for(2)
    sim.kill('M1', 'S1')
    sim.restart('M1', 'S2', 'S1')
    assert sim.run_for(30, sim.running)
    sim.run_for(5)
    assert sim.primary().notes.first(CHECKPOINT) == Checkpoint((3,))
    found = summary.policies(ctl.ask(DescribeCluster()))
    assert [it['value'] for it in found.values()] == ['90s', 'never', 'all', 'never']
    sim.close()
