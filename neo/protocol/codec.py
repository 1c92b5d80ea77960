"""Packets to bytes and back.

A connection starts, each way, with a preamble: magic and the range of versions its sender speaks.
Then frames follow: a length of 4 bytes, and so many bytes of msgpack; one of no bytes says only
that its sender is there.  Nothing is taken on trust:
a length is checked before any memory is taken, what arrays announce before they are made, types
before a node sees them.
"""
import zlib
from collections.abc import Sequence
from struct import Struct
from typing import Any

import msgpack

from . import limits, long_frames, packets      # noqa: F401 (declares the packets)
from .declare import BY_CODE, announced
from .errors import ProtocolError, TooLarge
from .versions import MAGIC, OLDEST, PREAMBLE_SIZE, PRESENT, VERSIONS, agree, foreign

_length = Struct('>I')
HEADER_SIZE = _length.size
ALIVE = _length.pack(0)
ROOM = 256 * 1024               # bytes; who packs more keeps the memory that it has taken

# Room is made once, and not for each packet.  Finalizers and other threads may come in between
# (msgpack iterates over named tuples, and that may start the garbage collector), and signal
# handlers where it is not compiled: so these are packers that nobody is using.
_packers = []


def encode(packet, request_id=0, version=PRESENT):
    """One frame with its header, for who speaks that version (None: that is not known yet); raises
    TooLarge."""
    shorten = None if version == PRESENT else packet.older_values.get(version or OLDEST)
    if shorten is None:
        frame = packet.frame(request_id)
    else:
        frame = packet.code, request_id, *shorten(packet)
    try:
        packer = _packers.pop()
    except IndexError:
        packer = msgpack.Packer(autoreset=False)
    try:
        packer.pack(frame)
    except ValueError:          # above 4 GiB
        raise TooLarge('%s is above the limit of %d bytes'
                       % (type(packet).__name__, limits.MAX_FRAME))
    # No copy in between: glibc would give the two back to the system, and fault them in again.
    body = packer.getbuffer()
    size = len(body)
    if size > limits.MAX_FRAME:
        raise TooLarge('%s of %d bytes is above the limit of %d'
                       % (type(packet).__name__, size, limits.MAX_FRAME))
    encoded = _length.pack(size) + body
    body.release()
    if size <= ROOM:
        packer.reset()
        _packers.append(packer)
    return encoded


def decode(body, known=True, version=PRESENT):
    """`(packet, request id)` of one frame without its header; raises ProtocolError.

    A sender that is not `known` can't make it take more than some 100 KiB."""
    try:
        first, code = body[0], body[1]
        if code > 0x7f:
            code = body[2] if code == 0xcc else _code_at(body, 1)
    except IndexError:
        raise ProtocolError('not a packet: %d bytes' % len(body))
    cls = BY_CODE.get(code)
    if cls is None or not 0x92 <= first <= 0x9f:
        cls = _of_many_fields(body, code)
    if len(body) > cls.plain or not known:
        _check_sizes(cls, body, known)
    try:
        frame = msgpack.unpackb(
            body, use_list=False, max_array_len=cls.longest, max_map_len=0, max_ext_len=0)
    except Exception as e:      # msgpack raises several kinds: all of them mean bad bytes
        raise ProtocolError('not a packet: %s' % _brief(e))
    if version != PRESENT and version in cls.from_older:
        try:
            frame = cls.from_older[version](frame)
        except (TypeError, ValueError):
            raise ProtocolError('%s with invalid fields' % cls.__name__)
    request_id = frame[1]
    is_number = type(request_id) is int and 0 <= request_id < 1 << 63
    packet = cls.from_frame(frame) if is_number else None
    if packet is None:
        raise ProtocolError('%s with invalid fields' % cls.__name__)
    return packet, request_id


def _code_at(body, place):
    """Return the integer of up to 16 bits that begins here, or None if there is something else."""
    first = body[place]
    if first <= 0x7f:
        return first
    size = {0xcc: 1, 0xcd: 2}.get(first)
    return size and int.from_bytes(body[place + 1:place + 1 + size], 'big')


def _of_many_fields(body, code):
    """The class of a packet whose array has more than 15 items, and so a longer header."""
    cls = None
    if len(body) > 4 and body[:2] == b'\xdc\0' and body[2] > 15:
        code = _code_at(body, 3)
        cls = BY_CODE.get(code)
    if cls is None:
        raise ProtocolError('unknown packet %s' % code)
    return cls


