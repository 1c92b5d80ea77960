"""What a first retry reserves, at the limits of each rule."""
import pytest

from ...client.commit.reserving import for_first_retry

PAGES = [-1, -2]


@pytest.mark.parametrize('nodes, conflicts, seconds, waited, reserved', [
    # a crowded edit
    (100, [0, 1, 2, 3, 4], 0.5, 0, [*PAGES, *range(100)]),
    (99, [0, 1, 2, 3, 4], 0.5, 0, []),
    (100, [0, 1, 2, 3], 0.5, 0, []),
    (100, [0, 1, 2, 3, 4], 0.6, 0, []),
    # a request that loses on a page, and a long job that loses on two
    (0, [-1], 0.1, 0, []),
    (3, PAGES, 7.0, 0, []),
    # after a wait for a lease
    (3, [1], 0.25, 0.8, [*PAGES, 1]),
    (3, [1], 0.25, 0.75, []),
])
def test_what_it_reserves(nodes, conflicts, seconds, waited, reserved):
    candidates = frozenset([*PAGES, *range(nodes)])
    found = for_first_retry(candidates, frozenset(PAGES), frozenset(conflicts), seconds, waited)
    assert found == set(reserved)
