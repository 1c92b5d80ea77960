"""What the commands that change a machine ask of its operating system."""
import json
import os
import pwd
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from ..commands.base.locking import locked
from ..configuration.conf_syntax import UsageError, one_line
from ..disk import fsync_path, make_directories, open_as_owner

TIMEOUT = 120.0                 # seconds for a command


class Step(NamedTuple):
    description: str
    action: Callable[[], object]


def take(steps: list[Step], dry_run: bool) -> None:
    """Take the steps, or only show them."""
    for step in steps:
        if dry_run:
            print('would ' + step.description, flush=True)
        else:
            print(step.description, flush=True)
            step.action()


@contextmanager
def changing_machine() -> Iterator[None]:
    """Keep other commands from changing this machine."""
    if os.geteuid():
        raise UsageError('this command changes services, and writes to /etc: run it as root')
    os.umask(0o022)
    # The server will not see this shell's settings, and it may lack the administrator's PATH.
    for name in [name for name in os.environ if name.startswith('NEO_')]:
        del os.environ[name]
    os.environ['PATH'] = os.environ.get('PATH', os.defpath) + ':/usr/sbin:/sbin'
    with locked('/etc', 'another `neoctl deploy`, `install` or `uninstall` is running'):
        yield


def call(*command: str, timeout: float = TIMEOUT, **more: Any) -> subprocess.CompletedProcess[str]:
    """Run a command, whose errors go to its output."""
    try:
        return subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, errors='replace', cwd='/',
                              timeout=timeout, **more)
    except subprocess.TimeoutExpired:
        raise UsageError('`%s` did not finish within %g s' % (' '.join(command), timeout))


def must(*command: str, **more: Any) -> None:
    done = call(*command, **more)
    if done.returncode:
        raise UsageError('`%s` failed: %s' % (' '.join(command), one_line(done.stdout)))


def last_line(output: str) -> str:
    return one_line(output.strip().rpartition('\n')[2])


def os_error_text(error: OSError) -> str:
    return '%s: %s' % (error.filename, error.strerror) if error.filename else str(error)


def write_file(path: str, data: bytes, mode: int, owner: tuple[int, int] = (-1, -1)) -> None:
    """Create or replace a file atomically and durably."""
    directory, name = os.path.split(os.path.abspath(path))
    make_directories(directory)
    draft = Path(directory, '.%s~' % name)      # systemd, supervisor and logrotate ignore it
    draft.unlink(missing_ok=True)
    opener = open_as_owner if owner == (-1, -1) else os.open
    try:
        with open(opener(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), 'wb') as file:
            file.write(data)
            file.flush()
            os.fchown(file.fileno(), *owner)
            os.fchmod(file.fileno(), mode)
            os.fsync(file.fileno())
        draft.replace(path)
    except OSError as error:
        draft.unlink(missing_ok=True)
        raise UsageError('cannot write %s: %s' % (path, error.strerror))
    fsync_path(directory)


def content_of(path: str | Path) -> bytes | None:
    try:
        return Path(path).read_bytes()
    except FileNotFoundError:
        return None


def link(path: str, target: str) -> None:
    """Create or replace a symbolic link atomically and durably."""
    if os.path.islink(path) and os.readlink(path) == target:
        return
    directory, name = os.path.split(path)
    draft = Path(directory, '.%s~' % name)
    draft.unlink(missing_ok=True)
    draft.symlink_to(target)
    draft.replace(path)
    fsync_path(directory)


def read_json(path: str) -> dict[str, Any]:
    """Return a file that a command has written, or {} if there is none."""
    try:
        return dict(json.loads(content_of(path) or '{}'))
    except (TypeError, ValueError):
        raise UsageError('%s is damaged: remove it, and repeat this command' % path)


def ids(user: str) -> tuple[int, int]:
    """Return the ids of the user and of its group.  Raises KeyError."""
    entry = pwd.getpwnam(user)
    return entry.pw_uid, entry.pw_gid


def is_owner(user: str, path: str) -> bool:
    try:
        return os.stat(path).st_uid == ids(user)[0]
    except (KeyError, FileNotFoundError):
        return False


def give_directory(path: str, user: str) -> None:
    """Create a directory for a user, or hand it over with its files, as after a reinstallation of
    the operating system.  The directory comes last, because its owner shows that this is done."""
    if is_owner(user, path):            # a shared backup, which another server may be writing
        return
    make_directories(path)
    for _, directories, files, parent in os.fwalk(os.path.realpath(path)):
        for name in directories + files:
            os.chown(name, *ids(user), dir_fd=parent, follow_symlinks=False)
    os.chmod(path, 0o700)
    os.chown(path, *ids(user))


def addresses_of(host: str) -> set[str]:
    """Return the IP addresses of a host, or raise UsageError if it has none."""
    try:
        return {str(address[0]) for *_, address in socket.getaddrinfo(host, 0)}
    except (OSError, UnicodeError) as error:
        raise UsageError('%s does not know the host %s (%s): correct the name, or add it to DNS or'
                         ' /etc/hosts' % (socket.gethostname(), host,
                                          getattr(error, 'strerror', None) or error))


def is_local(address: str) -> bool:
    """Return whether this machine has the IP address."""
    try:
        with socket.socket(socket.AF_INET6 if ':' in address else socket.AF_INET) as probe:
            probe.bind((address, 0))
    except OSError:
        return False
    return True
