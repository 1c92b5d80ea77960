"""The rule about who writes a backup, against the truth of random lives."""
import os

import pytest

from .writer_lives import Life

STEPS = 60
ROWS = {'continues', 'snapshot', 'lacks commits', 'copy', 'emptied'}
MORE = int(os.environ.get('NEO_WRITER_SEEDS', 1000))


@pytest.mark.parametrize('seeds', [range(100), pytest.param(range(100, MORE),
                                                            marks=pytest.mark.release)])
def test_each_cluster_does_what_the_table_says(seeds):
    met = set()
    for seed in seeds:
        life = Life(seed)
        life.story.append('seed %d' % seed)
        life.live(STEPS)
        met |= life.met
    assert met == ROWS
