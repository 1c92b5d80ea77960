"""The free space that a backup needs in order to expire: it rewrites files before it removes any
(docs/design/backups.md, "A full disk")."""
import errno
import os
import shutil
from math import inf

from ...cluster.formatting import size_text
from ...protocol.limits import MiB
from .directory import Directory
from .file_format import Writer

RESERVE = 80 * MiB              # a file of the usual size, and the transaction that has exceeded it
RESERVE_SHARE = .1              # of a small disk
UNWRITTEN = 32 * MiB            # bytes that a writer may still have in memory


def free_space(directory: Directory) -> float:
    if directory.medium.is_remote:
        return inf
    return shutil.disk_usage(directory.path).free


def check_reserve(directory: Directory, writer: Writer) -> None:
    """Raise the error of a full disk if this new file would leave too little for a rewrite."""
    if free_space(directory) >= RESERVE + UNWRITTEN:
        return
    writer.sync()
    disk = shutil.disk_usage(directory.path)
    reserve = int(min(RESERVE, RESERVE_SHARE * disk.total))
    if disk.free < reserve:
        text = '%s, except for %s that the expiry needs' % (
            os.strerror(errno.ENOSPC), size_text(reserve))
        raise OSError(errno.ENOSPC, text, directory.path)
