"""`resolve` against random lives of a site.  A failure prints the seed and the life."""
from collections import Counter

import pytest

from . import lives
from .properties import live

EVENTS = {'commit', 'idle night', 'backup', 'full backup', 'pack', 'expiry', 'consolidation',
          'truncation', 'rollback', 'append', 'erasure', 'abandoned restore', 'restore by hand',
          'undoing', 'lost disk', 'deletion', 'old cluster', 'snapshot rollback', 'clone',
          'decision', 'standby', 'replication', 'truncation upstream', 'drill', 'commit in drill',
          'takeover', 'switchover', 'forced start', 'migration', 'wrong clock', 'other release'}
RESULTS = {'Point', 'Offer', 'Fork', 'undecided', 'unknown', 'missing'}
EXCUSES = {lives.UNSEEN_ROLLBACK, lives.NEVER_ARRIVED, lives.PROMOTION_BY_2_7,
           lives.FORCED_START_WITH_2_7, lives.RESTORE_BY_2_7, lives.RETURN_TO_SIDE,
           lives.UNSEEN_CLONE}


def examine(seeds: range) -> None:
    reached: Counter[str] = Counter()
    for seed in seeds:
        reached.update(live(seed))
    assert not (EVENTS | RESULTS) - reached.keys()
    assert sum(reached[excuse] for excuse in EXCUSES) < reached['Point'] / 50


def test_some_lives() -> None:
    examine(range(200))


@pytest.mark.release
def test_many_lives() -> None:
    examine(range(200, 500))


@pytest.mark.release
@pytest.mark.timeout(1200)
@pytest.mark.parametrize('first', range(500, 20000, 2000))
def test_very_many_lives(first: int) -> None:
    examine(range(first, first + 2000))
