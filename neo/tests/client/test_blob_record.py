"""What is stored of a blob: its chunks are found again, and anything else is BrokenData."""
from typing import Any

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from ...client.blobs import record as blob_record
from ...client.blobs.record import FORMAT, chunks_of, parse, wrap
from ...client.encoding.compression import decompress
from ...client.exception import BrokenData, NEOStorageError
from ...protocol.limits import BLOB_CHUNKS
from ...protocol.types import CHUNKS, Encoding, Record

ANYTHING = st.recursive(
    st.none() | st.booleans() | st.integers(-1, 1 << 63) | st.binary(max_size=9)
    | st.text(max_size=9) | st.floats(),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=2), inner,
                                                                max_size=2), max_leaves=8)
OIDS = [CHUNKS + number for number in (5, 6, 7, 1, 9, 10)]


def stored() -> bytes:
    record = Record(1, 0, None, Encoding.PLAIN, bytes(16), b'pickle', None)
    data: bytes = wrap(record, 60, 10, OIDS).data
    return data


def check(data: bytes) -> None:
    try:
        blob = parse(data)
        decompress(Encoding.BLOB, data)
    except BrokenData as error:
        assert str(error)
    else:
        assert blob.size >= 0 and isinstance(blob.data, bytes)
        assert sum([count for _, count in blob.runs]) <= BLOB_CHUNKS
        assert all(first >= CHUNKS for first, _ in blob.runs)


def test_the_chunks_of_a_blob() -> None:
    assert list(chunks_of(stored())) == OIDS
    assert decompress(Encoding.BLOB, stored()) == b'pickle'


@given(st.binary(max_size=60))
def test_any_bytes(data: bytes) -> None:
    check(data)


@pytest.mark.release
@given(ANYTHING)
def test_any_value(value: Any) -> None:
    check(msgpack.packb(value))


@pytest.mark.long
@given(st.integers(0, 4), ANYTHING)
def test_any_field(place: int, value: Any) -> None:
    fields = msgpack.unpackb(stored())
    assert fields[0] == FORMAT
    fields[place + 1] = value
    check(msgpack.packb(fields))


@given(st.integers(0), st.integers(0, 255))
def test_any_byte(place: int, byte: int) -> None:
    data = bytearray(stored())
    data[place % len(data)] = byte
    check(bytes(data))


def test_who_packs_has_all_chunks_in_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(BrokenData):
        parse(msgpack.packb((FORMAT, 1 << 62, 1, [[CHUNKS, 1 << 61]], Encoding.PLAIN, b'')))
    monkeypatch.setattr(blob_record, 'BLOB_CHUNKS', len(OIDS))
    assert list(chunks_of(stored())) == OIDS
    monkeypatch.setattr(blob_record, 'BLOB_CHUNKS', len(OIDS) - 1)
    with pytest.raises(NEOStorageError, match='60 bytes cannot be stored: the limit is 50'):
        stored()


def test_a_blob_in_a_blob_in_a_blob() -> None:
    data = stored()
    for _ in range(2000):
        data = msgpack.packb((FORMAT, 0, 10, [], Encoding.BLOB, data))
    with pytest.raises(BrokenData):
        decompress(Encoding.BLOB, data)
