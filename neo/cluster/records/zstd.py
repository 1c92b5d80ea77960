"""zstd for records and backups.  Each call has its own context, so any thread may call."""
import zstandard

from ...protocol.limits import MAX_OBJECT


def compress(data: bytes, level: int, with_checksum: bool = False) -> bytes:
    return zstandard.ZstdCompressor(level=level, write_checksum=with_checksum).compress(data)


def decompress(data: bytes | memoryview, limit: int = MAX_OBJECT) -> bytes:
    """Raise ValueError if the data is corrupt, or expands to more than `limit` bytes."""
    try:
        # max_output_size only applies to frames that do not declare their size.
        if zstandard.frame_content_size(data) > limit:
            raise ValueError('the data exceeds %d bytes' % limit)
        return zstandard.ZstdDecompressor().decompress(data, max_output_size=limit)
    except zstandard.ZstdError as error:
        raise ValueError(str(error)) from None


def beginning(data: bytes, size: int) -> bytes:
    """Decompress at most `size` bytes."""
    return zstandard.ZstdDecompressor().stream_reader(data).read(size)
