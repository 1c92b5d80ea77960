"""The changes that `neoctl install` makes: planned first, and each safe to interrupt and repeat."""
import grp
import json
import os
import pwd
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from hashlib import sha256
from pathlib import Path
from stat import S_IMODE, S_IROTH
from typing import Any

from ..cli.confirmation import Flags, guard
from ..cluster.addresses import is_loopback
from ..commands.base.locking import locked
from ..configuration.conf_syntax import UsageError
from ..disk import fsync_path, make_directories, open_as_owner
from .bundles.ancestry import IF_LOST, UNDONE, is_ahead
from .bundles.bundle import Bundle

PROPOSED = '/proposed'          # beside the record: a bundle's versions of files that were edited
FOR_STAGING = ('For staging on this machine, copy a backup into a FileStorage: `neobackup --restore'
               ' BACKUP --to-filestorage DIR/Data.fs --blob-dir DIR/blobs`')


@contextmanager
def changing_machine() -> Iterator[str]:
    """Keep other commands from changing this machine, and yield a private directory."""
    if os.geteuid():
        raise UsageError('this command changes services, and writes to /etc: run it as root')
    os.umask(0o022)
    # The nodes will not see this shell's settings, and it may lack the administrator's PATH.
    for name in [name for name in os.environ if name.startswith('NEO_')]:
        del os.environ[name]
    os.environ['PATH'] = os.environ.get('PATH', os.defpath) + ':/usr/sbin:/sbin'
    in_memory = '/run' if os.access('/run', os.W_OK) else None      # usable when disks are full
    with (locked('/etc', 'another `neoctl deploy`, `install`, `restore` or `uninstall` is running,'
                 ' or is finishing its step after an interruption'),
          tempfile.TemporaryDirectory(prefix='neoctl-', dir=in_memory) as scratch):
        yield scratch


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


def ids(user: str, group: str | None = None) -> tuple[int, int]:
    """Return the user id, and the id of this group or else of the user's; raise KeyError."""
    entry = pwd.getpwnam(user)
    return entry.pw_uid, grp.getgrnam(group).gr_gid if group else entry.pw_gid


def is_owner(user: str, path: str) -> bool:
    try:
        return os.stat(path).st_uid == ids(user)[0]
    except (KeyError, FileNotFoundError):
        return False


def _give_directory(path: str, user: str, mode: int) -> None:
    """Create a directory for a user, or hand it over with its files, as after a reinstallation of
    the operating system.  The directory comes last, because its owner shows that this is done."""
    make_directories(path)
    for _, directories, files, parent in os.fwalk(os.path.realpath(path)):
        for name in directories + files:
            os.chown(name, *ids(user), dir_fd=parent, follow_symlinks=False)
    os.chmod(path, mode)
    os.chown(path, *ids(user))


def read_json(path: str) -> dict[str, Any]:
    """Return a file that `install` has written, or {} if there is none."""
    try:
        return dict(json.loads(Path(path).read_bytes()))
    except FileNotFoundError:
        return {}
    except (TypeError, ValueError):
        raise UsageError('%s is damaged: restore it from a backup of this machine' % path)


def identity(bundle: Bundle) -> dict[str, Any]:
    return {'cluster': bundle.layout.name, 'id': bundle.layout.id, 'host': bundle.host}


def is_renamed(found: dict[str, Any], bundle: Bundle) -> bool:
    """Return whether the bundle gives a real name to a machine that was `localhost`."""
    former = found.get('host')
    return bool(former and is_loopback(former) and former != bundle.host
                and bundle.layout.founders == [bundle.host])


def check_identity(found: dict[str, Any], bundle: Bundle, subject: str) -> None:
    """Refuse a bundle for another cluster or machine than the one that `subject` belongs to."""
    if found.get('cluster') != bundle.layout.name:
        raise UsageError('%s belongs to the cluster %s, but the bundle is for %s, and a machine'
                         ' runs only one. %s. To change %s, use its own directory'
                         % (subject, found.get('cluster'), bundle.layout.name, FOR_STAGING,
                            found.get('cluster')))
    if found.get('id') != bundle.layout.id:
        raise UsageError('%s belongs to another cluster named %s, with another CA: use a bundle'
                         ' from the `neoctl init` that created it. %s. %s'
                         % (subject, bundle.layout.name, IF_LOST, FOR_STAGING))
    if found.get('host') != bundle.host and not is_renamed(found, bundle):
        raise UsageError('%s belongs to %s, but the bundle is for %s' % (
            subject, found.get('host'), bundle.host))


