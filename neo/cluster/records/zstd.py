"""Optional zstd support: built into Python 3.14 and later, a separate package before that."""
from importlib import import_module
from typing import Any

from ...protocol.limits import MAX_OBJECT


def _module(name: str) -> Any:
    try:
        return import_module(name)
    except ImportError:
        return None


_new: Any = _module('compression.zstd')
_old: Any = None if _new else _module('zstandard')
IS_THERE = bool(_new or _old)


def compress(data: bytes, level: int) -> bytes:
    if _new:
        return _new.compress(data, level)
    return _old.ZstdCompressor(level=level).compress(data)


def decompress(data: bytes) -> bytes:
    if _new:
        reader = _new.ZstdDecompressor()
        result = reader.decompress(data, MAX_OBJECT)
        if not reader.eof:
            raise ValueError('the data is incomplete, or exceeds %d bytes' % MAX_OBJECT)
        return result
    # max_output_size only applies to frames that do not declare their size.
    if _old.frame_content_size(data) > MAX_OBJECT:
        raise ValueError('the data exceeds %d bytes' % MAX_OBJECT)
    return _old.ZstdDecompressor().decompress(data, max_output_size=MAX_OBJECT)


def beginning(data: bytes, size: int) -> bytes:
    """Decompress at most `size` bytes."""
    if _new:
        return _new.ZstdDecompressor().decompress(data, size)
    return _old.ZstdDecompressor().stream_reader(data).read(size)
