"""The data directory of a neoserver."""
import errno
import fcntl
import os
import re
import shlex
import shutil
import time
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import NamedTuple, cast

from ..cluster.table.partition_table import PartitionTable
from ..cluster.table.timelines import history_of, left_by_force
from ..configuration.conf_syntax import UsageError
from ..disk import exists, fsync_path, make_directories, open_as_owner, replace_file
from ..local.control import CONF, is_container
from ..master.leading.state import State, StateError, Store
from ..protocol.limits import MiB
from ..protocol.types import Member
from ..runtime.daemon.statefile import SavedState
from ..storage import engine
from ..storage.engine.interface import EngineError

CONTAINER_BACKUP = '/backup'
DATABASE = 'storage.sqlite'
RESERVE = DATABASE + '-reserve'         # no data: it keeps some space free
STATE = 'master.state'
AWAITS_RESTORE = 'awaits-restore'       # an empty file: no application has been admitted yet
ASIDE = 'set-aside-%s'          # a directory with the files of an earlier cluster
MOVING = 'setting-aside'        # the same, until it is complete
DELETING = 'deleting'           # the same, if there is no room to keep it
PUT_BACK = 'put-back'           # the same, which an operator has renamed, to return to it
RETURNING = 'putting-back'      # the same, once the files that it replaces are out of the way
# A file: the site is not new, whatever its backup has.  It names the directory of the site's files.
WAS_SET_ASIDE = 'was-set-aside'
GROWING = 'growing'             # an empty file: this server is to add the other members
DAMAGED = DATABASE + '.damaged'         # an empty file, which moves with the database
LAST_CHECK = 'last-backup-check'        # an empty file, for its time
UNCHECKED = 'admitted-unchecked'        # another: since then it has served without its backup
RESTORE_TOKEN = 'restore-token'         # that of the backup's writer when the last restore began
# What the nodes write.  An operator's copy, such as storage.sqlite.bak, is none of these.
OF_NODES = re.compile(r'''
    storage\.sqlite (-reserve | -large | \.damaged | \.(rescued|overwritten)-.*)
  | storage\.sqlite (-rewrite | \.[0-9a-f]{16}\.new)? (-wal | -shm | -journal)?
  | master\.state (\.lock | \.new | \.former)?
''', re.VERBOSE)
OF_FILE_SYSTEMS = 'lost+found', '.snapshot', '.zfs'
ROOM_TO_START = 16 * MiB
BLOCK = 512                     # bytes, the unit of `st_blocks`
LISTED = 3                      # foreign files in a message

EMPTIED = ('a restore has taken the files of the site away, and has not finished. %(files)s. To'
           ' finish it, %(first)srun `neoctl restore --in-place`. To give that up, and use whatever'
           ' this volume has now, run `rm %(mark)s`, and restart the server')


def is_mounted(path: str) -> bool:
    """Return whether this is a mount point.  `os.path.ismount` misses some bind mounts."""
    with suppress(OSError), open('/proc/self/mountinfo', errors='replace') as mounts:
        return any(line.split()[4] == path for line in mounts)
    return False


def is_unmounted_backup(place: str) -> bool:
    """Return whether this is in the image's own /backup, which is lost with the container."""
    path = Path(os.path.realpath(place))
    if '://' in place or not (is_container() and path.is_relative_to(CONTAINER_BACKUP)):
        return False
    return not any(is_mounted(str(part)) for part in (path, *path.parents[:-1]))


def chown_advice(path: str) -> str:
    """Return what gives this user a directory."""
    owner = '%d:%d' % (os.geteuid(), os.getegid())
    if is_container():
        return ('on the host, run `chown -R %s DIRECTORY` for the directory that is mounted at %s.'
                ' With rootless Podman, put `podman unshare` before that' % (owner, path))
    return 'run `chown -R %s %s` as root' % (owner, shlex.quote(path))


def how_to_return(aside: Path) -> str:
    """This advice works beside the running server, where a container's commands have to run."""
    command = shlex.join(['mv', '-T', str(aside), str(aside.with_name(PUT_BACK))])
    return 'To return to them, run `%s`, and restart the server' % command


