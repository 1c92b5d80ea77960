"""Tries what Zope will do at its first start on NEO: as its user, and with its interpreter."""
import errno
import os
import pwd
import re
from contextlib import suppress
from pathlib import Path
from subprocess import CompletedProcess
from typing import NamedTuple

from ..configuration.conf_syntax import UsageError
from ..disk import is_file
from .paths import CLUSTER, CURRENT
from .system import call, last_line

SWITCH = 'neo.scripts.setup.switch_zope'
TRIAL = '.neo-trial'                    # the name of the zope.conf that is switched for a test
ACLS = 'system.posix_acl_access', 'system.nfs4_acl'
TIMEOUT = 120.0                         # seconds
CONNECT = '''
import ZODB.config
storage = ZODB.config.storageFromString(%r)
storage.lastTransaction()
storage.close()
'''
# What needs no cluster.
LOAD = '''
import io, ZConfig, ZODB.config, neo.client.Storage
ZConfig.loadConfigFile(ZODB.config.getStorageSchema(), io.StringIO(%r))
'''
CANNOT_CONNECT = ('the user %s cannot connect to the cluster with %s, so Zope would not start:'
                  ' %s. Correct that, or give the right ones with --user and --python, and repeat'
                  ' this command')


class Account(NamedTuple):
    user: str

    @property
    def is_root(self) -> bool:
        with suppress(KeyError):
            return not pwd.getpwnam(self.user).pw_uid
        return False

    def run(self, *command: str) -> 'CompletedProcess[str]':
        """Run a command as a service manager would, without the variables of root's shell."""
        try:
            entry = pwd.getpwnam(self.user)
            variables = {'HOME': entry.pw_dir, 'PATH': os.defpath, 'PYTHONDONTWRITEBYTECODE': '1'}
            return call(*command, timeout=TIMEOUT, user=entry.pw_uid, group=entry.pw_gid,
                        extra_groups=os.getgrouplist(self.user, entry.pw_gid), env=variables)
        except (OSError, KeyError) as error:
            return CompletedProcess(command, 1, str(error))


def connect(account: Account, python: str, with_eggs: Path | None, included: str,
            program: str = CONNECT) -> bool:
    """Raise UsageError if Zope could not connect.  Return False if that could not be tried.

    `with_eggs` is the script of a buildout that gives its eggs to the interpreter.  With LOAD as
    the `program`, it stops short of the connection.
    """
    command = [python, '-P']            # Zope's script imports nothing from the working directory
    if with_eggs and 'No module named' in account.run(*command, '-c', 'import ZODB').stdout:
        if not is_file(with_eggs):
            return False
        command.append(str(with_eggs))
    done = account.run(*command, '-c', program % ('%include ' + included))
    if done.returncode:
        raise UsageError(CANNOT_CONNECT % (account.user, python, _reason(done)))
    return True


def switch_command(python: str | None, conf: str, cluster: str) -> list[str]:
    """Without `python`, it is for root, who must run nothing that another user can change: neither
    Zope's interpreter, nor a module in the working directory."""
    interpreter = [python] if python else [CURRENT + '/bin/python', '-I']
    words = [*interpreter, '-m', SWITCH, conf]
    if cluster != CLUSTER:
        words.append(cluster)
    return words


def why_not_switched(conf: str, cluster: str, *turns: tuple[Account, str]) -> str | None:
    """Let each of these users run the switch with an interpreter, and return why one has failed, or
    None.  Root takes NEO's own interpreter.  The zope.conf stays as it is.

    Raise OSError if no copy can stand in for that file.
    """
    original = Path(conf).resolve()
    if _is_mount_point(original):       # the switch could replace a copy, but not the file
        raise OSError(errno.EBUSY, 'it is a mount point')
    trial = original.with_name(TRIAL)
    _remove_trial(original.parent)      # that of an interrupted run
    try:
        _copy_with_rights(original, trial)
        for account, python in turns:
            own = None if account.is_root else python
            done = account.run(*switch_command(own, str(trial), cluster))
            if done.returncode:
                return _reason(done).replace(TRIAL, original.name).removeprefix('switch_zope: ')
    finally:
        _remove_trial(original.parent)
    return None


def switch_by_hand(conf: str, cluster: str, service: tuple[Account, str]) -> list[str] | None:
    """Return a command of another user after which the service's own switch succeeds, if any."""
    _, python = service
    with suppress(KeyError):            # the owner has no name
        owner = Path(conf).owner()
        turn = Account(owner), python
        if owner != 'root' and not why_not_switched(conf, cluster, turn, service):
            return ['runuser', '-u', owner, '--', *switch_command(python, conf, cluster)]
    if not why_not_switched(conf, cluster, (Account('root'), python), service):
        return switch_command(None, conf, cluster)
    return None


def _is_mount_point(path: Path) -> bool:
    """os.path.ismount misses a file that is mounted from the same file system."""
    escaped = re.sub(rb'[ \t\n\\]', lambda found: b'\\%03o' % ord(found[0]), bytes(path))
    mounts = Path('/proc/self/mountinfo').read_bytes().splitlines()
    return any(line.split(b' ')[4] == escaped for line in mounts)


def _copy_with_rights(original: Path, copy: Path) -> None:
    """A hard link would have the same rights too, but not every system allows one."""
    # The site's user can change the directory, so root uses only the files that it has opened.
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL
    with open(original, 'rb') as source, open(os.open(copy, flags, 0o600), 'wb') as target:
        found = os.fstat(source.fileno())
        target.write(source.read())
        for name in ACLS:
            with suppress(OSError):     # nothing was inherited from the directory
                os.removexattr(target.fileno(), name)
            with suppress(OSError):     # the original has no such ACL
                os.setxattr(target.fileno(), name, os.getxattr(source.fileno(), name))
        os.fchmod(target.fileno(), found.st_mode & 0o777)
        os.fchown(target.fileno(), found.st_uid, found.st_gid)


def _remove_trial(directory: Path) -> None:
    for path in directory.glob('*%s*' % TRIAL):
        path.unlink()


def _reason(done: 'CompletedProcess[str]') -> str:
    """The last line of a traceback has the error."""
    return last_line(done.stdout).rstrip('.')
