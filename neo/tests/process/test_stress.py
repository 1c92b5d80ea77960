"""Three machines under kill -9, SIGSTOP and restarts, with clients that move money; tools/stress
does it for longer."""
import pytest

from .forced_stress import ForcedStress
from .pack_stress import PackStress
from .stress import Stress
from .unattended_stress import UnattendedStress

# The time for all; each is a cluster of its own, as a database without any past finds other bugs.
SECONDS = 40


@pytest.mark.parametrize('seed', [1, 2])
def test_machines_are_lost(seed):
    with Stress(seed, print) as stress:
        stress.run(stress.during(SECONDS / 2))
        assert stress.faults


def test_packs_change_nothing_that_is_reached():
    with PackStress(1, print, masters=1, storages=2, replicas=1) as stress:
        stress.run(10)
        assert stress.counts['packs'] and stress.counts['checked'] > 1


def test_a_forced_start_loses_nothing_that_has_a_copy():
    with ForcedStress(2, print, masters=3, storages=3, replicas=1) as stress:
        stress.run(1)
        assert stress.losses


def test_policies_restore_the_redundancy_without_a_command():
    with UnattendedStress(1, print, period=1) as stress:
        stress.run_faults([stress.rot, stress.lost_disk])
        assert stress.counts['repaired records'] and stress.counts['replacements'] == 1
