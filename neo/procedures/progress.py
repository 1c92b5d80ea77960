"""The progress line of the commands that act as a client."""
import logging
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from ..copying.progress import Line


@contextmanager
def progress_line() -> Iterator[Line]:
    """Yield a progress line that is cleared for the client's warnings, and at the end."""
    line = Line(sys.stderr)

    def make_room(record: logging.LogRecord) -> bool:
        line.clear()
        return True
    logger, handler = logging.getLogger('neo.client'), logging.StreamHandler(sys.stderr)
    handler.addFilter(make_room)
    logger.addHandler(handler)
    try:
        yield line
    finally:
        logger.removeHandler(handler)
        line.clear()