def _is_of_node(name: str) -> bool:
    """Unlike OF_NODES, this includes the copies of their files."""
    return name.lstrip('.').startswith((DATABASE, STATE))


class SavedCluster(NamedTuple):
    """The cluster that the master has saved, if any.  It `is_sole` if no other master votes."""
    id: bytes | None = None
    copies: int = 0
    is_sole: bool = False
    timeline: bytes | None = None
    left_timelines: tuple[bytes, ...] = ()      # by forced starts
    voters: tuple[str, ...] = ()
    identity: bytes | None = None               # of this master
    voting_masters: tuple[Member, ...] = ()


class Volume:
    """Its methods raise UsageError or OSError."""

    def __init__(self, directory: str) -> None:
        self.path = Path(directory)

    def open(self, cluster: str) -> None:
        """Lock the directory until this process exits.  Nothing in it changes."""
        with suppress(PermissionError):         # the next check has the advice
            make_directories(str(self.path))
        self._check_writable()
        lock = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise UsageError('another neoserver is using %s: stop it first, or give this one a'
                             ' directory of its own' % self.path) from None
        if self.has_database:
            self._check_name(cluster)
        elif not exists(self.path / CONF):
            self._check_empty()
        fsync_path(str(self.path))      # the last process may have failed to sync a mark or a move

    def _check_writable(self) -> None:
        if not exists(self.path):
            raise UsageError('cannot create %s: create it for user %d' % (self.path, os.geteuid()))
        if os.statvfs(self.path).f_flag & os.ST_RDONLY:
            raise UsageError('%s is read-only: mount a writable volume there' % self.path)
        paths = [self.path]
        if os.access(self.path, os.R_OK | os.X_OK):
            paths += [path for path in self.path.iterdir()
                      if path.name == CONF or _is_of_node(path.name)]
        for path in paths:
            if not os.access(path, os.R_OK | os.W_OK, effective_ids=True):
                raise UsageError('user %d cannot write to %s: %s'
                                 % (os.geteuid(), path, chown_advice(str(self.path))))

    def _check_empty(self) -> None:
        foreign = sorted(name for name in os.listdir(self.path) if name not in OF_FILE_SYSTEMS
                         and not _is_of_node(name) and CONF not in name)
        if foreign:
            owner = 'PostgreSQL' if 'PG_VERSION' in foreign else 'another program'
            raise UsageError('%s has the files of %s (%s): give neoserver an empty directory or'
                             ' volume' % (self.path, owner, ', '.join(foreign[:LISTED])))

    def _check_name(self, cluster: str) -> None:
        found = None
        with suppress(EngineError):             # the storage reports that, and the server stays up
            found = engine.check('SQLite', str(self.path / DATABASE))
        if found not in (None, cluster):
            raise UsageError('%s has the data of cluster %s, not of %s: correct the name in'
                             ' NEO_CLUSTER or --cluster' % (self.path, found, cluster))

    def write_conf(self, text: str) -> None:
        """This must also work on a full disk."""
        path = self.path / CONF
        data = text.encode()
        if exists(path) and path.read_bytes() == data:
            return
        try:
            replace_file(path, data)
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT) or not exists(path):
                raise
            with open(path, 'r+b', opener=open_as_owner) as file:
                file.write(data)
                file.truncate()
                os.fsync(file.fileno())

    @property
    def has_database(self) -> bool:
        path = self.path / DATABASE
        return exists(path) and path.stat().st_size > 0

    @property
    def is_full(self) -> bool:
        """Whether the nodes may lack the room to start."""
        disk = os.statvfs(self.path)
        return bool(disk.f_blocks) and disk.f_bavail * disk.f_frsize < ROOM_TO_START

    @property
    def is_damaged(self) -> bool:
        """Whether the storage has ever exited because this database is corrupt."""
        return exists(self.path / DAMAGED)

    def note_damage(self) -> None:
        with suppress(OSError):         # a restore still notices a storage that keeps exiting
            self._mark(DAMAGED)

    @property
    def awaits_restore(self) -> bool:
        return exists(self.path / AWAITS_RESTORE)

    @property
    def was_set_aside(self) -> bool:
        return exists(self.path / WAS_SET_ASIDE)

    def await_restore(self) -> None:
        self._mark(AWAITS_RESTORE)

    def _mark(self, name: str) -> None:
        os.close(open_as_owner(self.path / name, os.O_WRONLY | os.O_CREAT))
        fsync_path(str(self.path))

    def _unmark(self, name: str) -> None:
        if exists(self.path / name):
            (self.path / name).unlink(missing_ok=True)
            fsync_path(str(self.path))

    def end_wait(self) -> None:
        self._unmark(AWAITS_RESTORE)
        self._unmark(WAS_SET_ASIDE)

    def cluster(self) -> SavedCluster:
        with suppress(OSError, StateError):     # the master reports that
            saved = SavedState(str(self.path / STATE))
            if values := saved.load():
                state = State(cast(Store, saved), values.get('cluster'), b'')
                if table := state.in_force:
                    voting = [member for member in state.members if member.id in table.masters]
                    return SavedCluster(state.cluster_id, table.replicas + 1,
                                        is_sole=len(table.masters) == 1,
                                        timeline=history_of(table.cuts, state.history),
                                        left_timelines=left_by_force(table.cuts),
                                        voters=PartitionTable.unpack(table).voters(),
                                        identity=state.identity, voting_masters=tuple(voting))
        return SavedCluster()

    def version_of_state(self) -> tuple[int, int] | None:
        """Return something that changes whenever the master saves its state."""
        with suppress(OSError):
            found = (self.path / STATE).stat()
            return found.st_ino, found.st_mtime_ns
        return None

    @property
    def is_growing(self) -> bool:
        return exists(self.path / GROWING)

    def note_list(self, has_several: bool) -> None:
        """Call this before `write_conf`.  Only a change of the list begins a growth: with an
        unchanged one, a person has removed the other members."""
        cluster = self.cluster()
        if not (has_several and cluster.id):
            self.end_growth()
        elif cluster.is_sole and self._had_one_master():
            self._mark(GROWING)

    def _had_one_master(self) -> bool:
        with suppress(FileNotFoundError):
            return bool(re.search(rb'(?m)^masters = \S+$', (self.path / CONF).read_bytes()))
        return False

    def end_growth(self) -> None:
        self._unmark(GROWING)

    def note_unchecked(self) -> None:
        with suppress(OSError):         # its next start may then wait for a person
            if self.unchecked_since() is None:
                self._mark(UNCHECKED)

    def unchecked_since(self) -> float | None:
        """Return when applications were admitted although the backup was unreadable or gone."""
        with suppress(FileNotFoundError):
            return (self.path / UNCHECKED).stat().st_mtime
        return None

    def end_unchecked(self) -> None:
        self._unmark(UNCHECKED)

    def restore_token(self) -> str:
        with suppress(FileNotFoundError):
            return (self.path / RESTORE_TOKEN).read_text(errors='replace')
        return ''

    def note_restore(self, token: str) -> None:
        with suppress(OSError):         # the restore then cannot be resumed
            replace_file(self.path / RESTORE_TOKEN, token.encode())

    def last_check(self) -> datetime:
        """Return when the backup was last checked, or else when the wait for that began."""
        with suppress(FileNotFoundError):
            return min(datetime.fromtimestamp((self.path / LAST_CHECK).stat().st_mtime),
                       datetime.now())
        self.note_check()
        return datetime.now()

    def note_check(self) -> None:
        with suppress(OSError):         # after the next start, it is checked once too often
            os.close(open_as_owner(self.path / LAST_CHECK, os.O_WRONLY | os.O_CREAT))
            os.utime(self.path / LAST_CHECK)

    # -- setting the files of the nodes aside -----------------------------------------------------
    def check_movable(self) -> None:
        for path in self._files_of_nodes():
            if is_mounted(str(path)):
                raise UsageError('%s is a mount point, and cannot be set aside: start neoserver'
                                 ' with an empty volume and an empty directory there, and repeat'
                                 ' this command' % path)

    def set_aside(self, keeps: bool = True) -> str:
        """Move the files of the stopped nodes into a new directory, and return that.  Unless it
        `keeps` them, delete them, and return ''.  A crash before the last file has moved keeps
        them in any case."""
        make_directories(str(self.path / MOVING))
        self._mark(WAS_SET_ASIDE)
        self.await_restore()
        self.end_growth()
        (self.path / RESERVE).unlink(missing_ok=True)
        _move(self._files_of_nodes(), self.path / MOVING)
        name = self._unused_name() if keeps else DELETING
        self._rename(MOVING, name)
        if not keeps:
            shutil.rmtree(self.path / name)
        self._note_place(name)
        return str(self.path / name) if keeps else ''

    def forget_set_aside(self) -> None:
        """Those files had no site."""
        self._unmark(WAS_SET_ASIDE)

    def _unused_name(self) -> str:
        name = ASIDE % time.strftime('%Y-%m-%d-%H%M%SZ', time.gmtime())
        while exists(self.path / name):
            name += '+'
        return name

    def _note_place(self, name: str) -> None:
        """A second attempt sets aside only the unfinished copy of the first one."""
        if not (self.path / WAS_SET_ASIDE).stat().st_size:
            with suppress(OSError):     # on a full disk, the newest directory is named instead
                replace_file(self.path / WAS_SET_ASIDE, name.encode())

    def _rename(self, old: str, new: str) -> None:
        (self.path / old).rename(self.path / new)
        fsync_path(str(self.path))

    @property
    def set_aside_command(self) -> str:
        """The command after which the next start sets the files aside."""
        return shlex.join(['mkdir', str(self.path / MOVING)])

    @property
    def is_being_set_aside(self) -> bool:
        return exists(self.path / MOVING)

    def finish_moves(self) -> None:
        """Before the nodes start, complete what a crash has interrupted, and return to the files
        that an operator has asked for."""
        if exists(self.path / DELETING):
            shutil.rmtree(self.path / DELETING)
        if self.is_being_set_aside:
            self.set_aside()
        if exists(self.path / PUT_BACK):
            self._begin_return()
        if exists(self.path / RETURNING):
            _move(list((self.path / RETURNING).iterdir()), self.path)
            self.end_wait()
            (self.path / RETURNING).rmdir()

    def _begin_return(self) -> None:
        if not exists(self.path / PUT_BACK / DATABASE):
            raise UsageError('%s has no %s: rename or remove that directory'
                             % (self.path / PUT_BACK, DATABASE))
        if self._files_of_nodes():
            self.set_aside()
        self._rename(PUT_BACK, RETURNING)

    def kept_directories(self) -> list[Path]:
        """Return all that were ever set aside, the oldest first."""
        return sorted(self.path.glob(ASIDE % '*'))

    def _earlier_files(self) -> Path | None:
        """Return the directory with the files that the site had before the unfinished restore."""
        name = (self.path / WAS_SET_ASIDE).read_text(errors='replace')
        kept = [path for path in self.kept_directories() if name in ('', path.name)]
        return kept[-1] if kept else None       # without a name, the newest: see `_note_place`

    def why_emptied(self, has_backup: bool) -> str:
        """Say where the site is while its files are set aside.  Otherwise, return ''."""
        try:
            aside = self._earlier_files()
        except FileNotFoundError:
            return ''
        files = 'They are no longer on this volume'
        if aside:
            files = 'They are in %s. %s' % (aside, how_to_return(aside))
        first = '' if has_backup else 'give the server its backup again, and '
        mark = shlex.quote(str(self.path / WAS_SET_ASIDE))
        return EMPTIED % {'files': files, 'first': first, 'mark': mark}

    def size_of_files(self) -> int:
        """Return the bytes that deleting the files of the nodes would free."""
        paths = self._files_of_nodes()
        paths += [inner for path in paths if not path.is_symlink() for inner in path.rglob('*')]
        return sum(map(_size_on_disk, paths))

    def size_of_reserve(self) -> int:
        """Return the bytes that setting them aside would free."""
        return _size_on_disk(self.path / RESERVE)

    def _files_of_nodes(self) -> list[Path]:
        return [path for path in self.path.iterdir() if OF_NODES.fullmatch(path.name)]


def _size_on_disk(path: Path) -> int:
    with suppress(FileNotFoundError):   # the storage may be running
        return path.lstat().st_blocks * BLOCK
    return 0


def _move(paths: list[Path], directory: Path) -> None:
    for path in paths:
        path.rename(directory / path.name)
    fsync_path(str(directory))
