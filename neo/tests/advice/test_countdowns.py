"""Which commands count down when they have neither -y nor a terminal."""
# ruff: noqa: F811
import io

import pytest

from neo.cli import confirmation
from neo.protocol.packets import AdoptPolicies, DescribeCluster
from neo.scripts.neoctl import execute

from ..master.conversation import write_all
from ..master.test_finalize import DAY, settled
from ..simulation.test_following import write
from .following import Neoctl, Stepped, _Admins
from .sites import Pair, apart, pair  # noqa: F401
from .written import Written

COUNTING = 'Continuing in'


class ClosingPipe(io.StringIO):
    """An SSH connection that its operator closes on seeing a countdown."""
    has_failed = False

    def write(self, text: str) -> int:
        if COUNTING in self.getvalue() and not self.has_failed:
            self.has_failed = True
            raise BrokenPipeError
        return super().write(text)


def check_counts_down(neoctl: Neoctl, *words: str) -> None:
    """Check that neither -n nor a cancelled countdown changes anything."""
    before = neoctl.ask(DescribeCluster())
    check_runs_at_once(neoctl, *words, '-n')
    status, said = neoctl.run(*words, terminal=ClosingPipe())
    assert status != 0 and COUNTING in said, said
    assert 'Cluster %s: ' % before.cluster in said
    neoctl.wait(1)
    after = neoctl.ask(DescribeCluster())
    assert (after.state, after.table) == (before.state, before.table)


def check_runs_at_once(neoctl: Neoctl, *words: str) -> None:
    status, said = neoctl.run(*words, terminal=ClosingPipe())
    assert status == 0 and COUNTING not in said, said


def test_giving_up_nodes_that_are_down() -> None:
    site = Written(3, 2)
    site.sim.kill('S3')
    site.sim.run_for(10)
    check_counts_down(site.neoctl, 'drop', 'S3')
    site.sim.kill(*site.sim.master_names, 'S1', 'S2')
    site.sim.restart('S1', 'M1')
    site.sim.run_for(10)
    check_counts_down(site.neoctl, 'start', '--force')


@pytest.mark.parametrize('command', ['finalize', 'resume'])
def test_a_restored_cluster(command: str) -> None:
    desk = settled()
    desk.talk.client().say(AdoptPolicies(desk.table.policies._replace(keep_history=7 * DAY)))
    write_all(*desk.storages)
    check_counts_down(Stepped(desk.talk, desk.storages), command)


def test_a_drill_counts_down_only_at_its_end(pair: Pair) -> None:
    check_runs_at_once(pair.lyon, 'drill')
    write(pair.b, 1)
    check_counts_down(pair.lyon, 'drill', '--end')


def test_a_takeover_is_not_delayed_but_the_loss_of_its_lag_is(pair: Pair) -> None:
    pair.cut_line()
    write(pair.a, 1)
    check_runs_at_once(pair.lyon, 'takeover')
    pair.heal()
    pair.run_for(10)
    check_counts_down(pair.paris, 'standby')
    check_counts_down(pair.paris, 'set', 'cluster', 'STARTING_BACKUP')


def test_the_countdown_postpones_the_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(confirmation, 'COUNTDOWN', 1)
    desk = settled()
    admins = _Admins(Stepped(desk.talk, desk.storages), 60)
    deadline = admins.until
    assert execute(['finalize'], lambda *_: admins) == 0
    assert deadline and admins.until and admins.until >= deadline + 1
