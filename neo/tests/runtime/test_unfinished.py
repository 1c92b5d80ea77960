"""Whose frames do not end."""
from neo.protocol.limits import INPUT_TOTAL
from neo.runtime.network.partial_frames import Unfinished


def test_who_has_kept_most_for_the_longest() -> None:
    unfinished, half = Unfinished(), INPUT_TOTAL // 2
    unfinished.has('slow', half, False, 1.0)
    unfinished.has('small', 10, False, 0.0)
    unfinished.has('busy', 100, False, 0.0)
    assert unfinished.worst(50.0) is None
    unfinished.has('large', half, False, 49.0)
    assert unfinished.worst(50.0) == 'slow'
    unfinished.has('slow', half, True, 50.0)        # another frame by now
    assert unfinished.worst(51.0) == 'large'
    unfinished.has('large', 0, True, 51.0)
    assert unfinished.worst(51.0) is None and len(unfinished) == 3
    for connection in 'slow', 'small', 'busy', 'large':
        unfinished.forget(connection)
    assert not unfinished and unfinished.worst(99.0) is None
