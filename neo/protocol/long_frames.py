"""Estimates the memory that a long frame needs, without decoding it.

msgpack builds every value before any type is checked: 40 bytes for a one-byte number, 70 for an
empty map.  A frame of 256 MiB could therefore exhaust a machine's memory.
"""
import re

from . import limits
from .errors import ProtocolError

# Long frames are mostly runs of ids; this many are skipped in one step.
RUN = 256
NUMBERS = re.compile(rb'(?:\xce....|\xcd..|\xcf.{8}|\xcc.|[\0-\x7f]){%d}' % RUN, re.DOTALL)
# How many bytes follow a value's first byte: for None, booleans and numbers …
PLAIN = {**dict.fromkeys([*range(0x80), 0xc0, 0xc2, 0xc3], 0),
         0xcc: 1, 0xcd: 2, 0xce: 4, 0xcf: 8, 0xcb: 8}
# … and for length prefixes.  No packet has other kinds of values.
BYTES = {0xc4: 1, 0xc5: 2, 0xc6: 4}
TEXTS = {**dict.fromkeys(range(0xa0, 0xc0), 0), 0xd9: 1, 0xda: 2, 0xdb: 4}
ARRAYS = {**dict.fromkeys(range(0x90, 0xa0), 0), 0xdc: 2, 0xdd: 4}
SIZED = BYTES | TEXTS | ARRAYS
WIDEST = 4              # bytes per character of a string in memory, in the worst case


def check(body: bytes | memoryview) -> None:
    """Raise ProtocolError if the frame is too large, or an array lacks announced items."""
    place, wanted, room = 0, 1, limits.MAX_VALUES * limits.VALUE_SIZE
    while wanted and room >= 0:
        if place >= len(body):
            raise ProtocolError('not a packet: it ends too early')
        first = body[place]
        place, wanted, room = place + 1, wanted - 1, room - limits.SINGLE_VALUE_SIZE
        if first in PLAIN:
            place += PLAIN[first]
            continue
        if first not in SIZED:
            raise ProtocolError('not a packet: a value of type %#x' % first)
        end = place + SIZED[first]
        length = int.from_bytes(body[place:end], 'big') if end > place else (
            first & (0x1f if first in TEXTS else 0x0f))
        place = end
        if first in ARRAYS:
            while length >= RUN and room >= 0 and (run := NUMBERS.match(body, place)):
                place, length, room = run.end(), length - RUN, room - RUN * limits.VALUE_SIZE
            wanted += length
        else:
            place += length
            room -= length * WIDEST if first in TEXTS else length
    if room < 0:
        raise ProtocolError('more than %d values, or their equivalent in memory'
                            % limits.MAX_VALUES)
    if place > len(body):
        raise ProtocolError('not a packet: it ends too early')