class Changes:
    """A list of steps, and the record of what `install` has written on this machine.

    The record has the checksums that each file may have if nobody has edited it.  A new checksum is
    recorded before its file is written, and the old one is removed after that.
    """

    def __init__(self, record_path: str, bundle: Bundle) -> None:
        self._path, self.record = record_path, read_json(record_path)
        self.is_first = not self.record
        self.was_complete = bool(self.record.get('disks') and self.record.get('nodes'))
        self.losses: list[str] = []     # for the guard
        if self.record:
            check_identity(self.record, bundle, 'this machine')
        if self.record and is_ahead(self.record, bundle.layout.serial, bundle.ancestry):
            self.losses.append(UNDONE % 'this bundle')
            if not bundle.is_forced:
                raise UsageError('this machine already has a later bundle, or one from another copy'
                                 ' of the directory, so this one may undo settings and revocations:'
                                 ' copy the current one, or add --old-copy')
        self.record.update(identity(bundle), serial=bundle.layout.serial,
                           ancestry=list(bundle.ancestry))
        self._checksums: dict[str, list[str]] = self.record.setdefault('files', {})
        self._final: dict[str, list[str]] = {}
        self._finally: dict[str, Any] = {}
        self._contents: dict[str, bytes] = {}   # of the files that will be written or removed
        self._steps: list[tuple[str, Callable[[], object]]] = []
        self.notes: list[str] = []
        self.updated: list[str] = []    # the files that exist, and will be replaced
        self.kept: list[str] = []       # the files that were edited

    def add(self, description: str, action: Callable[[], object]) -> None:
        self._steps.append((description, action))

    def steps(self) -> list[str]:
        return [description for description, _ in self._steps]

    def finally_record(self, key: str, value: Any) -> None:
        """Put a value into the record once all steps have been taken."""
        self._finally[key] = value

    def content(self, path: str) -> bytes:
        """Return what a file will contain; nothing if it will not exist."""
        with suppress(OSError):
            return self._contents[path] if path in self._contents else Path(path).read_bytes()
        return b''

    def is_edited(self, path: str) -> bool:
        return os.path.exists(path) and sha256(
            Path(path).read_bytes()).hexdigest() not in self._checksums.get(path, ())

    def write(self, path: str, data: bytes, mode: int, user: str = 'root') -> None:
        """Plan to write a file that belongs to the operator, and keep it private if it is."""
        def write() -> None:
            found = os.stat(path) if os.path.exists(path) else None
            if found and not found.st_mode & S_IROTH:
                access = S_IMODE(found.st_mode), (found.st_uid, found.st_gid)
            else:
                access = mode, ids(user)
            write_file(os.path.realpath(path), data, *access)

        self._contents[path] = data
        self.add('write ' + path, write)

    def remove(self, path: str) -> None:
        """Plan to remove a file that the bundle no longer has, unless it was edited."""
        if os.path.exists(path) and not self.is_edited(path):
            self._contents[path] = b''
            self.losses.append('%s would be removed' % path)
            self.add('remove ' + path, partial(os.unlink, path))

    def directory(self, path: str, user: str, mode: int) -> None:
        if not is_owner(user, path):
            self.add('%s %s, for the user %s' % (
                'take over' if os.path.isdir(path) else 'create', path, user),
                partial(_give_directory, path, user, mode))

    def disk(self, path: str, user: str, mode: int) -> None:
        """Plan a directory for data.  If that has disappeared, its disk may not be mounted."""
        if path in self.record.get('disks', ()) and not os.path.isdir(path):
            raise UsageError('%s has disappeared: mount its disk. If the disk is new, run `mkdir -p'
                             ' %s`' % (path, path))
        self._finally.setdefault('disks', []).append(path)
        self.directory(path, user, mode)

    def file(self, path: str, data: bytes, mode: int = 0o644, user: str = 'root',
             group: str | None = None, replaces_edits: bool = False) -> None:
        """Plan to write a file, unless it is there or was edited."""
        def write(target: str) -> None:
            write_file(target, data, mode, ids(user, group))

        checksum, known = sha256(data).hexdigest(), self._checksums.setdefault(path, [])
        present = None
        with suppress(FileNotFoundError):
            present = sha256(Path(path).read_bytes()).hexdigest()
        is_link = os.path.islink(path)          # such as a masked unit
        if present == checksum:
            if user != 'root' and not is_owner(user, path):
                self.add('give %s to the user %s' % (path, user), partial(write, path))
        elif not replaces_edits and (is_link or present not in (None, *known)):
            self.kept.append(path)
            proposed, is_new = os.path.dirname(self._path) + PROPOSED + path, checksum not in known
            self.notes.append('%s was edited, and is kept%s' % (
                path, ". The bundle's version is " + proposed if is_new else ''))
            if is_new and not (os.path.exists(proposed) and Path(proposed).read_bytes() == data):
                self.add('write ' + proposed, partial(write, proposed))
            return
        else:
            self.add('%s %s' % ('update' if present else 'write', path), partial(write, path))
            self._contents[path] = data
            self.updated += [path] * bool(present)
        known += [checksum] * (checksum not in known)
        self._final[path] = [checksum]

    def snapshot(self) -> Callable[[], None]:
        """Return a function that puts the planned files, and then the record, back as they are."""
        paths = [*map(os.path.realpath, self._contents), self._path]
        saved = {path: (Path(path).read_bytes(), os.stat(path))
                 for path in paths if os.path.exists(path)}

        def restore() -> None:
            for path in paths:
                if path not in saved:
                    Path(path).unlink(missing_ok=True)
                    continue
                data, found = saved[path]
                if not os.path.exists(path) or Path(path).read_bytes() != data:
                    write_file(path, data, S_IMODE(found.st_mode), (found.st_uid, found.st_gid))
        return restore

    def confirm(self, options: Flags) -> None:
        """Guard the losses, or with -n only note them."""
        if options.dry_run:
            self.notes += self.losses
        elif self.losses:
            guard(options, self.record['cluster'], '; '.join(self.losses))

    def apply(self, dry_run: bool) -> None:
        """Take the steps, or only show them."""
        if not dry_run:
            self.save()
        for description, action in self._steps:
            print('would ' * dry_run + description, flush=True)
            if not dry_run:
                action()
        if not dry_run:
            self._checksums.update(self._final)
            self.record.update(self._finally)
            self.save()
        if not self._steps:
            print('this machine is up to date')
        for note in self.notes:
            print('note: ' + note, flush=True)

    def save(self) -> None:
        if self.record != read_json(self._path):
            write_file(self._path, json.dumps(self.record, indent=2).encode(), 0o600)
