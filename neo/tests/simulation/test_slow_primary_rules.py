"""What a slow primary makes sure of before it hands over (docs/design/slow-machines.md)."""
import pytest

from neo.cluster.notes.declared import SLOW_PRIMARIES

from .sick_sites import Site


def test_no_handover_begins_until_a_storage_has_the_note() -> None:
    site = Site().start(is_loaded=False)
    sim, notes = site.sim, site.sim.primary().notes
    site.sickness.stutter('M1', .5)
    assert sim.run_for(60, lambda: notes.read(SLOW_PRIMARIES))
    for name in sim.storage_names:
        sim.freeze(name)
    sim.run_for(2)
    assert not site.logged('handing over')
    for name in sim.storage_names:
        sim.thaw(name)
    assert sim.run_for(10, lambda: site.logged('handing over'))


@pytest.mark.parametrize('third_is_late', [False, True])
def test_a_successor_needs_prompt_answers_from_a_third_machine(third_is_late: bool) -> None:
    site = Site().start(is_loaded=False)
    site.sim.world.network.detours.append(
        lambda source, target: .5 * (source[1:] != target[1:]
                                     and (third_is_late or '1' in (source[1:], target[1:]))))
    site.sim.run_for(30)
    assert 'M1: slow on m1' in site.check()
    assert bool(site.logged('handing over')) != third_is_late
