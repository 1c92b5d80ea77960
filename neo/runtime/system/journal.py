"""Priorities for systemd's journal, which reads them from a prefix of each line: sd-daemon(3)."""
import logging
import os
import sys
from typing import TextIO

# Python's levels, from the highest, and the priorities of syslog.
PRIORITIES = {logging.CRITICAL: 2, logging.ERROR: 3, logging.WARNING: 4, logging.INFO: 6}
DEBUG_PRIORITY = 7


def is_journal(stream: TextIO) -> bool:
    """A process whose output is redirected inherits $JOURNAL_STREAM too, so compare the inode."""
    try:
        status = os.fstat(stream.fileno())
    except (OSError, ValueError):
        return False
    return os.environ.get('JOURNAL_STREAM') == '%d:%d' % (status.st_dev, status.st_ino)


def with_priority(text: str, level: int) -> str:
    priority = next((priority for lowest, priority in PRIORITIES.items() if level >= lowest),
                    DEBUG_PRIORITY)
    return '\n'.join('<%d>%s' % (priority, line) for line in text.split('\n'))


def for_stderr(text: str, level: int) -> str:
    """Return the text with its priority if stderr is the journal."""
    return with_priority(text, level) if is_journal(sys.stderr) else text


def report(text: str, level: int) -> None:
    """Print a message to stderr."""
    print(for_stderr(text, level), file=sys.stderr, flush=True)


class Handler(logging.StreamHandler):
    """Logs to a stream, with priorities if that is the journal."""

    def __init__(self, stream: TextIO) -> None:
        super().__init__(stream)
        self._is_journal = is_journal(stream)

    def format(self, record: logging.LogRecord) -> str:
        text = super().format(record)
        return with_priority(text, record.levelno) if self._is_journal else text
