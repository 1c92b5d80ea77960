"""A restore and the storages compute the same digests, perhaps with different releases."""
from neo.cluster.records.digests import MODULUS, of_records

FIRST = 1, 5, 0, bytes(16), b'data', None
SECOND = 2, 5, 0, bytes(16), None, 3


def test_blake2b_gives_the_digest_of_the_previous_release() -> None:
    assert of_records([FIRST, SECOND], uses_xxh3=False) == 0xb48feb6828839943444887f0fc0dffd3


def test_xxh3_adds_up_and_covers_each_field() -> None:
    def digest(*records: tuple[object, ...]) -> int:
        return of_records(records, uses_xxh3=True)
    assert digest(SECOND, FIRST) == (digest(FIRST) + digest(SECOND)) % MODULUS
    for place, value in enumerate([2, 6, 1, b'x' * 16, None, 4]):
        assert digest((*FIRST[:place], value, *FIRST[place + 1:])) != digest(FIRST)
