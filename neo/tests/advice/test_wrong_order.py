"""Steps of the manual in the wrong order, or on the wrong site."""
# ruff: noqa: F811
from ..simulation.test_following import write
from .sites import Pair, apart, pair  # noqa: F401


def test_pack_gc_on_the_standby(pair: Pair) -> None:
    assert 'does not change cluster' in pair.lyon('set', 'pack-gc', 'false')
    assert 'does not change cluster' not in pair.paris('set', 'pack-gc', 'false')


def test_standby_on_the_active_site_while_the_new_one_has_data(apart: Pair) -> None:
    write(apart.b)
    before_truncation = apart.paris.refused('standby').partition('truncate')[0]
    assert 'If this one has the data to keep' in before_truncation
