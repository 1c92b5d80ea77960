"""Logging of daemons: a record is a line with time, node and level; tracebacks follow theirs, or
are part of it in JSON."""
import logging
import os
import sys
import time
from collections.abc import Callable
from datetime import datetime, timezone
from typing import TextIO

from ...cluster.formatting import json_text, printable
from ...disk import open_as_owner
from . import journal
from .log_writer import LogWriter


class ZonedFormatter(logging.Formatter):
    """Writes the local time with its offset from UTC, so that it can be pasted into a command."""

    def formatTime(self, record: logging.LogRecord, datefmt: str | None = None) -> str:
        at = datetime.fromtimestamp(record.created, timezone.utc)
        return at.astimezone().isoformat(' ', 'milliseconds')


def configure_command(handler: logging.Handler, level: int = logging.WARNING) -> None:
    """Send the log of a command to this handler, unless logging is already configured."""
    handler.setFormatter(ZonedFormatter('%(asctime)s %(levelname)s %(name)s: %(message)s'))
    logging.basicConfig(handlers=[handler], level=level)


class Formatter(ZonedFormatter):
    """Whatever others have said, it begins no line."""

    def format(self, record):
        record.exc_text = None          # another handler may have written it
        return super().format(record)

    def formatMessage(self, record):
        return printable(super().formatMessage(record))

    def formatException(self, info):
        return '\n'.join([
            '    ' + printable(line) for line in super().formatException(info).split('\n')])


class _Formatter(Formatter):

    def __init__(self, log):
        super().__init__()
        self._log = log

    def formatMessage(self, record):
        return '%s %s %s %s' % (self.formatTime(record), printable(self._log.name),
                                record.levelname, printable(record.message))


class _Json(_Formatter):
    """An object a line, for programs that collect logs."""

    def format(self, record):
        at = datetime.fromtimestamp(record.created, timezone.utc)
        found = {'time': at.isoformat(timespec='milliseconds'), 'level': record.levelname,
                 'node': self._log.name, 'message': printable(record.getMessage())}
        if record.exc_info:
            found['exception'] = self.formatException(record.exc_info)
        return json_text(found, encoding=self._log.encoding)


class _Handler(journal.Handler):
    """Passes records to a LogWriter."""

    def __init__(self, stream: TextIO, open_again: Callable[[], TextIO] | None) -> None:
        super().__init__(stream)
        self.writer = LogWriter(stream, self.describe, open_again)
        self._process = os.getpid()

    def describe(self, level: int, message: str, created: float) -> str:
        return self.format(logging.makeLogRecord({
            'levelno': level, 'levelname': logging.getLevelName(level), 'msg': message,
            'created': created}))

    def emit(self, record: logging.LogRecord) -> None:
        if self._process != os.getpid():
            # A reader process has neither the thread nor the log file of its storage.
            self._process = os.getpid()
            self.writer = LogWriter(sys.stderr, self.describe)
        try:
            text = self.format(record)
        except Exception as error:      # `handleError` would write to stderr, and could block
            text = self.describe(logging.ERROR, 'cannot log the message of %s:%d: %r' % (
                record.pathname, record.lineno, error), record.created)
        self.writer.write(text, record.created)

    def flush(self) -> None:
        """Leave the stream to the writer."""

    def close(self) -> None:
        if self._process == os.getpid():
            self.writer.close()
        super().close()


def report(text: str, level: int) -> None:
    """Print a message to stderr, but give up after LOG_EXIT_WAIT if that is blocked."""
    writer = LogWriter(sys.stderr)
    writer.write(journal.for_stderr(text, level), time.time())
    writer.close()


class Log:
    """The log of one daemon.

    `name` stands in each line; it may be changed once the node is known by its id.  Without a file,
    the log is stderr.  OSError if the file can't be opened.
    """

    def __init__(self, name, logfile=None, verbose=False, as_json=False):
        self.name = name
        self._file = logfile
        if logfile:
            self._handler = _Handler(self._open(), self._open)
            self._stderr = LogWriter(sys.stderr)
        else:
            self._handler = _Handler(sys.stderr, None)
            self._stderr = self._handler.writer
        self._handler.setFormatter((_Json if as_json else _Formatter)(self))
        self._root = logging.getLogger()
        self._root.addHandler(self._handler)
        self._root.setLevel(logging.DEBUG if verbose else logging.INFO)

    def __call__(self, level, message):
        self._root.log(level, message)

    @property
    def encoding(self) -> str:
        """That of the stream to which this process logs."""
        return self._handler.writer.encoding

    def _open(self):
        return open(self._file, 'a', encoding='utf-8', opener=open_as_owner)

    def reopen(self):
        """Go on in a new file of the same name, after the old one has been moved away."""
        self._handler.writer.reopen()

    def fail(self, message, exc_info=False):
        """Why the daemon stops: one line on stderr, wherever the log goes."""
        self._root.critical(message, exc_info=exc_info)
        if self._file is not None or exc_info:
            text = printable('%s: %s' % (self.name, message))
            self._stderr.write(journal.for_stderr(text, logging.CRITICAL), time.time())

    def close(self):
        self._root.removeHandler(self._handler)
        self._handler.close()
        self._stderr.close()
