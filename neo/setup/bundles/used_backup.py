"""The record, beside the bundles, of the place that an installation has backed up into.

A new machine cannot tell a first installation from one whose backup is on a disk that nobody has
mounted yet (docs/design/setup.md, "A new cluster beside an earlier backup").
"""
import os
from contextlib import suppress
from pathlib import Path

from ...configuration.conf_syntax import UsageError
from ..changes import write_file
from .layout import Layout

FILE = 'used-backup'


def is_recorded(out: Path, layout: Layout) -> bool:
    try:
        return (out / FILE).read_bytes() == _content(layout)
    except OSError:
        return False


def record(out: Path, layout: Layout) -> None:
    """Call this once the backup's machine is installed."""
    if not is_recorded(out, layout):
        with suppress(UsageError):      # the bundles may be on a read-only medium
            write_file(str(out / FILE), _content(layout), 0o644)


def _content(layout: Layout) -> bytes:
    return os.fsencode('%s %s\n' % (layout.id, layout.backup_directory))
