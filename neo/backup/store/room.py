"""The free space that a backup needs in order to expire: it rewrites files before it removes any
(docs/design/backup-retention.md, "A full disk")."""
import errno
import os
import shutil
from collections.abc import Iterable
from itertools import accumulate
from math import inf

from ...cluster.formatting import size_text
from ...protocol.limits import KiB, MiB
from .directory import Directory
from .file_format import Summary
from .file_writer import Writer

RESERVE = 80 * MiB              # a file of the usual size, and the transaction that has exceeded it
RESERVE_SHARE = .1              # of a small disk
SLACK = 64 * KiB                # for whole blocks, and the small records beside the files
UNWRITTEN = 32 * MiB            # bytes that a writer may still have in memory


def free_space(directory: Directory) -> float:
    if directory.medium.is_remote:
        return inf
    return shutil.disk_usage(directory.path).free


def check_reserve(directory: Directory, writer: Writer, packed: list[Summary]) -> None:
    """Raise the error of a full disk if this new file would leave too little for a rewrite.
    `packed` are the files that a rewrite may make smaller."""
    if not packed or free_space(directory) >= RESERVE + UNWRITTEN:
        return
    writer.sync()
    disk = shutil.disk_usage(directory.path)
    # Any file may come to be at the horizon, and that one is always rewritten.
    largest = max(directory.size([name]) for name in directory.intact)
    needed = max(largest, writer.size) + SLACK
    reserve = int(min(needed, RESERVE, RESERVE_SHARE * disk.total))
    if disk.free < reserve and _may_free_more(directory, packed, reserve):
        text = '%s, except for %s that the expiry needs' % (
            os.strerror(errno.ENOSPC), size_text(reserve))
        raise OSError(errno.ENOSPC, text, directory.path)


def _may_free_more(directory: Directory, packed: list[Summary], reserve: int) -> bool:
    """Otherwise the reserve is better spent on commits.  Only a survey could tell how much these
    files would lose, so this takes the most: all of them, and all blobs if they have any."""
    in_files = directory.size([file.name for file in packed])
    in_blobs: Iterable[int] = ()
    if any(file.blobs for file in packed):
        in_blobs = (size for _, size in directory.contents.sizes())
    # There may be millions of blobs, so this lists no more than it needs.
    return any(most > reserve for most in accumulate(in_blobs, initial=in_files))