def _check_sizes(cls, body, known):
    """Is it no longer than such a packet can be, and do all arrays have the items that they
    announce?  Nothing is made of them.

    msgpack makes room for an array before it has seen its items, and arrays may be nested: some
    KiB could announce gigabytes."""
    size = len(body)
    if size > cls.largest:
        raise ProtocolError('%s of %d bytes' % (cls.__name__, size))
    if size > limits.FEW_VALUES:
        long_frames.check(body)
        return
    if announced(size, cls.longest) <= (limits.UNPACK_SPARE if known else
                                        limits.UNPACK_SPARE_UNIDENTIFIED):
        return
    unpacker = msgpack.Unpacker(None, max_buffer_size=size, read_size=size)
    unpacker.feed(body)
    try:
        unpacker.skip()
    except Exception as e:
        raise ProtocolError('not a packet: %s' % _brief(e))


def _brief(error):
    return (str(error) or type(error).__name__)[:200]


class Decoder:
    """Cuts a stream of bytes into packets.

    `feed` takes what was received; iterate `packets()` after it.  `limit` is the longest frame
    accepted; `trust` raises it, once the peer has said who it is.
    """

    def __init__(self, versions=VERSIONS, limit=limits.MAX_FRAME_UNIDENTIFIED):
        self.version = None         # agreed, once the peer's preamble has come
        self.known = False
        self.limit = limit
        self._versions = versions
        self._buffer = bytearray()
        self._start = 0             # of what is not consumed yet

    def trust(self, limit):
        self.limit = max(self.limit, limit)
        self.known = True

    @property
    def unfinished(self):
        """Bytes that have come and are in no packet yet."""
        return len(self._buffer) - self._start

    @property
    def missing(self):
        """Bytes that the next frame still lacks, as far as its header has come."""
        if self.version is None or self.unfinished < HEADER_SIZE:
            return 0
        length, = _length.unpack_from(self._buffer, self._start)
        return max(0, HEADER_SIZE + length - self.unfinished)

    def feed(self, data):
        if self._start:
            del self._buffer[:self._start]
            self._start = 0
        self._buffer += data

    def alone(self, data):
        """`(packet, request id)` if `data` (a memoryview) is one frame, whole, and nothing is left
        of what came before; None: `feed` it, so that `packets` looks at it."""
        size = len(data) - HEADER_SIZE
        if self._buffer or self.version is None or not 0 < size <= self.limit or (
                _length.unpack_from(data)[0] != size):
            return None
        try:
            return decode(data[HEADER_SIZE:], self.known, self.version)
        except ProtocolError:
            return None

    def packets(self, most=-1):
        """Yield `(packet, request id)`, so many at most; raises ProtocolError on the first bad one.
        """
        buffer = self._buffer
        if self.version is None:
            if len(buffer) < PREAMBLE_SIZE:
                if not MAGIC.startswith(bytes(buffer[:len(MAGIC)])):
                    raise foreign(bytes(buffer[:len(MAGIC)]))
                return
            self.version = agree(bytes(buffer[:PREAMBLE_SIZE]), self._versions)
            self._start = PREAMBLE_SIZE
        while most and len(buffer) - self._start >= HEADER_SIZE:
            length, = _length.unpack_from(buffer, self._start)
            if not length:
                self._start += HEADER_SIZE
                continue
            most -= 1
            if length > self.limit:
                raise ProtocolError('a frame of %d bytes, above the limit of %d'
                                    % (length, self.limit))
            begin = self._start + HEADER_SIZE
            end = begin + length
            if len(buffer) < end:
                break
            with memoryview(buffer) as view, view[begin:end] as body:
                decoded = decode(body, self.known, self.version)
            self._start = end
            yield decoded
        if self._start == len(buffer):
            # An idle connection does not keep the memory of the largest frame it has seen.
            buffer.clear()
            self._start = 0


def deflated(answer: Any, version: int) -> list[bytes]:
    """Compress the answer, for a slow link, into parts that fit in a field of another one."""
    frame = encode(answer, 1, version)[HEADER_SIZE:]
    data = zlib.compress(frame, 1 if len(frame) <= limits.MAX_DEFLATED else 0)
    return [data[start:start + limits.MAX_OBJECT]
            for start in range(0, len(data), limits.MAX_OBJECT)]


def inflated(parts: Sequence[bytes], version: int) -> Any:
    """Decompress and validate an answer.  Raise ProtocolError if it is invalid."""
    reader = zlib.decompressobj()
    try:
        frame = reader.decompress(b''.join(parts), limits.MAX_FRAME)
    except zlib.error as error:
        raise ProtocolError('a compressed answer is corrupt: %s' % error) from None
    if not reader.eof:
        raise ProtocolError('a compressed answer is incomplete, or too long')
    return decode(frame, version=version)[0]
