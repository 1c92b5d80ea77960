"""Compression of records, in the client only: storages keep the bytes as they come."""
import zlib
from collections.abc import Callable

from ...cluster.records import zstd
from ...protocol.limits import COMPRESS_ABOVE, MAX_OBJECT
from ...protocol.types import Encoding
from ..blobs import record as blob_record
from ..exception import BrokenData

Compressor = Callable[[bytes], tuple[int, bytes]]


def uncompressed(data: bytes) -> tuple[int, bytes]:
    return Encoding.PLAIN, data


def parse(setting):
    """`(Encoding, level)` of a setting as users write it: a boolean, 'zlib', 'zlib=6', 'zstd',
    'zstd=3'; ValueError if it is none of these."""
    if isinstance(setting, str):
        text = setting.strip().lower()
        if text in ('yes', 'true', 'on', '1'):
            setting = True
        elif text in ('', 'no', 'false', 'off', '0', 'none'):
            setting = False
        else:
            return _parse_name(text)
    return (Encoding.ZLIB, 6) if setting else (Encoding.PLAIN, 0)


def _parse_name(text):
    name, given, level = text.partition('=')
    if name == 'zlib':
        kind, usual, levels = Encoding.ZLIB, '6', range(1, 10)
    elif name == 'zstd':
        kind, usual, levels = Encoding.ZSTD, '3', range(1, 23)
    else:
        raise ValueError('compress must be a boolean, zlib[=LEVEL] or zstd[=LEVEL], not %r'
                         % text)
    level = level if given else usual
    if not level.isdecimal() or int(level) not in levels:
        raise ValueError('the level of %s must be from %d to %d, not %r' % (
            name, levels[0], levels[-1], level))
    return kind, int(level)


def setting(text):
    """The datatype of ZConfig: the setting as it is, once it is known to be valid."""
    parse(text)
    return text


def compressor(setting):
    """A function from data to `(Encoding, data)`; it leaves alone what does not get smaller."""
    kind, level = parse(setting)
    if kind == Encoding.PLAIN:
        return uncompressed
    function = zlib.compress if kind == Encoding.ZLIB else zstd.compress

    def compress(data):
        if len(data) > COMPRESS_ABOVE:
            compressed = function(data, level)
            if len(compressed) < len(data):
                return kind, compressed
        return Encoding.PLAIN, data
    return compress


def unzip(data, limit=MAX_OBJECT):
    """Decompress up to `limit` bytes: a few bytes could become gigabytes."""
    reader = zlib.decompressobj()
    result = reader.decompress(data, limit)
    if not reader.eof:
        raise ValueError('it is truncated, or larger than %d bytes' % limit)
    return result


def decompress(kind, data):
    """The data as the application knows them."""
    if kind == Encoding.PLAIN:
        return data
    if kind == Encoding.BLOB:
        blob = blob_record.parse(data)
        return decompress(blob.encoding, blob.data)
    try:
        return unzip(data) if kind == Encoding.ZLIB else zstd.decompress(data)
    except Exception as error:
        raise BrokenData('the data cannot be decompressed: %s' % error)
