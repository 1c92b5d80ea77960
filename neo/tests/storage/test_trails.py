"""A storage's memory of what clients have loaded after an object."""
import random
from array import array
from collections.abc import Iterable

from ...protocol.limits import TRAIL
from ...storage.trails import Trails


def leave(trails: Trails, oids: Iterable[int]) -> None:
    trails.remember(array('q', oids).tobytes(), lambda oid: oid != 7)


def after(trails: Trails, oid: int) -> list[int]:
    return array('q', trails.after(oid)).tolist()


def test_the_rest_of_the_latest_trail_is_returned() -> None:
    trails = Trails(bytearray(24_000))
    assert after(trails, 0) == []
    leave(trails, [0, 5, 7, 3, 9])
    assert [after(trails, oid) for oid in (0, 3, 9, 4)] == [[5, 7, 3, 9], [9], [], []]
    assert after(trails, 7) == []       # another storage serves it
    leave(trails, [9, 3, 1])
    assert (after(trails, 3), after(trails, 5)) == ([1], [7, 3, 9])


def test_the_longest_trail_is_whole() -> None:
    trails = Trails(bytearray(24_000))
    leave(trails, range(100, 100 + TRAIL))
    assert after(trails, 100) == list(range(101, 100 + TRAIL))


def test_readers_share_their_trails() -> None:
    memory = bytearray(24_000)
    leave(Trails(memory), [1, 2])
    leave(Trails(memory), [3, 4])
    assert (after(Trails(memory), 1), after(Trails(memory), 3)) == ([2], [4])


def test_new_trails_overwrite_the_oldest() -> None:
    trails = Trails(bytearray(24_000))
    for first in range(100, 20_000, 100):
        leave(trails, range(first, first + 100))
        assert after(trails, first + 97) == [first + 98, first + 99]
    assert after(trails, 100) == []


def test_any_bytes_are_a_trail() -> None:
    trails, rnd = Trails(bytearray(24_000)), random.Random(1)
    for _ in range(500):
        trail = rnd.randbytes(rnd.randrange(8 * TRAIL + 1))
        trails.remember(trail, lambda oid: True)
        assert len(trails.after(int.from_bytes(trail[:8], 'little') % 2 ** 63)) < 8 * TRAIL
