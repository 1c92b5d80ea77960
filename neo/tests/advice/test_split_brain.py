"""A pair of sites in which only the standby watches the other one."""
# ruff: noqa: F811
from neo.cluster.monitoring import health

from ..simulation.test_following import described
from .sites import Pair, apart, pair  # noqa: F401


def test_a_warning_comes_first_and_a_split_brain_is_critical(pair: Pair) -> None:
    pair.cut_line(only=pair.a)
    pair.run_for(15)
    status, why = health.check(described(pair.b))
    assert status == health.WARNING and 'would not notice a takeover' in why
    pair.lyon('takeover')
    assert 'would not notice' not in pair.lyon.problems()
    pair.run_for(7)
    status, why = health.check(described(pair.b))
    assert status == health.CRITICAL and 'both sites accept writes' in why
    assert not health.is_stalled(described(pair.b))     # /ready keeps the new site in service
    pair.heal()
    pair.run_for(15)
    pair.check(pair.b)


def test_the_last_report_of_a_lost_site_is_no_split_brain(pair: Pair) -> None:
    pair.run_for(10)
    pair.lose(pair.a)
    pair.lyon('takeover')
    for _ in range(8):
        assert health.check(described(pair.b))[0] != health.CRITICAL
        pair.run_for(1)
