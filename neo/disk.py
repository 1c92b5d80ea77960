"""Durability and ownership of files and directories, for every layer that does I/O.

What root creates in another user's directory belongs to that user, who could not use it otherwise.
It is created with that user's file system ids.  A later `chown` would not happen in a process that
is killed, and a link could direct it to any file.  Changing the user of the whole process would cut
it off from root's configuration and keys, and the client does not own its process.
Only Linux has such ids: elsewhere, root opens and creates files as any other program does.
"""
import ctypes
import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from stat import S_ISDIR, S_ISLNK, S_ISREG

from .platforms import IS_LINUX

AnyPath = str | os.PathLike[str]
ROOT = 0
PR_SET_PDEATHSIG, PR_GET_PDEATHSIG = 1, 2
UNSUPPORTED = errno.EINVAL, errno.ENOTSUP, errno.EOPNOTSUPP
_libc = ctypes.CDLL(None)


def exists(path: AnyPath) -> bool:
    """Raise OSError if the answer is unknown.  Since Python 3.14, `Path.exists` takes a failing
    disk for a missing file."""
    return _mode(path) is not None


def is_directory(path: AnyPath) -> bool:
    """Raise OSError if the answer is unknown."""
    return S_ISDIR(_mode(path) or 0)


def is_file(path: AnyPath) -> bool:
    """Raise OSError if the answer is unknown."""
    return S_ISREG(_mode(path) or 0)


def _mode(path: AnyPath) -> int | None:
    try:
        return os.stat(path).st_mode
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
            raise
    except ValueError:                  # no file has a null byte in its name
        pass
    return None


def fsync_path(path: str) -> None:
    """Flush a file or a directory to the disk.  A new, renamed or removed name is durable only
    once its directory has been flushed."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        fsync_descriptor(descriptor)
    finally:
        os.close(descriptor)


def fsync_descriptor(descriptor: int) -> None:
    """Some shares cannot flush a directory, and leave it to their server to keep the names.  Any
    other error, and any error of a file, means that data may be lost."""
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno not in UNSUPPORTED or not S_ISDIR(os.fstat(descriptor).st_mode):
            raise


def replace_file(path: AnyPath, data: bytes) -> None:
    """Create or replace a file atomically and durably."""
    draft = os.path.join(_parent(path), '.%s~' % os.path.basename(path))
    try:
        with open(draft, 'wb', opener=open_as_owner) as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
        os.replace(draft, path)
    except OSError:
        with suppress(OSError):
            os.remove(draft)
        raise
    fsync_path(_parent(path))


def make_directories(path: str) -> None:
    """Create a directory and its missing parents durably."""
    if not os.path.lexists(path):
        parent = _parent(path)
        make_directories(parent)
        makedirs_as_owner(path)
        fsync_path(parent)


def is_root_a_guest(path: AnyPath) -> bool:
    """Return whether this process runs as root, and this path belongs to another user."""
    try:
        return IS_LINUX and os.geteuid() == ROOT and os.stat(path).st_uid != ROOT
    except OSError:
        return False


def makedirs_as_owner(path: AnyPath, mode: int = 0o777) -> None:
    """Create a directory and its parents if they are missing, like `os.makedirs`."""
    parent = _parent(path)
    if os.geteuid() == ROOT and parent != os.curdir and not os.path.lexists(parent):
        makedirs_as_owner(parent)
    if is_root_a_guest(parent):
        with _try_as_owner(path) as (directory, name):
            os.mkdir(name, mode, dir_fd=directory)
    os.makedirs(path, mode, exist_ok=True)


def open_as_owner(path: AnyPath, flags: int, mode: int = 0o666) -> int:
    """Open a file like `os.open`; also an `opener` for `open`.  An existing file keeps its owner.
    Root follows a user's link only to a file of that user, and otherwise gets an OSError."""
    if not is_root_a_guest(_parent(path)):
        return os.open(path, flags, mode)
    if flags & os.O_CREAT:
        with _try_as_owner(path) as (directory, name):
            return os.open(name, flags | os.O_EXCL, mode, dir_fd=directory)     # follows no link
    if not os.path.islink(path):
        return os.open(path, flags | os.O_NOFOLLOW, mode)
    link = os.lstat(path)
    if S_ISLNK(link.st_mode) and link.st_uid == ROOT:
        return os.open(path, flags, mode)
    target = os.open(path, os.O_PATH)   # the link may change after the check
    try:
        if os.fstat(target).st_uid != link.st_uid:
            raise OSError(errno.EACCES, 'this link and its target have different owners: run the'
                          ' command as the owner of the link', os.fspath(path))
        return os.open('/proc/self/fd/%d' % target, flags, mode)
    finally:
        os.close(target)


def precreate_as_owner(path: AnyPath | None) -> None:
    """Create an empty file, if a library is about to create it as root in a user's directory."""
    if path and is_root_a_guest(_parent(path)):
        os.close(open_as_owner(path, os.O_RDONLY | os.O_CREAT | os.O_NONBLOCK))


def mkstemp_as_owner(suffix: str, prefix: str, directory: str) -> tuple[int, str]:
    """Create a private file with a new name, like `tempfile.mkstemp`."""
    path = os.path.join(os.path.abspath(directory), prefix + os.urandom(8).hex() + suffix)
    return open_as_owner(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600), path


def _parent(path: AnyPath) -> str:
    return os.path.dirname(os.fspath(path).rstrip(os.sep)) or os.curdir


@contextmanager
def _try_as_owner(path: AnyPath) -> Iterator[tuple[int, str]]:
    """Give this thread the ids of the parent directory.  Yield its descriptor, since the owner may
    be unable to reach it by its path, and the name in it.  If the name exists or the owner may not
    create it, the caller continues after the block, as root."""
    death_signal = ctypes.c_int()       # a change of ids clears it
    _libc.prctl(PR_GET_PDEATHSIG, ctypes.byref(death_signal))
    directory = os.open(_parent(path), os.O_PATH | os.O_DIRECTORY)
    try:
        owner = os.fstat(directory)
        _libc.setfsgid(owner.st_gid)
        _libc.setfsuid(owner.st_uid)
        with suppress(FileExistsError, PermissionError):
            yield directory, os.path.basename(os.fspath(path).rstrip(os.sep))
    except OSError as error:
        error.filename = os.fspath(path)
        raise
    finally:
        _libc.setfsuid(ROOT)
        _libc.setfsgid(os.getegid())
        _libc.prctl(PR_SET_PDEATHSIG, ctypes.c_ulong(death_signal.value))
        os.close(directory)


def file_system_id(file: AnyPath | int) -> str | None:
    """Return a text that is the same for all files of one mounted file system, also in different
    containers, and differs on other machines.  Return None where that is unknown."""
    with suppress(OSError), open('/proc/sys/kernel/random/boot_id') as boot:
        return '%s:%x' % (boot.read().strip(), os.stat(file).st_dev)
    return None
