"""Answers that are compressed for a slow line."""
import zlib

import pytest
from neo.protocol.codec import deflated, inflated

from neo.protocol.errors import ProtocolError
from neo.protocol.packets import ListRecords
from neo.protocol.types import StoredRecord
from neo.protocol.versions import PRESENT

ANSWER = ListRecords.Answer((StoredRecord(1, 2, 0, bytes(16), b'again ' * 10_000, None),), None)


def test_it_is_smaller_and_the_same() -> None:
    parts = deflated(ANSWER, PRESENT)
    assert sum(map(len, parts)) < 1000 and inflated(parts, PRESENT) == ANSWER


@pytest.mark.parametrize('data', [b'', b'no zlib', deflated(ANSWER, PRESENT)[0][:-5],
                                  zlib.compress(b'xyz')])
def test_what_is_no_answer(data: bytes) -> None:
    with pytest.raises(ProtocolError):
        inflated([data], PRESENT)
