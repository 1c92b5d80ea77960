"""A copy keeps its blob caches in the temporary directory, which is small in many containers."""
import errno
import os
import shutil
from tempfile import gettempdir

LARGEST_CACHE = 1 << 30         # bytes
# Both sides have a cache, and those of other storages overshoot until their cleaner has run.
CACHE_SHARE = .2                # of the free space
FULL = errno.ENOSPC, errno.EDQUOT


def blob_cache_size() -> int:
    """Return the bytes for one cache.  Never 0, which RelStorage takes for no limit."""
    try:
        free = shutil.disk_usage(gettempdir()).free
    except OSError:                     # a copy without blobs needs no temporary directory here
        return LARGEST_CACHE
    return max(1, min(LARGEST_CACHE, int(free * CACHE_SHARE)))


def is_full() -> bool:
    try:
        return not shutil.disk_usage(gettempdir()).free
    except OSError:
        return False


def lacks_room(error: BaseException | None) -> bool:
    """Return whether this error, or its cause, comes from a full disk of this machine."""
    while error is not None:
        if isinstance(error, OSError) and error.errno in FULL:
            return True
        # PostgreSQL's library writes the blob files itself, and reports only a text.
        text = str(error)
        if any(os.strerror(number) in text for number in FULL) and gettempdir() in text:
            return True
        error = error.__context__
    return False


def room_advice() -> str:
    return ('The temporary directory %s is too small. Set TMPDIR to a directory with room for four'
            ' times the largest blob, and run the same command again' % gettempdir())
