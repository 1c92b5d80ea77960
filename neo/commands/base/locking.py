"""Keeps two commands from changing the same thing at once."""
import fcntl
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from ...configuration.conf_syntax import UsageError


@contextmanager
def locked(directory: str, busy: str, advice_on_holder: str = '') -> Iterator[None]:
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            advice = 'wait until it has finished'
            if advice_on_holder and (holder := _holder_of(descriptor)):
                advice += '. ' + advice_on_holder % holder
            raise UsageError('%s: %s' % (busy, advice))
        yield
    finally:
        os.close(descriptor)


def _holder_of(descriptor: int) -> int | None:
    """Return the process that has locked this file, if it can be seen from here."""
    status = os.fstat(descriptor)
    file = '%02x:%02x:%d' % (os.major(status.st_dev), os.minor(status.st_dev), status.st_ino)
    with suppress(OSError), open('/proc/locks') as locks:
        if found := re.search(r'(?m)^\d+: FLOCK .* ([1-9]\d*) %s ' % file, locks.read()):
            return int(found[1])
    return None
