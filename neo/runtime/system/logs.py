"""Logging of daemons: a record is a line with time, node and level; tracebacks follow theirs, or
are part of it in JSON."""
import logging
import sys
import time
from datetime import datetime, timezone

from ...cluster.formatting import json_text, printable
from ...disk import open_as_owner
from . import journal


class Formatter(logging.Formatter):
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
        return '%s.%03d %s %s %s' % (
            time.strftime('%Y-%m-%d %H:%M:%S', time.localtime(record.created)), record.msecs,
            printable(self._log.name), record.levelname, printable(record.message))


class _Json(_Formatter):
    """An object a line, for programs that collect logs."""

    def format(self, record):
        at = datetime.fromtimestamp(record.created, timezone.utc)
        found = {'time': at.isoformat(timespec='milliseconds'), 'level': record.levelname,
                 'node': self._log.name, 'message': printable(record.getMessage())}
        if record.exc_info:
            found['exception'] = self.formatException(record.exc_info)
        return json_text(found)


class Log:
    """The log of one daemon.

    `name` stands in each line; it may be changed once the node is known by its id.  Without a file,
    the log is stderr.  OSError if the file can't be opened.
    """

    def __init__(self, name, logfile=None, verbose=False, as_json=False):
        self.name = name
        self._file = logfile
        self._stream = self._open() if logfile else None
        self._handler = journal.Handler(self._stream or sys.stderr)
        self._handler.setFormatter((_Json if as_json else _Formatter)(self))
        self._root = logging.getLogger()
        self._root.addHandler(self._handler)
        self._root.setLevel(logging.DEBUG if verbose else logging.INFO)

    def __call__(self, level, message):
        self._root.log(level, message)

    def _open(self):
        return open(self._file, 'a', encoding='utf-8', opener=open_as_owner)

    def reopen(self):
        """Go on in a new file of the same name, after the old one has been moved away."""
        if self._file is None:
            return
        try:
            stream = self._open()
        except OSError as error:
            self(logging.ERROR, 'cannot reopen the log file: %s' % error)
            return
        self._handler.setStream(stream)
        self._stream.close()
        self._stream = stream

    def fail(self, message, exc_info=False):
        """Why the daemon stops: one line on stderr, wherever the log goes."""
        self._root.critical(message, exc_info=exc_info)
        if self._file is not None or exc_info:
            journal.report(printable('%s: %s' % (self.name, message)), logging.CRITICAL)

    def close(self):
        self._root.removeHandler(self._handler)
        self._handler.flush()
        if self._stream is not None:
            self._stream.close()
