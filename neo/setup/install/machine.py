"""`neoctl install` of a machine's bundle: a user, the release, the site's files and one service.

`neoctl deploy` runs this on a bare machine, so it may import only the standard library.
"""
import grp
import os
import pwd
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple

from ...cli.confirmation import guard
from ...cluster.addresses import is_loopback
from ...cluster.nodes.roles import NODE
from ...configuration.conf_syntax import UsageError
from ...local.control import CONF, node_ports
from ...saved_files import normalized
from .. import previous_release
from ..bundle import Bundle
from ..paths import (BACKUP_KEY, CURRENT, DATA, ETC, IF_LOST, MONITOR_CONF, MONITOR_SECRET,
                     NEOCTL_CONF, SECRET, SERVER_GROUP, USER, VARIABLES)
from ..release import template
from ..system import Step, content_of, give_directory, ids, is_owner, link, must, take, write_file
from ..variables import Variables
from . import checks, readiness
from .programs import Programs
from .services import own_service

DATABASE = 'storage.sqlite'     # in the data directory
STATE = 'master.state'
# A server reads these again for each connection, or not at all.
NEED_NO_RESTART = SECRET, MONITOR_SECRET, MONITOR_CONF
DISAPPEARED = ('%s has disappeared: mount its disk, or put your copy of its files there. To begin'
               ' with an empty one, run `mkdir -p %s`')
OTHER_SECRETS = ('the bundle has none of the secrets of the role %s in %s, so it is outdated, or'
                 ' for another site. To change a secret, follow "Rotate a secret" in'
                 ' docs/security.md. Otherwise, use the directory from which this machine was last'
                 ' installed. %s')
FOR_STAGING = ('For staging on this machine, copy a backup into a FileStorage: `neobackup --restore'
               ' BACKUP --to-filestorage DIR/Data.fs --blob-dir DIR/blobs`')


@dataclass
class Request:
    """Without `restart`, a change that a running server would have to restart for is refused."""
    restart: bool = False
    downgrade: bool = False
    timeout: float | None = None
    yes: bool = False
    dry_run: bool = False


class File(NamedTuple):
    """`previous` is its content before the installation."""
    path: str
    content: bytes
    previous: bytes | None

    def write(self, content: bytes) -> None:
        """Root's commands read these files too, so the server must not be able to change them."""
        _, monitoring = ids(USER)
        server = grp.getgrnam(SERVER_GROUP).gr_gid
        directory, name = os.path.split(self.path)
        if directory != ETC:
            write_file(self.path, content, 0o644, (0, 0))
        elif name in (MONITOR_CONF, MONITOR_SECRET):
            write_file(self.path, content, 0o640, (0, monitoring))
        elif content.startswith(b'#!'):         # such as a command for alerts
            write_file(self.path, content, 0o750, (0, server))
        else:
            write_file(self.path, content, 0o640, (0, server))


def installed_variables() -> Variables | None:
    """Return the variables of this machine's server.  Raises UsageError if it has other nodes."""
    previous_release.refuse_installed(ETC)
    if os.path.lexists(ETC + '/neo.conf'):
        raise UsageError('%s/neo.conf describes separate daemons, which this command does not'
                         ' manage. If you no longer need them, stop them, and move that file away'
                         % ETC)
    path = os.path.join(ETC, VARIABLES)
    content = content_of(path)
    return None if content is None else Variables.parse(path, content)


