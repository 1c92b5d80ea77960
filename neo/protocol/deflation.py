"""A compressed answer nested in another, for slow links."""
import zlib
from collections.abc import Sequence
from typing import Any

from . import codec
from .errors import ProtocolError
from .limits import MAX_DEFLATED, MAX_FRAME, MAX_OBJECT


def deflated(answer: Any) -> list[bytes]:
    """Compress the answer into parts that fit in a field."""
    frame = codec.encode(answer, 1)[codec.HEADER_SIZE:]
    data = zlib.compress(frame, 1 if len(frame) <= MAX_DEFLATED else 0)
    return [data[start:start + MAX_OBJECT] for start in range(0, len(data), MAX_OBJECT)]


def inflated(parts: Sequence[bytes]) -> Any:
    """Decompress and validate an answer.  Raise ProtocolError if it is invalid."""
    reader = zlib.decompressobj()
    try:
        frame = reader.decompress(b''.join(parts), MAX_FRAME)
    except zlib.error as error:
        raise ProtocolError('a compressed answer is corrupt: %s' % error) from None
    if not reader.eof:
        raise ProtocolError('a compressed answer is incomplete, or too long')
    return codec.decode(frame)[0]