class Machine:
    """Creating it runs all checks, and changes nothing."""

    def __init__(self, bundle: Bundle, request: Request) -> None:
        assert bundle.host is not None
        self._bundle = bundle
        self._request = request
        self._variables = bundle.variables
        self._installed = installed_variables()
        self._check_hosts(bundle.host)
        if self._installed:
            self._check_same_site(self._installed)
        self._check_secrets()
        self._check_directories()
        checks.check_replaceable(os.path.join(ETC, NEOCTL_CONF))
        self._service = own_service()
        self._programs = Programs(bundle, request.downgrade, self._installed is not None)
        self._programs.check_downgrade(os.path.join(self._variables.directory, STATE))
        self._files = self._changed_files()
        self._is_running = self._service.is_running()
        self._restarts = self._is_running and self._is_outdated()
        if self._restarts and not request.restart:
            raise UsageError('the server must restart for this bundle: add --restart, on one'
                             ' machine at a time')

    # -- checks ---------------------------------------------------------------------------------
    def _check_hosts(self, own: str) -> None:
        checks.check_machine(own)
        bound, _ = self._variables.bind
        # The name of a lost machine may be gone, and must not keep the others from changing.
        known = self._installed.hosts if self._installed else []
        for host in self._variables.hosts:
            if host != own and host not in known:
                checks.check_peer(host, bound)

    def _check_same_site(self, installed: Variables) -> None:
        new = self._variables
        if installed.cluster != new.cluster:
            raise UsageError('this machine has the cluster %s, but the bundle is for %s, and a'
                             ' machine runs only one. %s'
                             % (installed.cluster, new.cluster, FOR_STAGING))
        if installed.host != new.host and not is_loopback(installed.host.strip('[]')):
            raise UsageError('this machine is %s, but the bundle is for %s'
                             % (installed.host, new.host))
        has_moved = os.path.realpath(installed.directory) != os.path.realpath(new.directory)
        # A copy may lack the latest commits.
        if has_moved and os.path.exists(Path(installed.directory, DATABASE)):
            raise UsageError('NEO_DIR has changed, but the database is still in %s: stop the'
                             ' server, and move all files from there to %s'
                             % (installed.directory, new.directory))

    def _check_secrets(self) -> None:
        """Each role counts: an old copy of the directory must not bring a stolen secret back."""
        path = Path(ETC, SECRET)
        present = _secrets_by_role(content_of(path) or b'')
        wanted = _secrets_by_role(self._bundle.files[SECRET])
        for role in sorted(present.keys() & wanted.keys()):
            if present[role].isdisjoint(wanted[role]):
                raise UsageError(OTHER_SECRETS % (role, path, IF_LOST))
        key = content_of(Path(ETC, BACKUP_KEY))
        if key and self._bundle.files.get(BACKUP_KEY) not in (None, normalized(key)):
            raise UsageError('the bundle has another key than %s/%s, which the backup needs: copy'
                             " that into the site's directory. For a new backup with a new key,"
                             ' first rename the old one' % (ETC, BACKUP_KEY))

    def _check_directories(self) -> None:
        data = self._variables.directory
        backup = self._variables.backup_directory
        in_use = []
        if self._installed:
            in_use = [data, self._installed.backup]
        if self._bundle.has_used_backup:
            in_use.append(backup)
        for path in filter(None, (data, backup)):
            if not os.path.isdir(path):
                checks.check_mounted(path)
                if path in in_use:
                    raise UsageError(DISAPPEARED % (path, path))
            checks.check_reachable(path)
        if not is_owner(USER, data):
            checks.check_unused(data, DATABASE, CONF)
        if backup and not is_owner(USER, backup):
            checks.check_unused(backup, '.neobackup', 'lock', 'writer')
        owner = self._shared_owner()
        if owner is not None and (_has_user(USER) or _has_user(owner)):
            raise UsageError('%s belongs to the user id %d: the user %s needs that id on all'
                             ' machines. Or run `chown -R %s: %s`, if no server uses it'
                             % (backup, owner, USER, USER, backup))

    def _shared_owner(self) -> int | None:
        """Return the id that the user has on other machines, if it does not have that here."""
        backup = self._variables.backup_directory
        if len(self._variables.hosts) == 1 or not os.path.isdir(backup) or is_owner(USER, backup):
            return None
        return os.stat(backup).st_uid or None   # what root has fetched is handed over

    def _changed_files(self) -> list[File]:
        contents = {os.path.join(ETC, name): data for name, data in self._bundle.files.items()}
        contents[self._service.path] = template(os.path.basename(self._service.path)).encode()
        files = [File(path, content, content_of(path)) for path, content in contents.items()]
        return [file for file in files if file.content != file.previous]

    def _is_outdated(self) -> bool:
        if not _is_in_server_group():   # a process gets its groups when it starts
            return True
        changed = {os.path.basename(file.path) for file in self._files}
        return bool(changed.difference(NEED_NO_RESTART)) or not self._programs.is_current

    # -- changes --------------------------------------------------------------------------------
    def install(self) -> None:
        """Raises UsageError.  A server that was up to date is so again when this returns."""
        self._guard_variables()
        was_up_to_date = self._is_up_to_date()
        steps = self._preparations()
        written = ', '.join([file.path for file in self._files])
        if self._is_running and not self._restarts:
            if self._files:
                steps.append(Step('write ' + written, self._write_files))
        else:
            steps.append(Step(self._describe_start(written), self._start))
        take(steps, self._request.dry_run)
        if not steps:
            print('this machine is up to date', flush=True)
        elif was_up_to_date and not self._request.dry_run:
            readiness.await_up_to_date(self._variables, self._request.timeout)

    def must_wait_for_others(self) -> bool:
        """Return whether the other servers must be up to date before this one restarts.  They
        cannot stand in for one that has run alone, and need not for one that is new or behind."""
        if self._installed is None or len(self._installed.hosts) == 1:
            return False
        if self._restarts:
            return readiness.is_up_to_date_soon(self._installed)
        return self._is_up_to_date()

    def _is_up_to_date(self) -> bool:
        if self._installed is None or not self._is_running:
            return False
        return readiness.why_not_up_to_date(self._installed) is None

    def _guard_variables(self) -> None:
        """An old copy of the site's directory may lack the alerts, or the backup."""
        if self._installed is None:
            return
        old = self._installed.values
        new = self._variables.values
        if changed := sorted(name for name in old.keys() & new.keys() if old[name] != new[name]):
            print('note: the bundle changes ' + ', '.join(changed), flush=True)
        lost = sorted(old.keys() - new.keys())
        loss = '%s would lose %s' % (self._bundle.host, ', '.join(lost))
        if lost and self._request.dry_run:
            print('note: ' + loss)
        elif lost:
            guard(self._request, self._bundle.cluster, loss)

    def _preparations(self) -> list[Step]:
        """Return the steps that change nothing for a running server."""
        steps = []
        if not _has_user(USER):
            steps.append(Step('create the user ' + USER, self._create_user))
        if not _is_in_server_group():
            steps.append(Step('add the user %s to the group %s' % (USER, SERVER_GROUP),
                              _join_server_group))
        for path in filter(None, (self._variables.directory, self._variables.backup_directory)):
            if not is_owner(USER, path):
                steps.append(Step('give %s to the user %s' % (path, USER),
                                  partial(give_directory, path, USER)))
        programs = self._programs
        if not programs.is_built:
            steps.append(Step('install NEO %s into %s' % (programs.version, programs.directory),
                              programs.build))
        return steps

    def _create_user(self) -> None:
        owner = self._shared_owner()
        with_id = [] if owner is None else ['--uid', str(owner)]
        must('useradd', '--system', *with_id, '--user-group', '--home-dir', DATA,
             '--no-create-home', '--shell', '/usr/sbin/nologin', USER)

    def _describe_start(self, written: str) -> str:
        parts = []
        if written:
            parts.append('write ' + written)
        if not self._programs.is_current:
            parts.append('switch %s to NEO %s' % (CURRENT, self._programs.version))
        if not self._restarts:
            parts.append('start neoserver under %s, now and at boot' % self._service.name)
        elif len(self._variables.hosts) < 3:
            parts.append('restart neoserver, while applications wait')
        else:
            parts.append('restart neoserver')
        return '; '.join(parts)

    def _write_files(self) -> None:
        for file in self._files:
            file.write(file.content)

    def _start(self) -> None:
        with _uninterrupted():
            self._service.stop()
            if self._service.is_running():
                raise UsageError('%s does not stop the server' % self._service.name)
            try:
                self._check_ports()
                self._write_files()
                self._programs.switch()
                self._start_service(self._variables)
            except (UsageError, OSError) as error:
                if not (self._restarts and self._installed):
                    raise
                self._roll_back(self._installed, error)
                raise UsageError('%s. The machine is back in its previous state' % error)

    def _check_ports(self) -> None:
        host, master_port = self._variables.bind
        for port in node_ports(master_port):
            checks.check_port(host, port)
        checks.check_port(*self._variables.status_page)

    def _start_service(self, variables: Variables) -> None:
        # The commands find the server through this link.
        link(os.path.join(ETC, NEOCTL_CONF), os.path.join(variables.directory, CONF))
        self._service.start()
        readiness.await_start(variables, self._service)

    def _roll_back(self, installed: Variables, cause: Exception) -> None:
        """New files stay: nothing names them any more."""
        try:
            self._service.stop()
            for file in self._files:
                # If the disk is full, the server must start again without any write.
                if file.previous is not None and file.previous != content_of(file.path):
                    file.write(file.previous)
            self._programs.undo_switch()
            self._start_service(installed)
        except (UsageError, OSError) as error:
            raise UsageError('%s. Restoring the previous state failed too: %s' % (cause, error))


def _secrets_by_role(content: bytes) -> dict[str, set[str]]:
    """The servers' own reader needs more than the standard library."""
    secrets: dict[str, set[str]] = {}
    for line in content.decode('utf-8-sig', errors='replace').splitlines():
        role, colon, secret = map(str.strip, line.partition(':'))
        if not colon:
            role, secret = NODE, role
        if secret and not line.lstrip().startswith('#'):
            secrets.setdefault(role, set()).add(secret)
    return secrets


def _has_user(user: str | int) -> bool:
    return any(user in (entry.pw_name, entry.pw_uid) for entry in pwd.getpwall())


def _is_in_server_group() -> bool:
    try:
        return USER in grp.getgrnam(SERVER_GROUP).gr_mem
    except KeyError:
        return False


def _join_server_group() -> None:
    must('groupadd', '--system', '--force', SERVER_GROUP)
    must('usermod', '--append', '--groups', SERVER_GROUP, USER)


@contextmanager
def _uninterrupted() -> Iterator[None]:
    """Ctrl-C or a lost connection must not leave the server stopped.  Nothing may be printed
    meanwhile, because that fails without the connection."""
    previous = {number: signal.signal(number, signal.SIG_IGN)
                for number in (signal.SIGINT, signal.SIGHUP)}
    try:
        yield
    finally:
        for number, handler in previous.items():
            signal.signal(number, handler)
